//! Two operators submit operations while hosts fail, and each plan is compared with what happens.
//!
//! A client does nothing after its submission, so the leader alone must bring each operation to its end.

mod contract;
mod disks;
mod people;
mod request;
mod surroundings;

use scheduler_core::model::Scale;
use scheduler_core::testing::spec;

use self::contract::{CONFIRMED, ENDS, PLANNED};
use self::disks::Disks;
use self::people::People;
use super::ledger::CONTENT;
use super::site::Site;
use super::workloads::{GROUP, STATELESS};
use super::writes::WRITES;
use super::{FAULT_TICKS, Outcome, operator};
use crate::invariants::{Violation, require};

/// The planted bugs, each with the invariant that must detect it.
pub const BUGS: [(&str, &str); 5] = [
    ("StopNotAnnounced", PLANNED),
    ("CancelledWorkContinues", PLANNED),
    ("StalePlanConfirmed", CONFIRMED),
    ("KeptCopiesIgnored", WRITES),
    ("OlderCopyStarted", CONTENT),
];
/// It includes the ten minutes for which a drain waits for a service.
const SETTLE_TICKS: usize = 300;

/// Runs a seed, optionally with a bug planted in the scheduler. The hosts of every third seed never fail.
pub fn run(seed: u64, bug: Option<&'static str>) -> Outcome {
    if seed.is_multiple_of(3) {
        super::run_with(seed, bug, |site| simulate(site, false))
    } else {
        super::run_with(seed, bug, |site| simulate(site, true))
    }
}

fn simulate(site: &mut Site, has_faults: bool) -> Result<(), Violation> {
    site.harness.deploy(&format!("{GROUP}/{STATELESS}"), spec(1), Scale::Count(1));
    surroundings::enable_backups(site);
    super::settle(site)?;
    let (mut people, mut disks) = (People::new(site), Disks::default());
    for _ in 0..FAULT_TICKS {
        people.act(site)?;
        if has_faults && surroundings::is_saved(site) {
            operator::disturb(site);
            if site.rng.chance(100) {
                disks.disturb(site);
            }
        } else if site.rng.chance(30) {
            operator::change_leader(site);
        }
        tick(site, &mut people, &mut disks)?;
    }
    for _ in 0..SETTLE_TICKS {
        people.clean_up(site)?;
        tick(site, &mut people, &mut disks)?;
        if people.is_done(site) && site.check_settled().is_ok() {
            return Ok(());
        }
    }
    let running = &site.harness.state().operations.running;
    require(running.is_empty(), ENDS, || contract::describe_running(site))?;
    site.check_settled()
}

fn tick(site: &mut Site, people: &mut People, disks: &mut Disks) -> Result<(), Violation> {
    people.contract.observe(site)?;
    site.tick()?;
    people.contract.observe(site)?;
    disks.exchange(site);
    people.contract.observe(site)?;
    surroundings::run_backups(site);
    people.contract.observe(site)
}
