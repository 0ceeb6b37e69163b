//! Moves and restores volumes while hosts are cut off, rebooted and lost, and checks the content that every task finds.
//!
//! The state machine, the scheduler and the leader's driver of transfers are real. Hosts and their copies are a model.

mod hosts;
mod ledger;
pub mod operations;
mod operator;
mod restore;
mod site;
mod workloads;
mod writes;

use std::panic::{AssertUnwindSafe, catch_unwind};

use self::ledger::{CONTENT, RESTORABLE, RETAINED, SETTLED, SPACE, UNREQUESTED, WRITER};
use self::site::Site;
use crate::invariants::{Violation, require};

/// The planted bugs, each with the invariant that must detect it.
pub const BUGS: [(&str, &str); 11] = [
    ("FinalCopySkipped", CONTENT),
    ("InstallationNotAwaited", CONTENT),
    ("UninstalledVolumeKept", CONTENT),
    ("GoneVolumeReplaced", CONTENT),
    ("FormerCopyAdopted", CONTENT),
    ("WriterNotAwaited", WRITER),
    ("FormerCopyDeleted", RETAINED),
    ("SecondCopyCounted", SPACE),
    ("InstallationBlocksRestore", RESTORABLE),
    ("LostTransferIgnored", SETTLED),
    ("LostRestoreRepeated", UNREQUESTED),
];
const FAULT_TICKS: usize = 120;
/// The number of ticks within which every volume must have one copy and one writer once the faults have ended.
const SETTLE_TICKS: usize = 150;

/// The result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The first violation, if any.
    pub violation: Option<Violation>,
    /// The number of moves and restores that have completed.
    pub transfers: usize,
    /// What has happened.
    pub trace: Vec<String>,
}

/// Runs a seed, optionally with a bug planted in the scheduler.
pub fn run(seed: u64, bug: Option<&'static str>) -> Outcome {
    run_with(seed, bug, simulate)
}

fn run_with(
    seed: u64,
    bug: Option<&'static str>,
    simulate: fn(&mut Site) -> Result<(), Violation>,
) -> Outcome {
    let mut site = Site::new(seed);
    scheduler_core::PLANTED.set(bug);
    let result = catch_unwind(AssertUnwindSafe(|| simulate(&mut site)));
    scheduler_core::PLANTED.set(None);
    let result = result.unwrap_or_else(|_| require(false, "nothing panics", String::new));
    Outcome { violation: result.err(), transfers: site.completed, trace: site.ledger.trace }
}

fn simulate(site: &mut Site) -> Result<(), Violation> {
    settle(site)?;
    site.check_spread()?;
    operator::back_up(site);
    if site.rng.chance(600) {
        workloads::exhaust_quota(&mut site.harness);
    }
    let mut backups = Vec::new();
    for _ in 0..FAULT_TICKS {
        operator::act(site)?;
        operator::disturb(site);
        site.tick()?;
        backups.extend(restore::back_up(site));
    }
    settle(site)?;
    site.rng.pick(&backups).map_or(Ok(()), |it| restore::restore(site, it))
}

fn settle(site: &mut Site) -> Result<(), Violation> {
    for _ in 0..SETTLE_TICKS {
        site.tick()?;
        if site.check_settled().is_ok() {
            break;
        }
        operator::restore_lost(site)?;
    }
    site.check_settled()
}
