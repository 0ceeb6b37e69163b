//! The only code of the scheduler and its history that knows the wording of status messages.
//!
//! It reads facts from a message only where no code exists: in older records, and in the updates of older agents and
//! those of Mesos.

use statemachine::TaskState;

use super::end_cause::{EndCause, is_loss};

/// Guesses the cause of an end that was recorded below feature level 7.
pub(super) fn cause_in(state: TaskState, message: &str) -> EndCause {
    let starts = |prefix: &str| message.starts_with(prefix);
    if starts("Killed after its time limit") {
        EndCause::TimeLimit
    } else if starts("Killed after") && message.contains("health check") {
        EndCause::Unhealthy
    } else if message.contains("Memory limit exceeded") {
        EndCause::OutOfMemory
    } else if is_loss(state) || starts("The host rebooted") {
        EndCause::Lost
    } else if starts("Command exited") || starts("Command terminated") || starts("Container exited")
    {
        EndCause::Exited
    } else {
        EndCause::Other
    }
}

/// Reads the exit code of a task whose agent reports none.
pub(crate) fn exit_code_in(message: &str) -> Option<u8> {
    let rest = without_subject(message)?.strip_prefix("exited with status ")?;
    rest.split(|character: char| !character.is_ascii_digit()).next()?.parse().ok()
}

/// Shortens a message, for display, to what it adds to its cause.
pub fn detail(cause: EndCause, message: &str) -> &str {
    let part = match cause {
        EndCause::Exited => without_subject(message),
        EndCause::Unhealthy => message.split_once(": ").map(|(_, check)| check),
        EndCause::OutOfMemory => message.lines().next(),
        EndCause::TimeLimit | EndCause::Lost | EndCause::Reclaimed | EndCause::Other => None,
    };
    part.unwrap_or(message)
}

fn without_subject(message: &str) -> Option<&str> {
    message.strip_prefix("Command ").or_else(|| message.strip_prefix("Container "))
}
