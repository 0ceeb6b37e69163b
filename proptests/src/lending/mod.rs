//! Lends idle CPUs and guarantees to three preemptible arrays, while their owners come and go.
//!
//! The scheduler, the allocator and the agents' estimator are real. After each change, the cluster settles and is compared
//! with a model that only counts CPUs. The full simulation adds crashes and partitions.

mod site;

use scheduler_core::Event;
use statemachine::TaskState;

use self::site::{ARRAYS, CPUS, GUARANTEE, Site};
use crate::rng::Rng;

/// Each planted bug, and the invariant that detects it.
pub const BUGS: [(&str, &str); 7] = [
    ("BorrowerNotEvicted", SERVED),
    ("LoansCountAsUsed", SERVED),
    ("GuaranteeNotRecalled", RECALLED),
    ("BorrowersIgnoreShares", FAIR),
    ("PreemptionUsesRetry", REQUEUED),
    ("StaleEstimateKept", MEASURED),
    ("OwnerLoadIgnored", RETURNED),
];

const SERVED: &str = "no service waits for a borrower";
const RECALLED: &str = "a framework's guarantee is free";
const FAIR: &str = "borrowers share by DRF";
const REQUEUED: &str = "a preemption uses no retry";
const MEASURED: &str = "only CPUs that were measured idle are lent";
const RETURNED: &str = "a busy owner has its CPUs";
const FILLED: &str = "no CPU idles while a borrower waits";
const QUIET: &str = "a steady cluster writes nothing";

const CHANGES: usize = 12;
/// Exceeds the interval of the scheduler's periodic search, and the measurements that an estimate needs.
const SETTLE_SECONDS: u64 = 20;

/// Runs the changes of a seed, optionally with a planted bug.
///
/// # Errors
/// With the violated invariant, and the changes so far.
pub fn run(seed: u64, bug: Option<&'static str>) -> Result<(), String> {
    scheduler_core::PLANTED.set(bug);
    agent_core::testing::plant(bug);
    let (mut rng, mut site, mut changes) = (Rng::new(seed), Site::new(), Vec::new());
    let outcome = (0..CHANGES).try_for_each(|_| {
        changes.push(change(&mut site, &mut rng));
        site.run(1);
        if rng.chance(300) {
            site.harness.restart_scheduler();
        }
        settle(&mut site)?;
        if rng.chance(250) { check_shares(&mut site) } else { Ok(()) }
    });
    scheduler_core::PLANTED.set(None);
    agent_core::testing::plant(None);
    outcome.map_err(|violation| format!("{violation}, after {changes:?}"))
}

fn change(site: &mut Site, rng: &mut Rng) -> String {
    site.is_stalled = false;
    match rng.below(7) {
        0..=2 => site.scale(rng.between(1, 6) as u32),
        3 | 4 => site.is_busy ^= true,
        5 => site.toggle_framework(),
        _ => site.is_stalled = true,
    }
    let Site { instances, is_busy, wants_offers, is_stalled, .. } = site;
    format!("{instances} instances, busy {is_busy}, framework {wants_offers}, stalled {is_stalled}")
}

/// Checks the cluster after a change. A move that restores the service's spread is a further change, once per instance.
fn settle(site: &mut Site) -> Result<(), String> {
    let mut moves = 0;
    loop {
        let since = site.harness.host.events.len();
        site.run(SETTLE_SECONDS);
        let outcome = check(site).and_then(|()| check_quiet(site));
        let has_moved = site.harness.host.events[since..]
            .iter()
            .any(|event| matches!(event, Event::MoveStarted { .. } | Event::MoveEnded { .. }));
        if outcome.is_ok() || !has_moved || moves == site.instances {
            return outcome;
        }
        moves += 1;
    }
}

fn require(holds: bool, invariant: &str, facts: impl std::fmt::Debug) -> Result<(), String> {
    if holds { Ok(()) } else { Err(format!("{invariant}: {facts:?}")) }
}

fn check(site: &Site) -> Result<(), String> {
    let hosts = site.hosts();
    let runs = site.harness.state().jobs.values().flat_map(|job| job.active.values());
    let failed: Vec<u32> = runs.map(|run| run.failed).collect();
    require(failed == [0; ARRAYS.len()], REQUEUED, &failed)?;
    require(site.harness.serving("web") >= site.instances as usize, SERVED, &hosts)?;
    let unused: i64 = hosts.iter().map(|host| CPUS - host.owners - host.regular).sum();
    let guaranteed = if site.wants_offers { GUARANTEE } else { 0 };
    require(unused >= guaranteed, RECALLED, &hosts)?;
    require(unused == guaranteed, FILLED, &hosts)?;
    for host in &hosts {
        let busy = if site.is_busy { host.owners } else { 0 };
        require(
            host.estimate == if site.is_stalled { 0 } else { host.owners - busy },
            MEASURED,
            host,
        )?;
        require(host.revocable >= host.estimate, FILLED, host)?;
        require(site.is_stalled || busy + host.regular + host.revocable <= CPUS, RETURNED, host)?;
    }
    Ok(())
}

/// A framework that declines its offers is not steady.
fn check_quiet(site: &mut Site) -> Result<(), String> {
    let (cluster, scheduler) =
        (site.harness.host.world.events.len(), site.harness.host.events.len());
    site.run(3);
    let written =
        (&site.harness.host.world.events[cluster..], &site.harness.host.events[scheduler..]);
    require((site.wants_offers || written.0.is_empty()) && written.1.is_empty(), QUIET, written)
}

/// Lets every task finish once. The role with two arrays must then have no more than the other.
fn check_shares(site: &mut Site) -> Result<(), String> {
    for task in ARRAYS.map(|(name, _)| site.harness.job_tasks(name)).concat() {
        site.harness.report(&task, TaskState::Finished, None);
    }
    site.run(2);
    let [first, second, other] = ARRAYS.map(|(name, _)| site.harness.job_tasks(name).len());
    // Without an estimate, the revocable tasks that end last have no successors.
    let is_shrinking = site.is_stalled || site.wants_offers;
    require(is_shrinking || (first + second).abs_diff(other) <= 1, FAIR, [first, second, other])
}
