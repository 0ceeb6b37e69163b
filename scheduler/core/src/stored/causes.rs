//! Reads the cause of a task's end from its message. Releases up to 0.4.0 stored no cause.

use statemachine::TaskState;

use crate::model::{AttemptEnd, EndCause, Failure, KnownCause, is_loss};

pub(super) fn complete_failure(failure: &mut Failure) {
    if failure.cause.is_implied() {
        failure.cause = KnownCause::Implied(cause_in(failure.state, &failure.message));
    }
}

pub(super) fn complete_attempt(end: &mut AttemptEnd) {
    if end.cause.is_implied() {
        end.cause = match end.state {
            TaskState::Finished => KnownCause::SUCCESS,
            state => KnownCause::Implied(cause_in(state, &end.message)),
        };
    }
}

fn cause_in(state: TaskState, message: &str) -> EndCause {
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
