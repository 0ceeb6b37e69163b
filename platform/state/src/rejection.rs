//! The error of a command.

/// Why a command changed nothing. The text names the cause and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The named object is unknown.
    #[error("{0} does not exist")]
    NotFound(String),
    /// The command is invalid in every state.
    #[error("{0}")]
    Invalid(String),
    /// The command does not apply in the current state.
    #[error("{0}")]
    Conflict(String),
}
