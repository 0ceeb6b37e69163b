//! The nodes of a managed cluster: their CA, their enrollment and their administration.

pub(crate) mod administer;
pub(crate) mod authority;
pub(crate) mod change;
pub(crate) mod enroll;
pub(crate) mod registration;
pub(crate) mod removal;

use platform_state::nodes::{Command, State};
use scheduler_core::services::Rejection;

use super::builtin::decide_platform;
use super::master::Master;
use super::operator::OperatorError;
use crate::leader::Caller;

/// Returns the committed state of the nodes. The clone shares its contents.
pub(crate) fn state(master: &Master) -> State {
    master.committed.machines().scheduler.platform.nodes.clone()
}

/// Returns the time for certificates. One from the future would lock its node out, so this is the earlier of the
/// majority's time and this host's, either of which can be ahead.
fn now(master: &Master) -> pki::Time {
    pki::Time(master.now().0).min(pki::now())
}

/// Returns the addresses of the quorum's members, in an order that all masters agree on.
fn masters(master: &Master) -> Vec<String> {
    let mut masters = master.addresses();
    masters.sort_unstable();
    masters
}

/// Commits a command.
async fn decide(
    master: &Master,
    term: u64,
    caller: Caller,
    command: Command,
) -> Result<(), OperatorError> {
    let decided = decide_platform(master, term, caller, command.into()).await;
    decided.map_err(|_| OperatorError::LeadershipLost)?.map_err(|rejection| match rejection {
        Rejection::Platform(platform_state::Rejection::NotFound(_)) => {
            OperatorError::NotFound(rejection.to_string())
        }
        _ => OperatorError::Invalid(rejection.to_string()),
    })
}

fn unavailable(error: impl std::fmt::Display) -> OperatorError {
    OperatorError::Unavailable(error.to_string())
}
