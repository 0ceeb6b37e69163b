//! All masters and their data directories: formation, membership changes, corruption, backup and restore.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, mpsc};

use journal::testing::{damage, files};
use journal::{BackupScope, Config, Identity};
use statemachine::Time;
use statemachine::cluster::FeatureLevel;
use tempfile::TempDir;

use super::disk::SimulatedDisk;
use super::process::{Process, Report, Reporter, change_membership};
use super::reversion::{Reversion, copy_directory};
use super::transport::{Link, PeerNetwork};
use super::{CLUSTER, Change, EPOCH_MS, Master, Node};
use crate::environment::Environment;
use crate::executor::lock;
use crate::sim_event::Generation;

/// The least time that an operator needs for a restore.
const RESTORE_MS: u64 = 10_000;

/// A leader that has committed promptly for this long must meet its deadlines.
const SETTLED_MS: u64 = 3_000;

/// All masters.
#[derive(Debug)]
pub struct Quorum {
    /// By number, including those that were removed.
    pub masters: Vec<Master>,
    /// The voters after the last completed change.
    pub voters: Vec<Node>,
    /// The membership change in progress.
    pub change: Option<Change>,
    /// The process that is executing it.
    attempt: Option<(Node, Generation)>,
    /// The backup that is waiting to be restored, and how far its master had applied.
    backup: Option<(PathBuf, u64)>,
    /// Whether history is pruned at once, so that a lagging member needs a snapshot.
    prunes: bool,
    pub(super) reversion: Option<Reversion>,
    pub(super) network: Arc<Mutex<PeerNetwork>>,
    sender: mpsc::Sender<(Node, Report)>,
    reports: mpsc::Receiver<(Node, Report)>,
    root: TempDir,
}

impl Quorum {
    pub(crate) fn new(count: u8, env: &mut Environment) -> Self {
        let (sender, reports) = mpsc::channel();
        let root = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
        let mut quorum = Self {
            masters: Vec::new(),
            voters: Vec::new(),
            change: None,
            attempt: None,
            backup: None,
            reversion: None,
            prunes: env.rng.chance(400),
            network: Arc::default(),
            sender,
            reports,
            root: root.expect("a temporary directory"),
        };
        lock(&quorum.network).cuts = env.network.cuts.clone();
        quorum.voters = (0..count).map(|_| quorum.add(env)).collect();
        let founders: BTreeMap<_, _> = (0..count).map(|id| quorum.member(id)).collect();
        for master in &mut quorum.masters {
            master.process.founders = Some(founders.clone());
        }
        quorum
    }

    fn member(&self, id: Node) -> (u64, journal::Member) {
        let master = &self.masters[usize::from(id)];
        (master.process.config.node, master.member.clone())
    }

    fn next_dir(&self) -> PathBuf {
        self.root.path().join(self.masters.len().to_string())
    }

    /// Creates a master with an empty journal.
    pub(crate) fn add(&mut self, env: &mut Environment) -> Node {
        let dir = self.next_dir();
        let mut identity = Identity::load_or_create(&dir).expect("a new directory");
        identity.join(&dir, self.masters.len() as u64 + 1, CLUSTER).expect("a new identity");
        self.insert(identity, env)
    }

    fn insert(&mut self, identity: Identity, env: &mut Environment) -> Node {
        let id = self.masters.len() as Node;
        // Heartbeats dominate the cost of a run. Small limits exercise snapshots, segments and reads from disk.
        let mut config = Config {
            heartbeat_ms: 150,
            snapshot_entries: 100,
            segment_bytes: 32 << 10,
            cache_bytes: 8 << 10,
            prune_on_low_space: Some(false),
            ..Config::new(self.next_dir(), identity.node)
        };
        config.retention.max_bytes = self.prunes.then_some(0);
        let process = Process {
            config,
            founders: None,
            max_level: FeatureLevel::LATEST,
            is_metered: env.is_metered,
            disk: SimulatedDisk::default(),
            link: Link::new(self.network.clone(), id),
            reporter: Reporter(id, self.sender.clone()),
        };
        self.masters.push(Master::new(id, identity.incarnation, process));
        env.masters.push(id);
        id
    }

    /// Runs the masters' tasks and handles their reports until nothing more happens at this instant.
    pub fn run(&mut self, env: &mut Environment) {
        loop {
            env.executor.run();
            let Ok((id, report)) = self.reports.try_recv() else { return };
            if let Report::MembershipChanged(result) = &report {
                self.attempt = None;
                if let Some(change) = self.change.take_if(|_| result.is_ok()) {
                    self.voters.retain(|id| Some(*id) != change.leaves);
                    self.voters.extend(change.joins);
                    let members = self.masters[usize::from(id)]
                        .services
                        .iter()
                        .flat_map(|it| it.journal.status().members);
                    let voters: Vec<_> =
                        members.filter(|it| it.voter).map(|it| it.address).collect();
                    env.note(format_args!("the voters are [{}]", voters.join(", ")));
                }
            }
            self.masters[usize::from(id)].handle(report, env);
        }
    }

    /// Returns the master that serves in the newest term.
    pub fn leader(&self) -> Option<&Master> {
        self.masters.iter().filter(|it| it.term().is_some()).max_by_key(|it| it.term())
    }

    /// Returns the highest term of any running master.
    pub fn highest_term(&self) -> u64 {
        let running = self.masters.iter().filter_map(|it| it.services.as_ref());
        running.map(|it| it.journal.status().term).max().unwrap_or_default()
    }

    /// Returns whether the leader has been undisturbed for some time.
    pub fn is_settled(&self, env: &Environment) -> bool {
        self.leader().is_some_and(|leader| {
            env.executor.faults(leader.id).paused_until.max(leader.settled_since) + SETTLED_MS
                < env.now
        })
    }

    /// Checks that the feature level is one that every voter allows.
    pub fn check_level(&self, env: &mut Environment) {
        let level = env.oracle.state().cluster.feature_level;
        let mut staying =
            self.voters.iter().filter(|id| self.change.is_none_or(|it| it.leaves != Some(**id)));
        if let Some(id) =
            staying.find(|id| self.masters[usize::from(**id)].process.max_level < level)
        {
            env.oracle.fail(
                "every member supports the feature level",
                format!("master {id} does not allow level {level}"),
            );
        }
    }

    /// Adds latency between masters for the rest of the run.
    pub fn set_round_trip(&self, round_trip_ms: u64) {
        lock(&self.network).round_trip_ms = round_trip_ms;
    }

    /// Stops resetting connections, and discards a backup that was not restored.
    pub fn heal_all(&mut self) {
        lock(&self.network).is_healed = true;
        self.backup = None;
    }

    /// Requests a leadership transfer.
    pub fn hand_over(&self, to: Node, env: &Environment) {
        let Some((id, services)) = self.leader().and_then(|it| Some((it.id, it.services.clone()?)))
        else {
            return;
        };
        let (node, _) = self.member(to);
        env.executor.spawn_in(id, async move {
            let _ = services.journal.transfer(node).await;
        });
    }

    /// Sends the pending membership change to the leader, unless an attempt is still running.
    pub fn retry_change(&mut self, env: &Environment) {
        let is_running =
            self.masters.iter().any(|it| it.up && self.attempt == Some((it.id, it.generation)));
        let (Some(change), Some(leader), false) = (self.change, self.leader(), is_running) else {
            return;
        };
        let Some(services) = leader.services.clone() else { return };
        let (joins, leaves) =
            (change.joins.map(|id| self.member(id)), change.leaves.map(|id| self.member(id).0));
        let reporter = leader.process.reporter.clone();
        env.executor.spawn_in(leader.id, async move {
            let result = Box::pin(change_membership(&services.journal, joins, leaves)).await;
            reporter.send(Report::MembershipChanged(result));
        });
        self.attempt = Some((leader.id, leader.generation));
    }

    /// Returns whether a majority with intact data would remain after the loss of any one disk.
    pub fn is_redundant(&self) -> bool {
        self.voters.len() >= 3
            && self.change.is_none()
            && !self.reversion.is_some_and(Reversion::has_lost_data)
            && !self.masters.iter().any(|it| it.is_corrupt)
    }

    /// Flips a bit in one of a master's segments, if peers can repair it.
    pub fn flip(&mut self, id: Node, env: &mut Environment) {
        let segments = files(&self.masters[usize::from(id)].process.config.dir, "history-");
        if !self.prunes
            && self.is_redundant()
            && let Some(path) = env.rng.pick(&segments)
        {
            env.note(format_args!("a segment of master {id} is corrupted"));
            damage(path);
            self.masters[usize::from(id)].is_corrupt = true;
        }
    }

    /// Copies the leader's directory. There is nothing to restore before the first leader's entry.
    pub(crate) fn back_up(&mut self, env: &Environment) {
        let is_possible =
            self.backup.is_none() && !env.oracle.state().cluster.feature_level.is_initial();
        let Some(leader) = self.leader().filter(|it| is_possible && !it.is_corrupt && it.id < 100)
        else {
            return;
        };
        let dir = self.next_dir().with_extension("backup");
        copy_directory(&leader.process.config.dir, &dir);
        self.backup = Some((dir, leader.applied() as u64));
    }

    /// Replaces all masters with one that is restored from the backup. Returns whether there was a backup.
    pub fn restore(&mut self, env: &mut Environment) -> bool {
        let Some((backup, applied)) = self.backup.take() else { return false };
        for master in &mut self.masters {
            master.end(env);
        }
        let address = self.masters.len().to_string();
        match journal::restore(&backup, &self.next_dir(), &address, BackupScope::Full) {
            Ok(recovery) => {
                env.note(format_args!("the backup of entry {} is restored", recovery.last_index));
                env.oracle.rewind(applied.min(recovery.last_index));
                let id = self.insert(recovery.identity, env);
                // A real restore takes longer than clocks usually differ. A larger difference remains.
                let skews = (0..id).map(|it| env.executor.faults(it).ahead_ms);
                let ahead_ms = skews.filter(|it| *it <= RESTORE_MS).max().unwrap_or(0);
                env.executor.faults(id).ahead_ms = ahead_ms;
                let known = env.oracle.state().cluster.now.max(Time(EPOCH_MS + env.now + ahead_ms));
                env.oracle.workloads.resumed_at(known);
                (self.voters, self.change) = (vec![id], None);
                self.masters[usize::from(id)].start(env);
            }
            Err(error) => env.oracle.fail("a backup can be restored", format!("{error:?}")),
        }
        true
    }
}
