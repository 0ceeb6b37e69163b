//! The error of the operator service.

use statemachine::Rejection;

/// A failed operator call.
#[derive(Debug)]
pub(crate) enum OperatorError {
    Invalid(String),
    Forbidden(String),
    NotFound(String),
    Unsupported(String),
    Unavailable(String),
    /// The state machine rejected the command.
    Rejected(Rejection),
    /// The call may or may not have been committed.
    LeadershipLost,
}

impl From<Rejection> for OperatorError {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}
