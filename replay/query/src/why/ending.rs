//! Explains why a task terminated.

use std::sync::Arc;

use history::describer;
use statemachine::{Reason, Status, TaskState, Time};

use super::{said, since};

/// What is known of a task's end while its life is followed.
#[derive(Clone, Debug, Default)]
pub(super) struct Ending {
    accepted: Time,
    /// The newest status, and when it was heard of.
    last: Option<(Time, Arc<Status>)>,
    /// Who wanted it to end, and where that is written; none if that has left the history.
    asked: Option<(Option<u64>, &'static str)>,
    /// When the first other of its group failed or was killed, by the clock of their agent, and what is said of it.
    doomed: Option<(Time, String)>,
    /// Whether its launch has left the history, and maybe more.
    is_recalled: bool,
    /// First and last entries of a gap since which nothing was heard of it.
    lost: Option<(u64, u64)>,
    is_over: bool,
    is_command_task: bool,
}

/// Explains why the agent's message shows a higher limit than the task requested.
const COMMAND_OOM: &str = "it exceeded its memory limit, which includes 32 MB that the agent adds \
                           to every command task as the executor's allowance";

impl Ending {
    pub(super) fn new(is_command_task: bool) -> Self {
        Self { is_command_task, ..Self::default() }
    }

    pub(super) fn begin(&mut self, accepted: Time) {
        self.accepted = accepted;
    }

    /// It began before the history does.
    pub(super) fn recall(&mut self, accepted: Time) {
        (self.accepted, self.is_recalled) = (accepted, true);
    }

    pub(super) fn note(&mut self, at: Time, status: &Arc<Status>) {
        self.last = Some((at, status.clone()));
        self.lost = None;
        // nothing is left to acknowledge when the master itself says that it is over
        self.is_over = status.state.is_terminal() && status.update.is_none();
    }

    /// What became of it is in no file; nothing more is heard of it if the state after that does not know it.
    pub(super) fn lose(&mut self, gap: (u64, u64), is_over: bool) {
        (self.lost, self.is_over) = (Some(gap), is_over);
    }

    /// Whether it is the task that was launched then.
    pub(super) fn is_of(&self, accepted: Time) -> bool {
        self.accepted == accepted
    }

    /// What was heard of it last.
    pub(super) fn state(&self) -> Option<TaskState> {
        self.last.as_ref().map(|(_, last)| last.state)
    }

    /// Whether somebody wants it to end.
    pub(super) fn is_asked(&self) -> bool {
        self.asked.is_some()
    }

    /// The first who wants it to end counts.
    pub(super) fn ask(&mut self, index: Option<u64>, who: &'static str) {
        self.asked.get_or_insert((index, who));
    }

    /// Another of its group failed or was killed: executors then kill the rest.
    pub(super) fn doom(&mut self, index: u64, at: Time, what: &str) {
        if self.doomed.as_ref().is_none_or(|(first, _)| at < *first) {
            self.doomed = Some((at, format!("{what} at {index}")));
        }
    }

    /// Its framework is over.
    pub(super) fn remove(&mut self, index: u64, at: Time) {
        let is_told = self.last.as_ref().is_some_and(|(_, last)| last.state.is_terminal());
        if !is_told {
            self.asked = Some((Some(index), "its framework was removed"));
            let reason = Reason::FRAMEWORK_REMOVED;
            self.last = Some((at, Arc::new(Status::by_master(TaskState::Killed, reason, "", at))));
            self.lost = None;
        }
        self.is_over = true;
    }

    /// Says which state was acknowledged.
    pub(super) fn acknowledge(&mut self) -> TaskState {
        let state = self.last.as_ref().map_or(TaskState::Staging, |(_, last)| last.state);
        self.is_over = state.is_terminal();
        state
    }

    /// Whether nothing more will be heard of it.
    pub(super) fn is_over(&self) -> bool {
        self.is_over
    }

    /// `now` counts for tasks that have not ended.
    pub(super) fn words(&self, now: Time) -> String {
        if let Some((first, last)) = self.lost.filter(|_| !self.has_ended()) {
            let state = self.state().map_or("accepted", describer::state);
            return format!(
                "{state} before entries {first} to {last}, which are missing: the outcome \
                 is unknown"
            );
        }
        let Some((at, last)) = &self.last else {
            let lasts = since(now, self.accepted);
            return format!("no status update yet, {lasts} after it was accepted");
        };
        let name = describer::state(last.state);
        if !last.state.is_terminal() {
            let lasts = since(now, self.accepted);
            let asked = self.asked().map(|who| format!("; a kill is pending: {who}"));
            let asked = asked.unwrap_or_default();
            return format!("{name} at the newest entry, {lasts} after it was accepted{asked}");
        }
        let lasted = since(*at, self.accepted);
        format!("{name} after {lasted}, because {}{}", self.cause(last), said(last))
    }

    fn has_ended(&self) -> bool {
        self.state().is_some_and(TaskState::is_terminal)
    }

    fn asked(&self) -> Option<String> {
        let (index, who) = self.asked?;
        Some(index.map_or_else(|| who.to_owned(), |index| format!("{who} at {index}")))
    }

    fn cause(&self, status: &Status) -> String {
        let reason = match status.reason.and_then(describer::reason) {
            Some("REASON_CONTAINER_LIMITATION_MEMORY") if self.is_command_task => Some(COMMAND_OOM),
            name => name.and_then(of_reason),
        };
        let unknown = if self.is_recalled {
            "it was killed; the cause has been pruned from the history"
        } else {
            "it was killed on its agent"
        };
        match status.state {
            TaskState::Finished => "it completed successfully".into(),
            TaskState::Killed => {
                let doomed = self.doomed.as_ref().filter(|(at, _)| *at <= status.at);
                let unhealthy =
                    (status.healthy == Some(false)).then_some("its health checks failed");
                let known = self.asked().or_else(|| reason.map(str::to_owned));
                let known = known.or_else(|| doomed.map(|(_, what)| what.clone()));
                known.unwrap_or_else(|| unhealthy.unwrap_or(unknown).to_owned())
            }
            TaskState::Gone => "its agent is gone".into(),
            TaskState::GoneByOperator => "an operator marked its agent gone".into(),
            TaskState::Failed => reason.unwrap_or("its command failed").into(),
            TaskState::Error => reason.unwrap_or("it is invalid").into(),
            _ => reason.unwrap_or("it was lost").into(),
        }
    }
}

/// What v1's reasons mean for the task; none for those that say no more than the state.
fn of_reason(name: &str) -> Option<&'static str> {
    let words = match name {
        "REASON_AGENT_DISCONNECTED" => "its agent was disconnected",
        "REASON_AGENT_DRAINING" => "its agent was drained",
        "REASON_AGENT_REMOVED" => "its agent was removed",
        "REASON_AGENT_REMOVED_BY_OPERATOR" => "an operator removed its agent",
        "REASON_AGENT_REREGISTERED" => "its agent reregistered without it",
        "REASON_AGENT_RESTARTED" => "its agent restarted",
        "REASON_AGENT_UNKNOWN" => "its agent is unknown",
        "REASON_CONTAINER_LAUNCH_FAILED" => "its container failed to launch",
        "REASON_CONTAINER_LIMITATION" => "it exceeded a container limit",
        "REASON_CONTAINER_LIMITATION_DISK" => "it exceeded its disk limit",
        "REASON_CONTAINER_LIMITATION_MEMORY" => "it exceeded its memory limit",
        "REASON_CONTAINER_PREEMPTED" => "its revocable resources were preempted",
        "REASON_CONTAINER_UPDATE_FAILED" => "its container could not be updated",
        "REASON_EXECUTOR_REGISTRATION_TIMEOUT" => "its executor did not register in time",
        "REASON_EXECUTOR_REREGISTRATION_TIMEOUT" => "its executor did not reregister in time",
        "REASON_EXECUTOR_TERMINATED" => "its executor terminated",
        "REASON_EXECUTOR_UNREGISTERED" => "its executor was not registered",
        "REASON_FRAMEWORK_REMOVED" => "its framework was removed",
        "REASON_INVALID_OFFERS" => "its offers were invalid",
        "REASON_MAX_COMPLETION_TIME_REACHED" => "it exceeded its max_completion_time",
        "REASON_RESOURCES_UNKNOWN" => "its resources are unknown to the agent",
        "REASON_TASK_GROUP_INVALID" => "its task group is invalid",
        "REASON_TASK_GROUP_UNAUTHORIZED" => {
            "its framework is not authorized to launch a task of its group"
        }
        "REASON_TASK_HEALTH_CHECK_STATUS_UPDATED" => "its health checks failed",
        "REASON_TASK_INVALID" => "it is invalid",
        "REASON_TASK_UNAUTHORIZED" => "its framework is not authorized to launch it",
        "REASON_TASK_KILLED_DURING_LAUNCH" => "it was killed during launch",
        _ => return None,
    };
    Some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_oom_kill_explains_the_allowance_of_command_tasks_only() {
        let reason = Reason(protocol::v1::task_status::Reason::ContainerLimitationMemory as i32);
        let status =
            Arc::new(Status::by_master(TaskState::Failed, reason, "Requested: 96MB", Time(1)));
        for is_command_task in [true, false] {
            let mut ending = Ending::new(is_command_task);
            ending.note(Time(1), &status);
            let text = ending.words(Time(1));
            assert!(text.contains("exceeded its memory limit"), "{text}");
            assert_eq!(text.contains("includes 32 MB"), is_command_task, "{text}");
        }
    }

    #[test]
    fn whoever_was_not_healthy_was_killed_for_that() {
        let at = Time(1000);
        let killed = Status::by_master(TaskState::Killed, Reason::RECONCILIATION, "", at);
        for (healthy, expected) in [
            (None, "TASK_KILLED after 1s, because it was killed on its agent"),
            (Some(false), "TASK_KILLED after 1s, because its health checks failed"),
        ] {
            let mut ending = Ending::default();
            ending.note(at, &Arc::new(Status { healthy, ..killed.clone() }));
            assert_eq!(ending.words(at), expected);
        }
    }
}
