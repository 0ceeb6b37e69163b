//! Brings the kernel to a desired state, and keeps it there.

use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

use super::handshakes::Handshakes;
use super::rules::{DECLARATIONS, Desired};
use super::ruleset::{Ruleset, TABLE};
use super::sweep::Flows;
use super::tunnel::{self, Tunnel};
use super::{firewalls, forwarding, nft};
use crate::model::Host;

/// How often the tunnel, its routes and the other firewalls are repaired without a sign of a change.
const REPAIR_INTERVAL: Duration = Duration::from_secs(10);
/// Limits the work on a host where another program changes its rules constantly.
const FIREWALLS_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Checking the other firewalls starts processes, so it is rare while nftables reports their changes.
const FIREWALLS_INTERVAL_MAX: Duration = Duration::from_secs(300);

/// What this process has configured in the calling thread's network namespace.
#[derive(Debug)]
pub struct Kernel {
    directory: PathBuf,
    tunnel: Option<(Tunnel, Vec<Host>)>,
    /// Whether encrypted links are tested beside the tunnel.
    is_trial: bool,
    handshakes: Handshakes,
    mtu: Option<u32>,
    /// `None` if the table must be replaced as a whole.
    ruleset: Option<Ruleset>,
    /// Identifies the last transaction, so that a restored copy of the table is not mistaken for it.
    stamp: u128,
    /// The generation of nftables if no other program has changed anything.
    generation: Option<u16>,
    repaired_at: Instant,
    firewalls_at: Option<Instant>,
    are_firewalls_due: bool,
    warnings: Vec<String>,
    flows: Flows,
    are_flows_stale: bool,
    sweeper: Option<JoinHandle<()>>,
}

impl Kernel {
    /// Starts without assumptions about the kernel. `directory` holds the tunnel's description and key.
    pub fn new(directory: &Path) -> Self {
        Self {
            directory: directory.to_owned(),
            tunnel: None,
            is_trial: false,
            handshakes: Handshakes::new(),
            mtu: None,
            ruleset: None,
            stamp: SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos(),
            generation: None,
            repaired_at: Instant::now(),
            firewalls_at: None,
            are_firewalls_due: true,
            warnings: Vec::new(),
            flows: Flows::default(),
            are_flows_stale: true,
            sweeper: None,
        }
    }

    /// Fails if the host lacks a usable `nft`, or this process the privileges for it.
    pub fn check_support() -> io::Result<()> {
        nft::list("tables").map(drop)
    }

    /// Returns the MTU for containers, once the tunnel exists.
    pub fn mtu(&self) -> Option<u32> {
        self.mtu
    }

    /// Returns the addresses of the hosts whose links have passed the trial of encryption, including this host's.
    pub fn encrypted_links(&self) -> &[Ipv4Addr] {
        if self.is_trial { &self.handshakes.linked } else { &[] }
    }

    /// Returns what other firewalls prevent.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Changes what differs from `desired`. Established connections continue.
    pub fn apply(&mut self, desired: &Desired<'_>) -> io::Result<()> {
        // The rules come first, so that the tunnel never accepts packets from strangers.
        self.apply_rules(desired.ruleset())?;
        let Desired { settings, own, .. } = *desired;
        let tunnel = Tunnel { settings, subnet: own.subnet, address: own.address };
        let wanted = (tunnel, desired.peers().cloned().collect::<Vec<_>>());
        let is_trial =
            desired.directory.is_on_trial && !settings.is_encrypted && own.public_key.is_some();
        if self.tunnel.as_ref() != Some(&wanted) || self.is_trial != is_trial {
            (self.tunnel, self.is_trial) = (None, is_trial);
            let configured = tunnel.configure(&self.directory, &wanted.1, is_trial);
            self.handshakes = Handshakes::new();
            let context = |error| io::Error::other(format!("cannot set up the tunnel: {error}"));
            (self.mtu, self.tunnel) = (Some(configured.map_err(context)?), Some(wanted));
        }
        self.are_flows_stale |= self.flows.update(desired);
        self.open_firewalls();
        Ok(())
    }

    fn apply_rules(&mut self, ruleset: Ruleset) -> io::Result<()> {
        let changes = self.ruleset.take().map(|old| ruleset.script_since(&old));
        let is_applied = changes.is_some_and(|script| {
            let warn = |error: &io::Error| tracing::warn!(%error, "cannot update the rules; replacing them");
            script.is_empty() || self.commit(&script).inspect_err(warn).is_ok()
        });
        if !is_applied {
            self.generation = nft::generation();
            let contents = ruleset.script_since(&Ruleset::default());
            self.commit(&format!("add table {TABLE}\ndelete table {TABLE}\ntable {TABLE} {{{DECLARATIONS}}}\n{contents}"))?;
        }
        self.ruleset = Some(ruleset);
        Ok(())
    }

    fn commit(&mut self, script: &str) -> io::Result<()> {
        self.stamp += 1;
        let stamp = self.stamp;
        nft::run(&format!(
            "{script}flush chain {TABLE} stamp\nadd rule {TABLE} stamp return comment \"{stamp}\"\n"
        ))?;
        self.generation = self.generation.map(|it| it.wrapping_add(1));
        Ok(())
    }

    /// Looks for changes by other programs, and returns whether [`Self::apply`] has to repair them. It is cheap enough
    /// to run several times a second.
    pub fn needs_repair(&mut self) -> bool {
        if self.ruleset.is_none() {
            return false;
        }
        let (generation, is_due) =
            (nft::generation(), self.repaired_at.elapsed() >= REPAIR_INTERVAL);
        if generation != self.generation || is_due {
            self.are_firewalls_due |= generation != self.generation
                || !self.warnings.is_empty()
                || firewalls::can_change_unnoticed()
                || self.firewalls_at.is_none_or(|it| it.elapsed() >= FIREWALLS_INTERVAL_MAX);
            self.generation = generation;
            let name = TABLE.trim_start_matches("ip ");
            if !nft::has_comment(name, "stamp", &self.stamp.to_string()).unwrap_or(false) {
                tracing::warn!(
                    "another program has removed the rules of the cluster network; restoring them"
                );
                (self.ruleset, self.firewalls_at, self.are_flows_stale) = (None, None, true);
                // Configuring the tunnel restores the limits on forwarding.
                self.tunnel = None;
                return true;
            }
        }
        self.open_firewalls();
        self.sweep_flows();
        if let Some((tunnel, peers)) = &self.tunnel
            && (tunnel.settings.is_encrypted || self.is_trial)
        {
            self.handshakes.check(&self.directory, tunnel.address, peers, self.is_trial);
        }
        if is_due {
            self.repaired_at = Instant::now();
            if let Some((tunnel, peers)) = &self.tunnel {
                self.mtu = tunnel.configure(&self.directory, peers, self.is_trial).ok();
            }
            if self.mtu.is_none() {
                self.tunnel = None;
                return true;
            }
        }
        false
    }

    fn open_firewalls(&mut self) {
        if let Some((tunnel, _)) = &self.tunnel
            && self.are_firewalls_due
            && self.firewalls_at.is_none_or(|it| it.elapsed() >= FIREWALLS_INTERVAL_MIN)
        {
            self.warnings = firewalls::open(tunnel.settings.range);
            (self.firewalls_at, self.are_firewalls_due) = (Some(Instant::now()), false);
        }
    }

    /// Reading all flows can take long, so that has its own thread.
    fn sweep_flows(&mut self) {
        let Some((tunnel, _)) = &self.tunnel else { return };
        if !self.are_flows_stale || self.sweeper.as_ref().is_some_and(|it| !it.is_finished()) {
            return;
        }
        let (tunnel, flows) = (*tunnel, self.flows.take());
        let sweep = move || {
            if let Err(error) = flows.sweep(&tunnel) {
                tracing::warn!(%error, "cannot flush conntrack entries; clients may keep sending to stopped instances");
            }
        };
        self.sweeper = std::thread::Builder::new().name("conntrack".into()).spawn(sweep).ok();
        self.are_flows_stale = self.sweeper.is_none();
    }

    /// Removes the tunnel and all rules.
    pub fn clear(&mut self) -> io::Result<()> {
        *self = Self::new(&self.directory);
        if let Some(tunnel) = Tunnel::load(&self.directory) {
            firewalls::distrust(tunnel.settings.range);
        }
        tunnel::remove(&self.directory)?;
        firewalls::close();
        forwarding::disable()?;
        nft::run(&format!("add table {TABLE}\ndelete table {TABLE}\n")).map(drop)
    }
}
