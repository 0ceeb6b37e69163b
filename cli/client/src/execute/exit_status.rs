//! Maps a task's terminal status to a process exit code.

use protocol::v1::TaskState;

use crate::exit;

/// The signal names that agents report, as in `strsignal`.
const SIGNALS: [(&str, u8); 14] = [
    ("Hangup", 1),
    ("Interrupt", 2),
    ("Quit", 3),
    ("Illegal instruction", 4),
    ("Trace/breakpoint trap", 5),
    ("Aborted", 6),
    ("Bus error", 7),
    ("Floating point exception", 8),
    ("Killed", 9),
    ("User defined signal 1", 10),
    ("Segmentation fault", 11),
    ("User defined signal 2", 12),
    ("Broken pipe", 13),
    ("Terminated", 15),
];

/// Returns the command's exit code, 128 plus its fatal signal, or [`exit::NOT_RUN`] if it did not terminate by itself.
/// v1 has no field for the code, so it is parsed from the last update's message.
pub(crate) fn code(state: TaskState, message: &str) -> u8 {
    match state {
        TaskState::TaskFinished => 0,
        TaskState::TaskFailed => reported(message).unwrap_or(exit::NOT_RUN),
        _ => exit::NOT_RUN,
    }
}

/// Extracts the exit code from a status message. The task's own outcome comes last: a failed health check's may
/// precede it.
pub(crate) fn reported(message: &str) -> Option<u8> {
    const EXITED: &str = "exited with status ";
    const SIGNALLED: &str = "terminated with signal ";
    let outcome = &message[message.rfind(EXITED).max(message.rfind(SIGNALLED))?..];
    if let Some(status) = outcome.strip_prefix(EXITED) {
        let digits = status.split(|c: char| !c.is_ascii_digit()).next()?;
        return digits.parse().ok();
    }
    let signal = outcome.strip_prefix(SIGNALLED)?;
    let named = SIGNALS.iter().find(|(name, _)| signal.starts_with(name));
    named.map(|(_, number)| exit::SIGNALLED + number)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(state: TaskState, message: &str, expected: u8) {
        assert_eq!(code(state, message), expected, "{state:?} {message}");
    }

    #[test]
    fn exit_code_is_parsed_from_the_message() {
        check(TaskState::TaskFinished, "Command exited with status 0", 0);
        check(TaskState::TaskFailed, "Command exited with status 3", 3);
        check(TaskState::TaskFailed, "Command exited with status 127", 127);
        check(TaskState::TaskFailed, "Command terminated with signal Killed", 137);
        check(TaskState::TaskFailed, "Command terminated with signal Terminated", 143);
    }

    #[test]
    fn exit_code_of_a_health_check_is_not_the_tasks() {
        let check = "Killed after a failed health check: command exited with status 7";
        assert_eq!(reported(&format!("{check}; Command terminated with signal Killed")), Some(137));
        assert_eq!(reported(&format!("{check}; Command exited with status 2")), Some(2));
    }

    #[test]
    fn task_without_an_exit_status_maps_to_125() {
        check(TaskState::TaskFailed, "fetching http://x/y: connection refused", 125);
        check(TaskState::TaskFailed, "Command exited with status", 125);
        check(TaskState::TaskFailed, "Command exited with status 256", 125);
        check(TaskState::TaskKilled, "Command terminated with signal Terminated", 125);
        check(TaskState::TaskError, "", 125);
    }

    #[test]
    fn exit_status_of_a_health_check_is_not_the_tasks() {
        let check = "Killed after 3 consecutive failed health checks: command exited with status 7";
        assert_eq!(
            reported(&format!("{check}; Command terminated with signal Terminated")),
            Some(143)
        );
        assert_eq!(reported(&format!("{check}; Command exited with status 0")), Some(0));
    }
}
