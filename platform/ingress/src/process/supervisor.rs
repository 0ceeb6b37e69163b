//! The agent's part: keeps the ports open, one current proxy running, and all proxies configured.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::control::Identity;
use super::foreign_ports::ForeignPorts;
use super::link::{self, Link};
use super::tallies::Tallies;
use crate::config::{self, Config};
use crate::proxy::{Listeners, listen};
use crate::report::{Activity, InstanceCounts, Report};

/// The time between reports, and between attempts to open a port or start a proxy.
const INTERVAL: Duration = Duration::from_secs(1);
/// The time between reports after a change, while a withdrawn instance has requests or a proxy is missing.
const SHORT_INTERVAL: Duration = Duration::from_millis(100);
/// How long a crash or a lack of memory is reported. The texts below name it.
const INCIDENT_RETENTION: Duration = Duration::from_secs(600);
const CRASHED: &str = "the proxy exited unexpectedly within the last 10 minutes, which closed its connections, and \
                       was restarted; check its memory limit, and proxy.log in";
const SHED: &str =
    "the proxy closed stalled or large connections for lack of memory within the last 10 minutes";

/// How an agent runs its proxies.
#[derive(Clone, Debug)]
pub struct Options {
    /// Holds the control sockets. It is created when the first proxy starts.
    pub directory: PathBuf,
    pub executable: PathBuf,
    /// The address of the ports.
    pub address: IpAddr,
    pub threads: usize,
    /// The directory of the workloads' logs and the size of one, unless none is stored.
    pub logs: Option<(PathBuf, u64)>,
    /// Receives the id of each new process, on a thread that may block.
    pub on_start: fn(u32),
    /// Returns whether a process listens on a port. A socket that only reserves it does not count.
    pub has_listener: fn(SocketAddr) -> bool,
}

/// Runs a proxy whenever the configuration has settings, and passes each changed report to `publish`.
///
/// While the configuration is `None`, running proxies keep the one that they have. So do they after this function has
/// returned, which it does when the sender is dropped. A port for which `is_published` holds is left to its service.
pub async fn supervise(
    options: Options,
    mut configs: watch::Receiver<Option<Arc<Config>>>,
    is_published: impl Fn(u16) -> bool + Send + 'static,
    count: impl Fn(InstanceCounts) + Send + 'static,
    publish: impl Fn(&Report),
) {
    let file = std::fs::metadata(&options.executable);
    let build = file.map_or_default(|it| format!("{}:{}:{}", it.ino(), it.size(), it.mtime()));
    let mut supervisor = Supervisor {
        foreign: ForeignPorts::new(&options.directory),
        options,
        build,
        is_published: Box::new(is_published),
        count: Box::new(count),
        listeners: Listeners::default(),
        links: Vec::new(),
        started: None,
        crashed_at: None,
        shed_at: None,
        tallies: Tallies::default(),
        storing: None,
    };
    let mut published = Report::default();
    loop {
        let config = configs.borrow_and_update().clone();
        let mut pause = Duration::MAX;
        if let Some(config) = config {
            let report = supervisor.reconcile(&config).await;
            for problem in report.problems.iter().filter(|it| !published.problems.contains(it)) {
                tracing::warn!("{problem}");
            }
            if !config.is_empty() || !supervisor.links.is_empty() {
                let is_settled =
                    report.busy.is_empty() && report.version == config::version(&config);
                pause = if is_settled { INTERVAL } else { SHORT_INTERVAL };
            }
            if report != published {
                publish(&report);
                published = report;
            }
        }
        if let Ok(Err(_)) = tokio::time::timeout(pause, configs.changed()).await {
            return;
        }
    }
}

struct Supervisor {
    options: Options,
    build: String,
    is_published: Box<dyn Fn(u16) -> bool + Send>,
    /// Receives the requests of each instance since its last call.
    count: Box<dyn Fn(InstanceCounts) + Send>,
    /// The agent keeps them open, so that connections wait in their queues while a crashed proxy is replaced.
    listeners: Listeners,
    foreign: ForeignPorts,
    links: Vec<Link>,
    started: Option<Instant>,
    crashed_at: Option<Instant>,
    shed_at: Option<Instant>,
    tallies: Tallies,
    /// Writes the last logged requests.
    storing: Option<JoinHandle<()>>,
}

impl Supervisor {
    async fn reconcile(&mut self, config: &Arc<Config>) -> Report {
        let mut problems = Vec::new();
        let (inherited, mut is_complete) = self.connect().await;
        let ports = config::settings(config).map(|it| [it.http_port, it.https_port]);
        self.open_ports(ports, (inherited, is_complete), &mut problems);
        let address = |it: &Option<TcpListener>| it.as_ref()?.local_addr().ok();
        let addresses = self.listeners.each_ref().map(address);
        let identity =
            Identity { build: self.build.clone(), threads: self.options.threads, addresses };
        let is_current = |it: &Link| it.hello.identity == identity && !it.hello.is_retired;
        let is_needed = addresses.iter().any(Option::is_some);
        if is_needed && !self.links.iter().any(is_current) {
            if let Err(error) = self.start(&identity) {
                problems.push(format!("cannot start the proxy: {error}"));
            }
            is_complete &= self.connect().await.1;
        }
        let current = self.links.iter().position(is_current);
        if is_needed && current.is_none() {
            problems.push(format!(
                "the proxy is not running; see {}",
                self.options.directory.display()
            ));
        }
        let mut all = Activity::default();
        for (index, mut link) in std::mem::take(&mut self.links).into_iter().enumerate() {
            let retires = current.map_or(!is_needed, |it| it != index);
            if let Ok(activity) = link.exchange(config, retires).await {
                all.merge(activity);
                self.links.push(link);
                continue;
            }
            is_complete = false;
            // A proxy exits normally once it is retired, or its socket is deleted.
            if !link.hello.is_retired && self.options.directory.join(&link.name).exists() {
                self.crashed_at = Some(Instant::now());
            }
        }
        (self.count)(all.instances);
        self.shed_at = (all.shed > 0).then(Instant::now).or(self.shed_at);
        let is_recent =
            |at: Option<Instant>| at.is_some_and(|it| it.elapsed() < INCIDENT_RETENTION);
        self.store(all.requests).await;
        let directory = self.options.directory.display();
        problems.extend(is_recent(self.crashed_at).then(|| format!("{CRASHED} {directory}")));
        problems.extend(is_recent(self.shed_at).then(|| SHED.to_owned()));
        Report {
            version: config::version(config).filter(|_| is_complete),
            busy: all.busy,
            traffic: self.tallies.add(all.traffic),
            connections: all.connections,
            ports: addresses.iter().flatten().map(SocketAddr::port).collect(),
            problems,
        }
    }

    /// Appends to the logs in the background. A stalled disk loses lines, so that routes still change.
    async fn store(&mut self, requests: crate::requests::Requests) {
        let Some((root, bytes_max)) = self.options.logs.clone().filter(|_| !requests.is_empty())
        else {
            return;
        };
        if let Some(earlier) = &mut self.storing
            && tokio::time::timeout(INTERVAL, earlier).await.is_err()
        {
            tracing::warn!("cannot store the log of requests: the disk does not respond");
            return;
        }
        self.storing = Some(tokio::task::spawn_blocking(move || requests.store(&root, bytes_max)));
    }

    /// Connects to the proxies that have no link. Returns their sockets, and whether every proxy now has a link.
    async fn connect(&mut self) -> (Vec<TcpListener>, bool) {
        let (mut inherited, mut is_complete) = (Vec::new(), true);
        for name in link::sockets(&self.options.directory) {
            if self.links.iter().any(|it| it.name == name) {
                continue;
            }
            match Link::open(&self.options.directory, name).await {
                Ok((link, listeners)) => {
                    self.links.push(link);
                    inherited.extend(listeners);
                }
                Err(error) => is_complete &= error.kind() == io::ErrorKind::ConnectionRefused,
            }
        }
        (inherited, is_complete)
    }

    fn open_ports(
        &mut self,
        ports: Option<[u16; 2]>,
        (mut open, knows_proxies): (Vec<TcpListener>, bool),
        problems: &mut Vec<String>,
    ) {
        open.extend(std::mem::take(&mut self.listeners).into_iter().flatten());
        let ip = self.options.address;
        for (slot, port) in self.listeners.iter_mut().zip(ports.into_iter().flatten()) {
            let is_wanted = |it: SocketAddr| {
                it.port() == port
                    && (it.ip() == ip || it.ip().is_unspecified() && ip.is_unspecified())
            };
            *slot = match open.iter().position(|it| it.local_addr().is_ok_and(is_wanted)) {
                Some(index) => Some(open.swap_remove(index)),
                None if (self.is_published)(port) => {
                    problems.push(explain(port, &io::ErrorKind::AddrInUse.into()));
                    None
                }
                None => {
                    if let Some(conflict) = self.foreign.conflict(port) {
                        problems.push(conflict);
                        continue;
                    }
                    let address = SocketAddr::new(ip, port);
                    let opened = listen(address);
                    // After a change of the address, the previous proxy still has the port.
                    let mut own =
                        self.links.iter().flat_map(|it| it.hello.identity.addresses).flatten();
                    let is_foreign =
                        opened.as_ref().is_err_and(|it| it.kind() == io::ErrorKind::AddrInUse)
                            && knows_proxies
                            && own.all(|it| it.port() != port)
                            && (self.options.has_listener)(address);
                    self.foreign.note(port, is_foreign, Instant::now());
                    opened.inspect_err(|it| problems.push(explain(port, it))).ok()
                }
            };
        }
    }

    fn start(&mut self, identity: &Identity) -> io::Result<()> {
        if self.started.is_some_and(|it| it.elapsed() < INTERVAL) {
            return Ok(());
        }
        self.started = Some(Instant::now());
        let Options { directory, executable, on_start, .. } = self.options.clone();
        if let Some(pid) = link::spawn((&executable, &directory), identity, &self.listeners)? {
            tracing::info!(pid, "started the ingress proxy");
            tokio::task::spawn_blocking(move || on_start(pid));
        }
        Ok(())
    }
}

fn explain(port: u16, error: &io::Error) -> String {
    let cause = match error.kind() {
        io::ErrorKind::AddrInUse => {
            "another program or a published port uses it; stop that, or".to_owned()
        }
        io::ErrorKind::PermissionDenied => "only root may use it;".to_owned(),
        _ => format!("{error}; check --ingress-address, or"),
    };
    format!(
        "cannot listen on port {port}: {cause} choose other ports with `mesolith ingress configure`"
    )
}
