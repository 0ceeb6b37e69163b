//! Maps a container's termination to a task state, reason and message.

use agent_model::error_text::error_chain;
use agent_model::exit::{Exit, KillReason, Limitation, LimitedResource};
use agent_model::launch::LaunchFailure;
use protocol::v1;
use protocol::v1::task_status::{Reason, Source};

use super::live::Termination;
use super::status::StatusReport;

/// Returns the termination of a task whose container could not be launched.
pub(super) fn not_launched(error: &LaunchFailure) -> Termination {
    if matches!(error, LaunchFailure::Cancelled) {
        return Termination {
            state: v1::TaskState::TaskKilled,
            reason: Reason::TaskKilledDuringLaunch,
            message: "Task killed while its container was being launched".to_owned(),
            limitation: None,
        };
    }
    // The scheduler tries another agent after a failed launch, which would abandon the layer.
    let is_full = matches!(error, LaunchFailure::LayerFull(_));
    Termination {
        state: v1::TaskState::TaskFailed,
        reason: if is_full {
            Reason::ContainerLimitationDisk
        } else {
            Reason::ContainerLaunchFailed
        },
        message: format!("Failed to launch container: {}", error_chain(error)),
        limitation: None,
    }
}

/// Returns the termination for an exceeded limit. If the limits could not be updated, the state is `gone`.
pub(super) fn limit_exceeded(exit: &Exit, gone: v1::TaskState) -> Option<Termination> {
    let Limitation { resource, message } = exit.limitation.as_ref()?;
    let megabytes = |name, limit_mb: &u64| v1::Resource::scalar(name, *limit_mb as f64);
    let (reason, limited) = match resource {
        LimitedResource::Memory { limit_mb }
        | LimitedResource::UnreservedMemory { reserved_mb: limit_mb } => {
            (Reason::ContainerLimitationMemory, megabytes("mem", limit_mb))
        }
        LimitedResource::Disk { limit_mb } | LimitedResource::Volume { limit_mb } => {
            (Reason::ContainerLimitationDisk, megabytes("disk", limit_mb))
        }
        LimitedResource::Ports(ranges) => {
            (Reason::ContainerLimitation, v1::Resource::ranges("ports", ranges))
        }
        LimitedResource::Custom => {
            let (state, reason) = (v1::TaskState::TaskFailed, Reason::ContainerLimitation);
            return Some(Termination { state, reason, message: message.clone(), limitation: None });
        }
        LimitedResource::Borrowed => {
            let (reason, message) = (Reason::ContainerPreempted, message.clone());
            return Some(Termination { state: gone, reason, message, limitation: None });
        }
        LimitedResource::Unheld => {
            let (reason, message) = (Reason::ContainerUpdateFailed, message.clone());
            return Some(Termination { state: gone, reason, message, limitation: None });
        }
    };
    Some(Termination {
        state: v1::TaskState::TaskFailed,
        reason,
        message: message.clone(),
        limitation: Some(v1::TaskResourceLimitation { resources: vec![limited] }),
    })
}

/// Maps the exit of a command task's process to a status.
pub(super) fn command_ended(exit: &Exit) -> StatusReport {
    let (state, reason) = match (exit.killed, exit.status) {
        (Some(KillReason::Reboot), _) => (v1::TaskState::TaskFailed, Some(Reason::AgentRestarted)),
        (Some(KillReason::LeaseEnded), _) => {
            (v1::TaskState::TaskFailed, Some(Reason::AgentDisconnected))
        }
        (_, None) => (v1::TaskState::TaskFailed, Some(Reason::ExecutorTerminated)),
        (Some(KillReason::MaxCompletionTime), _) => {
            (v1::TaskState::TaskFailed, Some(Reason::MaxCompletionTimeReached))
        }
        (Some(KillReason::Ordered), _) => (v1::TaskState::TaskKilled, None),
        (None, Some(0)) => (v1::TaskState::TaskFinished, None),
        (None, Some(_)) => (v1::TaskState::TaskFailed, None),
    };
    // Without an exit status, the source is the agent.
    let source = if exit.status.is_some() { Source::Executor } else { Source::Agent };
    let message = Some(describe_exit(exit));
    StatusReport { source, reason, message, ..StatusReport::of_command(state) }
}

pub(super) fn executor_ended(exit: &Exit) -> Termination {
    let message = match (&exit.failure, exit.status) {
        (Some(failure), None) => failure.clone(),
        _ => with_cause("Executor terminated".to_owned(), exit),
    };
    let reason = match exit.killed {
        Some(KillReason::Reboot) => Reason::AgentRestarted,
        _ => Reason::ExecutorTerminated,
    };
    Termination { state: v1::TaskState::TaskFailed, reason, message, limitation: None }
}

fn describe_exit(exit: &Exit) -> String {
    let Some(status) = exit.status else {
        return exit
            .failure
            .clone()
            .unwrap_or_else(|| "Command terminated with unknown status".to_owned());
    };
    let signal = status & 0x7f;
    let message = if signal == 0 {
        format!("Command exited with status {}", (status >> 8) & 0xff)
    } else {
        format!("Command terminated with signal {}", signal_name(signal))
    };
    with_cause(message, exit)
}

/// Appends the likely cause of a failed exit, if an isolator found one.
fn with_cause(message: String, exit: &Exit) -> String {
    match &exit.failure {
        Some(cause) => format!("{message}; {cause}"),
        None => message,
    }
}

/// Returns the C library's description of a signal, which clients match on.
fn signal_name(number: i32) -> String {
    let name = match number {
        1 => "Hangup",
        2 => "Interrupt",
        3 => "Quit",
        4 => "Illegal instruction",
        5 => "Trace/breakpoint trap",
        6 => "Aborted",
        7 => "Bus error",
        8 => "Floating point exception",
        9 => "Killed",
        10 => "User defined signal 1",
        11 => "Segmentation fault",
        12 => "User defined signal 2",
        13 => "Broken pipe",
        14 => "Alarm clock",
        15 => "Terminated",
        24 => "CPU time limit exceeded",
        25 => "File size limit exceeded",
        31 => "Bad system call",
        _ => return format!("Unknown signal {number}"),
    };
    name.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(
        status: Option<i32>,
        killed: Option<KillReason>,
        state: v1::TaskState,
        reason: Option<Reason>,
        message: &str,
    ) {
        let failure = status.is_none().then(|| "lost".to_owned());
        let update = command_ended(&Exit { status, killed, failure, ..Exit::default() });
        assert_eq!(
            (update.state, update.reason, update.message.as_deref()),
            (state, reason, Some(message))
        );
    }

    #[test]
    fn command_exit_statuses_match_mesos() {
        use v1::TaskState::{TaskFailed, TaskFinished, TaskKilled};
        check(Some(0), None, TaskFinished, None, "Command exited with status 0");
        check(Some(3 << 8), None, TaskFailed, None, "Command exited with status 3");
        check(Some(9), None, TaskFailed, None, "Command terminated with signal Killed");
        check(
            Some(0x8b),
            None,
            TaskFailed,
            None,
            "Command terminated with signal Segmentation fault",
        );
        let ordered = Some(KillReason::Ordered);
        check(Some(15), ordered, TaskKilled, None, "Command terminated with signal Terminated");
        check(Some(0), ordered, TaskKilled, None, "Command exited with status 0");
        let limit = Some(Reason::MaxCompletionTimeReached);
        let message = "Command terminated with signal Terminated";
        check(Some(15), Some(KillReason::MaxCompletionTime), TaskFailed, limit, message);
        check(None, None, TaskFailed, Some(Reason::ExecutorTerminated), "lost");
        check(None, Some(KillReason::Reboot), TaskFailed, Some(Reason::AgentRestarted), "lost");
    }
}
