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

impl OperatorError {
    /// Rejects the retry of a request that has created a token. `command` is the CLI's name for its kind.
    pub(crate) fn already_created(command: &str, id: &str) -> Self {
        Self::Rejected(Rejection::Conflict(format!(
            "an earlier attempt of this request created token {id}, whose secret is not stored; if that response was \
             lost, run `mesolith {command} revoke {id}` and create another"
        ).into()))
    }
}
