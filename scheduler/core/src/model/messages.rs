//! Reads from a status message what no code states, as in the updates of the agents of Mesos.

use super::end_cause::EndCause;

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
