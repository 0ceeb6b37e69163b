//! Compares the feed and the containers with what the kernel has, and describes the result. Everything here blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::DirBuilder;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ipnet::Ipv4Net;
use tokio::sync::watch;

use super::containers::Container;
use super::ports::Ports;
use super::supervisor::Supervisor;
use super::{DIRECTORY, lock};
use crate::directory::Directory;
use crate::feed::View;
use crate::kernel::tunnel::{Tunnel, overlapping_route};
use crate::kernel::{Desired, Kernel, find_tool, routing, wireguard};
use crate::model::{Host, Settings, Status, gateway};

/// How often failed steps and blocked ports are tried again, and the host's routes are checked.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long another process may hold the lock. A helper holds it while it cleans up.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of hosts whose routes are looked up.
const DIVERSION_HOSTS_MAX: usize = 8;
/// The maximum number of warnings in a report.
const WARNINGS_MAX: usize = 100;
const PLAINTEXT: &str = "encryption is on, but this host still sends plaintext through VXLAN";

/// How an agent takes part in the network.
#[derive(Clone, Debug)]
pub struct Config {
    /// The address at which other hosts reach it.
    pub address: IpAddr,
    /// The program that runs the [helper](super::helper).
    pub executable: PathBuf,
    /// The domain of `--cluster-dns`, and the address of the server that resolves it.
    pub cluster_dns: Option<(String, Ipv4Addr)>,
    /// Why it does not join.
    pub refusal: Option<String>,
}

/// The network's state on this host.
#[derive(Debug)]
pub(super) struct Plane {
    config: Config,
    path: PathBuf,
    views: watch::Receiver<View>,
    /// Empty until a view has arrived.
    agent: String,
    pub(super) directory: Directory,
    pub(super) probes: BTreeMap<String, crate::model::Probe>,
    pub(super) status: Status,
    /// Whether the kernel lags behind the directory or the containers.
    pub(super) is_stale: bool,
    /// The revision of the containers that it has read.
    pub(super) revision: u64,
    /// The subnets behind broken tunnels.
    pub(super) avoided: BTreeSet<Ipv4Net>,
    /// The ids of the directory's framework users.
    framework_users: BTreeSet<u32>,
    lock: Option<[UnixDatagram; 2]>,
    locked_out_at: Option<Instant>,
    kernel: Kernel,
    ports: Ports,
    helper: Supervisor,
    is_serving_names: bool,
    overlap: Option<String>,
    /// Describes the policy route that takes packets away from the tunnel.
    diversion: Option<String>,
    route_changes: routing::Changes,
    retried_at: Instant,
}

/// Looks up a user other than root, whom no rule of this host could restrain.
fn user_id(name: &str) -> Option<u32> {
    let account = nix::unistd::User::from_name(name).ok().flatten();
    account.map(|user| user.uid.as_raw()).or_else(|| name.parse().ok()).filter(|id| *id != 0)
}

impl Plane {
    pub(super) fn new(work_dir: &Path, config: Config, views: watch::Receiver<View>) -> Self {
        let path = work_dir.join(DIRECTORY);
        Self {
            helper: Supervisor::new(
                work_dir,
                config.executable.clone(),
                config.cluster_dns.clone(),
            ),
            kernel: Kernel::new(&path),
            ports: Ports::new(&path),
            status: Status { subnet: Tunnel::load(&path).map(|it| it.subnet), ..Status::default() },
            config,
            path,
            views,
            agent: String::new(),
            directory: Directory::default(),
            probes: BTreeMap::new(),
            is_stale: true,
            revision: 0,
            avoided: BTreeSet::new(),
            framework_users: BTreeSet::new(),
            lock: None,
            locked_out_at: None,
            is_serving_names: false,
            overlap: None,
            diversion: None,
            route_changes: routing::Changes::default(),
            retried_at: Instant::now(),
        }
    }

    pub(super) fn own(&self) -> Option<&Host> {
        self.directory.hosts.get(&self.agent)
    }

    /// Returns the subnet and the MTU for a new container, or why it has to wait.
    pub(super) fn readiness(&self) -> Result<(Ipv4Net, u32), String> {
        match (&self.status.error, self.own().zip(self.kernel.mtu())) {
            (Some(error), _) => Err(error.clone()),
            _ if self.directory.settings.is_none() => Err("the cluster network is off".into()),
            (None, None) => Err("this agent has no subnet yet".into()),
            _ if !self.is_serving_names => Err("the name server has not started".into()),
            (None, Some((own, mtu))) => Ok((own.subnet, mtu)),
        }
    }

    /// Looks for changes by other programs, and for failures that are due to be retried.
    pub(super) fn inspect(&mut self) {
        let Some(settings) = self.directory.settings else { return };
        self.is_stale |= self.kernel.needs_repair();
        if self.retried_at.elapsed() >= RETRY_INTERVAL {
            self.retried_at = Instant::now();
            self.is_stale |= self.ports.retry() || self.status.error.is_some();
            self.is_stale |=
                self.own().is_some() && self.lacks_trial_key() && find_tool("wg").is_some();
            if self.route_changes.take() {
                let diversion =
                    self.status.tunnel.and_then(|tunnel| self.find_diversion(tunnel.range));
                self.is_stale |=
                    std::mem::replace(&mut self.diversion, diversion) != self.diversion;
                self.is_stale |= overlap(settings, &self.directory) != self.overlap;
            }
        }
    }

    fn lacks_trial_key(&self) -> bool {
        self.directory.is_on_trial && self.status.public_key.is_none()
    }

    /// Checks the routes to the services and to a few other hosts.
    fn find_diversion(&self, range: Ipv4Net) -> Option<String> {
        let hosts = self.directory.hosts.values().take(DIVERSION_HOSTS_MAX).map(|it| it.subnet);
        let route =
            [range].into_iter().chain(hosts).find_map(|it| routing::diversion(gateway(it)))?;
        Some(format!(
            "a policy rule, such as a VPN's, sends the cluster network's packets along the route to {route}; exclude {range} there, \
             or run `ip rule add to {range} lookup main priority 1`"
        ))
    }

    /// Applies the latest view, and the containers that `containers` returns if anything has changed.
    pub(super) fn reconcile(&mut self, containers: &dyn Fn() -> BTreeMap<Ipv4Addr, Container>) {
        let View { agent, table, probes, .. } = self.views.borrow_and_update().clone();
        self.is_stale |= self.directory.update(&table) || agent != self.agent;
        (self.agent, self.probes) = (agent, probes);
        // An account can be created after its grant.
        let users: BTreeSet<u32> =
            self.directory.framework_users.iter().filter_map(|name| user_id(name)).collect();
        self.is_stale |= users != self.framework_users;
        self.framework_users = users;
        let before = self.status.clone();
        if std::mem::take(&mut self.is_stale) {
            self.status.error = self.configure(&containers()).err();
            self.status.tunnel = Tunnel::load(&self.path).map(|it| it.settings);
            // Other addresses may have to be checked now.
            self.route_changes = routing::Changes::default();
        }
        if self.status.error.is_none()
            && let (Some(settings), Some(own), Some(_)) =
                (self.directory.settings, self.own(), self.kernel.mtu())
        {
            let served = self.helper.ensure(gateway(own.subnet), settings.services);
            self.is_serving_names = *served.as_ref().unwrap_or(&false);
            self.status.error =
                served.err().map(|error| format!("cannot start the name server: {error}"));
        }
        let is_plaintext = self.status.error.is_some()
            && self.directory.settings.is_some_and(|it| it.is_encrypted)
            && self.status.tunnel.is_some_and(|it| !it.is_encrypted);
        let warnings =
            self.overlap.iter().chain(&self.diversion).chain(self.kernel.warnings()).cloned();
        let warnings = is_plaintext
            .then(|| PLAINTEXT.to_owned())
            .into_iter()
            .chain(warnings)
            .chain(self.ports.warnings());
        let warnings = warnings
            .filter(|it| Some(it) != self.status.error.as_ref())
            .take(WARNINGS_MAX)
            .collect();
        (self.status.warnings, self.status.mtu) = (warnings, self.kernel.mtu());
        (self.status.blocked, self.status.is_diverted) =
            (self.ports.blocked(), self.diversion.is_some());
        self.status.encrypted_links = self.kernel.encrypted_links().to_vec();
        let known =
            |it: &&String| before.warnings.contains(it) || before.error.as_ref() == Some(*it);
        for problem in self.status.error.iter().chain(&self.status.warnings).filter(|it| !known(it))
        {
            tracing::warn!("cluster network: {problem}");
        }
    }

    fn configure(&mut self, containers: &BTreeMap<Ipv4Addr, Container>) -> Result<(), String> {
        let (settings, configured) = (self.directory.settings, Tunnel::load(&self.path));
        self.status.range = settings.map(|it| it.range);
        // Without a view, the kernel keeps what an earlier process has configured.
        let is_obsolete = configured.is_some_and(|it| Some(it.settings.range) != self.status.range);
        if is_obsolete && !self.agent.is_empty() && self.take_lock().is_ok() {
            self.leave();
        }
        let Some(settings) = settings else { return Ok(()) };
        self.overlap = overlap(settings, &self.directory);
        self.status.address = None;
        self.status.address = Some(self.qualify(settings, configured.is_some() && !is_obsolete)?);
        let Some(own) = self.directory.hosts.get(&self.agent) else { return Ok(()) };
        self.ports.update(&self.directory, own.publishes);
        let inside = containers.iter().filter(|(address, _)| own.subnet.contains(*address));
        let containers =
            inside.map(|(address, it)| (*address, it.identity(&self.directory))).collect();
        let ports = self.ports.held();
        let desired = Desired {
            directory: &self.directory,
            settings,
            own,
            containers: &containers,
            ports: &ports,
            avoided: &self.avoided,
            framework_users: &self.framework_users,
        };
        self.kernel.apply(&desired).map_err(|error| error.to_string())?;
        self.status.subnet = Some(own.subnet);
        Ok(())
    }

    /// Checks that this host can be on the network, and returns the address of its tunnel.
    fn qualify(&mut self, settings: Settings, has_joined: bool) -> Result<Ipv4Addr, String> {
        if let Some(refusal) = &self.config.refusal {
            return Err(refusal.clone());
        }
        let IpAddr::V4(address) = self.config.address else {
            return Err("the tunnels need IPv4; give the agent an IPv4 address with --ip".into());
        };
        if let Some(overlap) = self.overlap.as_ref().filter(|_| !has_joined) {
            return Err(overlap.clone());
        }
        self.take_lock()?;
        if settings.is_encrypted && self.status.public_key.is_none() {
            let key = wireguard::public_key(&self.path);
            self.status.public_key =
                Some(key.map_err(|error| format!("cannot create a WireGuard key: {error}"))?);
        } else if self.lacks_trial_key() {
            // Without one, the host stays on the network, and the cluster has a condition.
            self.status.public_key = wireguard::public_key(&self.path).ok();
        }
        Ok(address)
    }

    fn take_lock(&mut self) -> Result<(), String> {
        if self.lock.is_none() {
            let taken = || {
                "another agent on this host is on the cluster network; only one can be".to_owned()
            };
            // The other agent may only be restarting.
            if self.locked_out_at.is_some_and(|it| it.elapsed() > LOCK_TIMEOUT) {
                return Err(taken());
            }
            Kernel::check_support().map_err(|error| format!("cannot use nftables: {error}"))?;
            let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.path);
            created.map_err(|error| format!("cannot create {}: {error}", self.path.display()))?;
            self.lock = lock::Owner::of(&self.path).and_then(|owner| owner.take()).ok();
            if self.lock.is_none() {
                self.locked_out_at.get_or_insert_with(Instant::now);
                return Err(taken());
            }
        }
        Ok(())
    }

    /// Removes everything that this agent has configured.
    pub(super) fn leave(&mut self) {
        if self.lock.is_some() {
            self.helper.dismiss();
            (self.ports, self.status.subnet) = (Ports::new(&self.path), None);
            if let Err(error) = self.kernel.clear() {
                tracing::warn!(%error, "cannot remove the cluster network from this host");
            }
        }
    }
}

fn overlap(Settings { range, .. }: Settings, directory: &Directory) -> Option<String> {
    let route = overlapping_route(range)
        .map(|(to, interface)| format!("this host's route to {to} on {interface}"));
    let master = directory.masters.iter().find(|it| range.contains(*it));
    let other =
        route.or_else(|| master.map(|it| format!("the address {it} of a master or an agent")))?;
    Some(format!(
        "the range {range} overlaps {other}; choose another with `mesolith network configure --range`"
    ))
}
