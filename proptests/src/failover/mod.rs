//! Fails a database over while hosts are cut off, suspended and rebooted, and checks its writers from outside.
//!
//! The state machine, the scheduler, the controller of failovers, the driver of transfers and each agent's keeper of leases
//! are real. Shims, disks and the network are a model.

mod host;
mod ledger;
mod network;
mod scenarios;
mod site;
mod workload;

use std::panic::{AssertUnwindSafe, catch_unwind};

use self::ledger::{LOSS, REPORTED, RETAINED, SAVED, SPARED, WHOLE};
use self::site::Site;
use crate::invariants::require;
pub use crate::volumes::Outcome;

/// The planted bugs, each with the invariant that must detect it.
pub const BUGS: [(&str, &str); 10] = [
    ("SuccessorNotAwaited", REPORTED),
    ("FormerLeaderIgnored", REPORTED),
    ("LostLeaseTrusted", SPARED),
    ("MaxLossIgnored", LOSS),
    ("DivergedCopyExpires", RETAINED),
    ("OutdatedCopyStarted", SPARED),
    ("OutdatedCopySaved", SAVED),
    ("EndedWriterIgnored", SAVED),
    ("RelaysOmitted", WHOLE),
    ("DepartureIgnored", WHOLE),
];

/// Runs a seed, optionally with a planted bug. The seed also selects the scenario.
pub fn run(seed: u64, bug: Option<&'static str>) -> Outcome {
    let mut site = Site::new(seed);
    scheduler_core::PLANTED.set(bug);
    let result = catch_unwind(AssertUnwindSafe(|| scenarios::run(&mut site, seed)));
    scheduler_core::PLANTED.set(None);
    let result = result.unwrap_or_else(|_| require(false, "nothing panics", String::new));
    Outcome { violation: result.err(), transfers: site.ledger.restores, trace: site.ledger.trace }
}
