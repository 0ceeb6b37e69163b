//! The agent's handle to the network.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ipnet::Ipv4Net;
use tokio::sync::{Notify, watch};

use super::containers::{self, Container};
use super::plane::{Config, Plane};
use super::reservations::Reservations;
use super::{DIRECTORY, monitor, probe};
use crate::feed::{Reporter, View};
use crate::kernel::{nft, veth};
use crate::model::{Findings, Probe, Settings, Workload, gateway};

/// How often the kernel is checked for changes by other programs, while the network is on.
const INSPECTION_INTERVAL: Duration = Duration::from_millis(100);
/// The interval once nothing has changed for the delay. A change of any nftables rule ends it at once.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_DELAY: Duration = Duration::from_secs(5);
/// How long a container waits for the network, and how often it checks.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(15);
const ATTACH_INTERVAL: Duration = Duration::from_millis(10);
/// How long a member waits for the removal of its previous container, which has its address.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// In a burst, changes are collected for this long, because each update starts a process.
const BATCH_DELAY: Duration = Duration::from_millis(50);

/// The addresses of a container that has joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attached {
    /// Its own.
    pub address: Ipv4Addr,
    /// Its router and name server.
    pub gateway: Ipv4Addr,
}

/// One agent on the network. It changes nothing on the host until the feed says that the network is on.
#[derive(Debug, Default)]
pub struct Member {
    work_dir: PathBuf,
    plane: Mutex<Option<Plane>>,
    containers: Mutex<BTreeMap<Ipv4Addr, Container>>,
    /// Counts the changes of `containers`. Concurrent launches share one update of the rules.
    revision: AtomicU64,
    /// The number of containers that wait for their interfaces or rules.
    attaching: AtomicU64,
    detached: Notify,
    /// The subnets behind broken tunnels.
    avoided: Mutex<BTreeSet<Ipv4Net>>,
    /// Locked while a container is connected. The kernel has one lock for interfaces, and a write to their parameters spins
    /// until that is free.
    last_address: Mutex<Option<Ipv4Addr>>,
    reservations: Mutex<Reservations>,
    findings: Mutex<Findings>,
    /// The settings of the kernel's tunnel.
    applied: watch::Sender<Option<Settings>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits for a datagram, or for the error that reports lost ones.
async fn receive(socket: Option<&tokio::net::UdpSocket>) {
    match socket {
        Some(socket) => drop(socket.recv(&mut [0; 1]).await),
        None => std::future::pending().await,
    }
}

impl Member {
    /// Recovers the containers of an earlier agent process.
    pub fn new(work_dir: &Path) -> Self {
        let containers = containers::read_all(&work_dir.join(DIRECTORY));
        Self {
            work_dir: work_dir.to_owned(),
            last_address: Mutex::new(containers.keys().next_back().copied()),
            containers: Mutex::new(containers),
            reservations: Mutex::new(Reservations::read(&work_dir.join(DIRECTORY))),
            ..Self::default()
        }
    }

    /// Follows the feed. Never completes, and leaves the kernel as it is when it is dropped.
    pub async fn run(
        self: Arc<Self>,
        config: Config,
        views: watch::Receiver<View>,
        reporter: Arc<dyn Reporter>,
    ) {
        let monitoring =
            monitor::run(views.clone(), self.applied.subscribe(), &*reporter, |subnets| {
                *lock(&self.avoided) = subnets;
            });
        tokio::join!(self.follow(config, views, &reporter), monitoring);
    }

    async fn follow(
        self: &Arc<Self>,
        config: Config,
        mut views: watch::Receiver<View>,
        reporter: &Arc<dyn Reporter>,
    ) {
        *lock(&self.plane) = Some(Plane::new(&self.work_dir, config, views.clone()));
        let (mut changed_at, mut rules) = (Instant::now(), None);
        loop {
            views.mark_unchanged();
            let (own, reporter) = (Arc::clone(self), Arc::clone(reporter));
            let is_on =
                tokio::task::spawn_blocking(move || own.step(&*reporter)).await.unwrap_or(true);
            let interval = if rules.is_some() { IDLE_INTERVAL } else { INSPECTION_INTERVAL };
            // A busy host does not subscribe, because the kernel would then describe each of its own changes.
            if is_on && rules.is_none() && changed_at.elapsed() >= IDLE_DELAY {
                rules = nft::subscribe().ok();
            }
            tokio::select! {
                _ = views.changed() => {}
                () = self.detached.notified(), if rules.is_some() => {}
                () = receive(rules.as_ref()) => {}
                () = tokio::time::sleep(interval), if is_on => continue,
            }
            if changed_at.elapsed() < BATCH_DELAY {
                tokio::time::sleep(BATCH_DELAY).await;
            }
            (changed_at, rules) = (Instant::now(), None);
        }
    }

    /// Updates the kernel and the reports, and returns whether the network is on.
    fn step(self: &Arc<Self>, reporter: &dyn Reporter) -> bool {
        let mut plane = lock(&self.plane);
        let Some(plane) = plane.as_mut() else { return false };
        // A change of the view comes first, because clients wait for it.
        self.reconcile(plane);
        plane.inspect();
        if plane.is_stale {
            self.reconcile(plane);
        }
        if plane.directory.settings.is_none() {
            return false;
        }
        reporter.report_status(&plane.status);
        let tunnel = plane.status.tunnel;
        self.applied.send_if_modified(|known| std::mem::replace(known, tunnel) != tunnel);
        let mut findings = lock(&self.findings);
        findings.retain(|id, _| plane.probes.contains_key(id));
        for (id, probe) in &plane.probes {
            if !findings.contains_key(id) && self.start_probe(plane, id, probe) {
                findings.insert(id.clone(), None);
            }
        }
        reporter.report_findings(&findings);
        true
    }

    fn reconcile(&self, plane: &mut Plane) {
        let revision = self.revision.load(Ordering::Acquire);
        plane.is_stale |= std::mem::replace(&mut plane.revision, revision) != revision;
        let avoided = lock(&self.avoided).clone();
        plane.is_stale |= std::mem::replace(&mut plane.avoided, avoided) != plane.avoided;
        plane.reconcile(&|| lock(&self.containers).clone());
    }

    /// Starts a probe if it concerns one of this host's containers.
    fn start_probe(self: &Arc<Self>, plane: &Plane, id: &str, probe: &Probe) -> bool {
        let Some(namespace) =
            lock(&self.containers).get(&probe.from).map(|it| it.namespace.clone())
        else {
            return false;
        };
        let remote = |to: &Ipv4Addr| {
            let host = plane.directory.host_of(*to).filter(|it| !it.subnet.contains(&probe.from));
            (*to, host.map(|it| gateway(it.subnet)))
        };
        let targets: Vec<_> = probe.to.iter().map(remote).collect();
        let (own, id, port, mtu) =
            (Arc::clone(self), id.to_owned(), probe.port, plane.status.mtu.unwrap_or(0));
        let run = move || {
            let namespace = &namespace;
            let found = std::thread::scope(|scope| {
                let start = |(to, gateway)| {
                    scope.spawn(move || probe::run(namespace, (to, port), gateway, mtu))
                };
                let threads: Vec<_> = targets.into_iter().map(start).collect();
                threads.into_iter().map(|it| it.join().ok()).collect::<Option<Vec<_>>>()
            });
            lock(&own.findings).insert(id, found);
        };
        std::thread::Builder::new().name("probe".into()).spawn(run).is_ok()
    }

    /// Connects a container through a new `interface`, and returns once the rules admit it. Blocks.
    pub fn attach(&self, mut container: Container, interface: &str) -> io::Result<Attached> {
        let began = Instant::now();
        let (subnet, mtu) = loop {
            match self.prepare(&mut container) {
                Ok(found) => break found,
                Err(cause) if began.elapsed() > ATTACH_TIMEOUT => {
                    return Err(io::Error::other(cause));
                }
                Err(_) => std::thread::sleep(ATTACH_INTERVAL),
            }
        };
        self.attaching.fetch_add(1, Ordering::Relaxed);
        let address = self.connect(container, interface, (subnet, mtu));
        self.attaching.fetch_sub(1, Ordering::Relaxed);
        Ok(Attached { address: address?, gateway: gateway(subnet) })
    }

    fn connect(
        &self,
        container: Container,
        interface: &str,
        link: (Ipv4Net, u32),
    ) -> io::Result<Ipv4Addr> {
        let address = self.claim_address(&container, interface, link)?;
        containers::write(&self.work_dir.join(DIRECTORY), address, &container)?;
        lock(&self.containers).insert(address, container);
        let earlier = self.revision.fetch_add(1, Ordering::AcqRel);
        if self.attaching.load(Ordering::Relaxed) > 1 {
            std::thread::sleep(BATCH_DELAY);
        }
        if let Some(plane) = lock(&self.plane).as_mut() {
            if plane.revision <= earlier {
                self.reconcile(plane);
            }
            plane.readiness().map_err(io::Error::other)?;
        }
        Ok(address)
    }

    /// Creates a container's interface with a free address, which is the same as before for a member.
    fn claim_address(
        &self,
        container: &Container,
        interface: &str,
        link: (Ipv4Net, u32),
    ) -> io::Result<Ipv4Addr> {
        let member = container.workload.clone().zip(container.slot);
        let (own, began) = (lock(&self.reservations).of(member.as_ref()), Instant::now());
        while own.is_some_and(veth::exists) && began.elapsed() < HANDOVER_TIMEOUT {
            std::thread::sleep(ATTACH_INTERVAL);
        }
        let reserving = lock(&self.reservations).workloads();
        let is_known = |key: &String| {
            lock(&self.plane).as_ref().is_some_and(|it| it.directory.workloads.contains_key(key))
        };
        let existing: BTreeSet<String> = reserving.into_iter().filter(is_known).collect();
        let (mut last, mut reservations) = (lock(&self.last_address), lock(&self.reservations));
        let candidates =
            reservations.candidates(link.0, *last, member.as_ref(), |key| existing.contains(key));
        let address = veth::connect((&container.namespace, interface), link, candidates)?;
        if Some(address) != own {
            *last = Some(address);
        }
        if let Err(error) =
            reservations.assign(&self.work_dir.join(DIRECTORY), address, member.as_ref())
        {
            tracing::warn!(%address, %error, "cannot record the reservation of an address");
        }
        Ok(address)
    }

    /// Records the container's workload, and returns the subnet and the MTU. The feed can lag behind a launch.
    fn prepare(&self, container: &mut Container) -> Result<(Ipv4Net, u32), String> {
        let plane = lock(&self.plane);
        let plane = plane.as_ref().ok_or("the agent is starting")?;
        let ready = plane.readiness()?;
        container.initial = match &container.workload {
            None => Workload::default(),
            Some(key) => {
                let found = plane.directory.workloads.get(key);
                let found = found.filter(|it| it.address.is_some() || !key.starts_with('/'));
                let found = found
                    .ok_or_else(|| format!("the masters have not sent the address of {key}"))?;
                Workload { instances: Vec::new(), ..found.clone() }
            }
        };
        Ok(ready)
    }

    /// Passes the interface and the address of a terminated container to another of the same workload, which changes no rule.
    /// `rename` moves the namespace's mount point. After an error, nothing has moved.
    pub fn move_namespace(
        &self,
        from: &Path,
        to: &Path,
        rename: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let (address, mut container) = self.find(from).ok_or(io::ErrorKind::NotFound)?;
        let (subnet, _) = self.prepare(&mut container).map_err(io::Error::other)?;
        if !subnet.contains(&address) {
            return Err(io::Error::other(format!("{address} is outside the subnet {subnet}")));
        }
        to.clone_into(&mut container.namespace);
        let directory = self.work_dir.join(DIRECTORY);
        // Ext4 flushes a file that is overwritten.
        containers::remove(&directory, address);
        containers::write(&directory, address, &container).and_then(|()| rename())?;
        lock(&self.containers).insert(address, container);
        Ok(())
    }

    /// Returns the address and the record of the container whose network namespace is mounted at `namespace`.
    fn find(&self, namespace: &Path) -> Option<(Ipv4Addr, Container)> {
        let containers = lock(&self.containers);
        let found = containers.iter().find(|(_, it)| it.namespace == namespace);
        found.map(|(address, container)| (*address, container.clone()))
    }

    /// Disconnects the container whose network namespace is mounted at `namespace`, if there is one.
    pub fn detach(&self, namespace: &Path) -> io::Result<()> {
        let Some((address, _)) = self.find(namespace) else { return Ok(()) };
        // The interface reserves the address, so it goes last.
        let removed = lock(&self.containers).remove(&address);
        containers::remove(&self.work_dir.join(DIRECTORY), address);
        self.revision.fetch_add(1, Ordering::AcqRel);
        self.detached.notify_waiters();
        veth::disconnect(address)
            .inspect_err(|_| lock(&self.containers).extend(removed.map(|it| (address, it))))
    }

    /// Removes the network from this host, for an agent that has left the cluster. Blocks.
    pub fn leave(&self) {
        if let Some(mut plane) = lock(&self.plane).take() {
            plane.leave();
        }
    }
}
