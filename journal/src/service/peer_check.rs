//! Periodically requests every peer's clock and membership, to estimate the true time and to detect that this quorum
//! was superseded.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;

use crate::raft::fingerprint::{self, Fingerprint};
use crate::raft::network::{Connection, PeerResponse};
use crate::raft::run::{JournalContext, RaftInstance};
use crate::runtime;
use crate::storage::clock_anchor;
use crate::types::clock::{ClockEstimator, Reading, TOLERANCE};
use crate::types::member::Member;
use crate::types::raft::StoredMembership;

const INTERVAL: Duration = Duration::from_secs(5);
/// The interval until there is an estimate of the time.
const STARTUP_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum round trip, which bounds the error of a reading.
const TIMEOUT: Duration = Duration::from_secs(2);
const WARNING_INTERVAL: Duration = Duration::from_secs(300);
/// The `clock` file is rewritten when the estimate has moved by more than this.
const ANCHOR_PRECISION: Duration = Duration::from_secs(1);

/// Builds the response to a peer's check.
pub(super) fn response(core: &JournalContext, run: &RaftInstance) -> PeerResponse {
    let micros = |time: SystemTime| {
        let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        since_epoch.as_micros().try_into().unwrap_or(u64::MAX)
    };
    PeerResponse::Check {
        node: core.config.node,
        time_us: micros(runtime::wall_clock()),
        agreed_us: core.clock.agreed().map(micros),
        fingerprint: Fingerprint::committed(core, run).map(|it| it.to_string()),
    }
}

/// Checks the peers until it is aborted.
pub(super) async fn check_peers(core: &JournalContext, run: &RaftInstance) {
    let mut checker = PeerChecker::default();
    loop {
        let membership = run.raft.metrics().borrow_watched().membership_config.clone();
        if membership.nodes().next().is_some() {
            checker.check(core, run, &membership).await;
        }
        let has_time = core.clock.now(UNIX_EPOCH).is_some();
        let interval = if has_time { INTERVAL } else { STARTUP_INTERVAL };
        let _ = runtime::timeout(interval, core.clock.needed()).await;
    }
}

#[derive(Default)]
struct PeerChecker {
    connections: BTreeMap<u64, (Member, Connection)>,
    /// The members whose clock is wrong, and when that was last logged.
    warned_at: BTreeMap<u64, Instant>,
    /// The estimate in the `clock` file.
    saved: Option<Reading>,
}

/// The result of checking one member.
enum PeerClock {
    /// The member's system clock, its estimate of the true time, and when they were requested.
    Read {
        time: SystemTime,
        agreed: Option<SystemTime>,
        at: Instant,
    },
    Unreachable,
}

impl PeerChecker {
    async fn check(
        &mut self,
        core: &JournalContext,
        run: &RaftInstance,
        membership: &StoredMembership,
    ) {
        self.connect(core, membership);
        let peers = self.connections.iter().map(|(node, (member, connection))| async move {
            (*node, check_peer(core, run, (*node, member), connection).await)
        });
        let mut clocks = join_all(peers).await;
        // A leader waits for the time, so it never serves in a quorum that this round found to be superseded.
        if core.superseded.borrow().is_some() {
            return;
        }
        let own = PeerClock::Read { time: runtime::wall_clock(), agreed: None, at: runtime::now() };
        clocks.insert(0, (core.config.node, own));
        let mut estimator = core.clock.estimator();
        update(&mut estimator, membership, &clocks);
        core.clock.publish(estimator.clone());
        self.warn(&estimator, membership, &clocks);
        self.save(core, &estimator).await;
    }

    fn connect(&mut self, core: &JournalContext, membership: &StoredMembership) {
        let current = membership.membership();
        self.connections.retain(|node, (member, _)| current.get_node(node) == Some(&*member));
        for (node, member) in membership.nodes().filter(|(node, _)| **node != core.config.node) {
            let connect = || (member.clone(), core.network.connect(*node, member));
            self.connections.entry(*node).or_insert_with(connect);
        }
    }

    /// Logs each clock that differs from the estimate, or from this member's own if no majority has agreed.
    fn warn(
        &mut self,
        estimator: &ClockEstimator,
        membership: &StoredMembership,
        clocks: &[(u64, PeerClock)],
    ) {
        let own = estimator.reading(runtime::wall_clock(), runtime::now());
        let reference = estimator.agreed().unwrap_or(own);
        for (node, clock) in clocks {
            let PeerClock::Read { time, at, .. } = clock else { continue };
            let reading = estimator.reading(*time, *at);
            let address = membership.membership().get_node(node).map(|it| it.address.as_str());
            if reading.distance(reference) <= TOLERANCE {
                if self.warned_at.remove(node).is_some() {
                    tracing::info!(node, address, "a master's clock agrees with the cluster again");
                }
            } else if self
                .warned_at
                .get(node)
                .is_none_or(|at| runtime::elapsed(*at) > WARNING_INTERVAL)
            {
                self.warned_at.insert(*node, runtime::now());
                let ahead_secs = reading.seconds_ahead_of(reference).round();
                let message = if estimator.agreed().is_some() {
                    "a master's clock differs from the cluster's time and is ignored"
                } else {
                    "a master's clock differs from this master's, and no majority agrees on the time"
                };
                tracing::warn!(
                    node,
                    address,
                    ahead_secs,
                    "{message}; check its time synchronization"
                );
            }
        }
    }

    async fn save(&mut self, core: &JournalContext, estimator: &ClockEstimator) {
        let Some(agreed) = estimator.agreed().filter(|_| !runtime::is_simulated()) else { return };
        if self.saved.is_some_and(|saved| saved.distance(agreed) <= ANCHOR_PRECISION) {
            return;
        }
        self.saved = Some(agreed);
        let (dir, estimator) = (core.config.dir.clone(), estimator.clone());
        let save = move || clock_anchor::save(&dir, estimator.time(agreed, runtime::now()));
        if let Ok(Err(error)) = runtime::spawn_blocking(save).await {
            tracing::warn!(%error, "cannot record the cluster's time in the work directory");
        }
    }
}

async fn check_peer(
    core: &JournalContext,
    run: &RaftInstance,
    (node, member): (u64, &Member),
    connection: &Connection,
) -> PeerClock {
    let sent = runtime::now();
    match runtime::timeout(TIMEOUT, connection.check()).await {
        Ok(Ok(PeerResponse::Check { node: responder, time_us, agreed_us, fingerprint })) => {
            if let Some(fingerprint) = fingerprint {
                fingerprint::compare(core, run, &member.address, &fingerprint);
            }
            // The timeout does not fire if this process was paused while the response arrived.
            let is_valid = responder == node && runtime::elapsed(sent) <= TIMEOUT;
            let parse = |micros| UNIX_EPOCH.checked_add(Duration::from_micros(micros));
            let (time, agreed) = (parse(time_us).filter(|_| is_valid), agreed_us.and_then(parse));
            time.map_or(PeerClock::Unreachable, |time| PeerClock::Read { time, agreed, at: sent })
        }
        _ => PeerClock::Unreachable,
    }
}

/// Passes the voters' clocks to the estimator if a quorum responded. Fewer clocks might all be wrong.
fn update(
    estimator: &mut ClockEstimator,
    membership: &StoredMembership,
    clocks: &[(u64, PeerClock)],
) {
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    let (mut readings, mut responded) = (Vec::new(), BTreeSet::new());
    for (node, clock) in clocks.iter().filter(|(node, _)| voters.contains(node)) {
        match clock {
            PeerClock::Read { time, agreed, at } => {
                // A member without an estimate starts from the voters', because they may be ignoring a step.
                let inherited = agreed.filter(|_| estimator.agreed().is_none());
                readings.push(estimator.reading(inherited.unwrap_or(*time), *at));
            }
            PeerClock::Unreachable => continue,
        }
        responded.insert(*node);
    }
    let has_majority =
        |config: &BTreeSet<u64>| config.intersection(&responded).count() > config.len() / 2;
    if membership.membership().get_joint_config().iter().all(has_majority) {
        estimator.update(&readings, voters.len(), runtime::now());
    }
}
