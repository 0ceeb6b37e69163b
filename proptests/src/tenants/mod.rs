//! Runs the frameworks of two namespaces beside a service and another framework, while an operator drains their agents.
//!
//! The state machine, the allocator and the drain operation are real. Schedulers accept, refuse or ignore inverse offers, hoard
//! offers, ask for other roles and crash, and the leader changes.

mod bugs;
mod drain;
mod schedulers;
mod site;

use statemachine::mutation::plant;

pub use self::bugs::BUGS;
use self::site::Site;
use crate::rng::Rng;

const OWN_ROLE: &str = "a tenant uses only its namespace's role";
const QUOTA: &str = "a namespace stays within its quota";
const EXPIRY: &str = "no tenant keeps an offer beyond the timeout";
const ASKED: &str = "a drain asks a tenant before it kills a task";
const REFUSED: &str = "a drain kills no task whose scheduler refuses";
const CLOSED: &str = "a draining agent gets no new tasks";
const ENDS: &str = "a drain ends once no scheduler refuses";
const EXPLAINED: &str = "a refusal is a typed wait";

const DRAINS: usize = 3;

/// Runs the drains of a seed, optionally with a planted bug.
///
/// # Errors
/// With the violated invariant.
pub fn run(seed: u64, bug: Option<&'static str>) -> Result<(), String> {
    plant(bug.map(bugs::mutation));
    let outcome = Site::new(Rng::new(seed)).run(DRAINS);
    plant(None);
    outcome
}

fn require(holds: bool, invariant: &str, facts: impl std::fmt::Debug) -> Result<(), String> {
    if holds { Ok(()) } else { Err(format!("{invariant}: {facts:?}")) }
}
