//! Explains why a task terminated.

use std::sync::Arc;

use history::describer;
use statemachine::{Reason, Status, TaskState, Time};

use super::{message_suffix, since};

/// The evidence about a task's termination, collected during replay.
#[derive(Clone, Debug, Default)]
pub(super) struct Ending {
    accepted: Time,
    /// The latest status and the time at which the master recorded it.
    last: Option<(Time, Arc<Status>)>,
    /// The first kill request: its entry (`None` if pruned) and its description.
    kill_request: Option<(Option<u64>, String)>,
    /// The first failure or kill of another task in the group: its time by the agent's clock, and its description.
    group_failure: Option<(Time, String)>,
    /// Whether the launch, and possibly later entries, were pruned.
    is_recalled: bool,
    /// The gap after which the task has had no update.
    lost: Option<(u64, u64)>,
    is_complete: bool,
    is_command_task: bool,
    /// The latest failed health check, unless one has passed since.
    health_failure: Option<Arc<Status>>,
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

    /// Starts a task whose launch was pruned.
    pub(super) fn recall(&mut self, accepted: Time) {
        (self.accepted, self.is_recalled) = (accepted, true);
    }

    pub(super) fn note(&mut self, at: Time, status: &Arc<Status>) {
        self.last = Some((at, status.clone()));
        if status.reason == Some(Reason::TASK_HEALTH_CHECK_STATUS_UPDATED)
            && !status.state.is_terminal()
        {
            self.health_failure = (status.healthy == Some(false)).then(|| status.clone());
        }
        self.lost = None;
        // A terminal update that the master generates needs no acknowledgement.
        self.is_complete = status.state.is_terminal() && status.update.is_none();
    }

    /// Records a gap in the task's history. `is_complete` is set if the state after the gap no longer has the task.
    pub(super) fn note_gap(&mut self, gap: (u64, u64), is_complete: bool) {
        (self.lost, self.is_complete) = (Some(gap), is_complete);
    }

    /// Returns whether the tracked task was launched at `accepted`.
    pub(super) fn is_of(&self, accepted: Time) -> bool {
        self.accepted == accepted
    }

    /// Returns the latest known state.
    pub(super) fn state(&self) -> Option<TaskState> {
        self.last.as_ref().map(|(_, last)| last.state)
    }

    /// Returns whether a kill was requested.
    pub(super) fn is_kill_requested(&self) -> bool {
        self.kill_request.is_some()
    }

    /// Records a kill request. Only the first one counts.
    pub(super) fn note_kill_request(&mut self, index: Option<u64>, requester: &str) {
        self.kill_request.get_or_insert_with(|| (index, requester.into()));
    }

    /// Records that another task of the group failed or was killed, after which the executor kills the rest.
    pub(super) fn note_group_failure(&mut self, index: u64, at: Time, what: &str) {
        if self.group_failure.as_ref().is_none_or(|(first, _)| at < *first) {
            self.group_failure = Some((at, format!("{what} at {index}")));
        }
    }

    /// Records the removal of the task's framework.
    pub(super) fn remove(&mut self, index: u64, at: Time) {
        let has_terminal_update =
            self.last.as_ref().is_some_and(|(_, last)| last.state.is_terminal());
        if !has_terminal_update {
            self.kill_request = Some((Some(index), "its framework was removed".into()));
            let reason = Reason::FRAMEWORK_REMOVED;
            self.last = Some((at, Arc::new(Status::by_master(TaskState::Killed, reason, "", at))));
            self.lost = None;
        }
        self.is_complete = true;
    }

    /// Records an acknowledgement and returns the acknowledged state.
    pub(super) fn acknowledge(&mut self) -> TaskState {
        let state = self.last.as_ref().map_or(TaskState::Staging, |(_, last)| last.state);
        self.is_complete = state.is_terminal();
        state
    }

    /// Returns whether the task can have no further events.
    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Describes the outcome. `now` gives the age of a task that has not terminated.
    pub(super) fn words(&self, now: Time) -> String {
        if let Some((first, last)) = self.lost.filter(|_| !self.has_ended()) {
            let state = self.state().map_or("accepted", describer::state);
            return format!(
                "{state} before entries {first} to {last}, which are missing: the outcome \
                 is unknown"
            );
        }
        let Some((at, last)) = &self.last else {
            let age = since(now, self.accepted);
            return format!("no status update yet, {age} after it was accepted");
        };
        let name = describer::state(last.state);
        if !last.state.is_terminal() {
            let age = since(now, self.accepted);
            let kill_request =
                self.kill_request().map(|requester| format!("; a kill is pending: {requester}"));
            let kill_request = kill_request.unwrap_or_default();
            let health = self
                .health_failure
                .as_ref()
                .map(|it| format!("; it is unhealthy{}", message_suffix(it)));
            let health = health.unwrap_or_default();
            return format!(
                "{name} at the newest entry, {age} after it was accepted{health}{kill_request}"
            );
        }
        let runtime = since(*at, self.accepted);
        let message = message_suffix(last);
        // An executor need not repeat the health check's message in its terminal update.
        let check = self.health_failure.as_deref().map_or_default(message_suffix);
        let is_new = !message
            .contains(check.trim_start_matches(": ").trim_start_matches("Health check failed: "));
        let check = if is_new { format!("; last health check{check}") } else { String::new() };
        format!("{name} after {runtime}, because {}{message}{check}", self.cause(last))
    }

    fn has_ended(&self) -> bool {
        self.state().is_some_and(TaskState::is_terminal)
    }

    fn kill_request(&self) -> Option<String> {
        let (index, requester) = self.kill_request.as_ref()?;
        Some(index.map_or_else(|| requester.clone(), |index| format!("{requester} at {index}")))
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the other terminal states are losses")]
    fn cause(&self, status: &Status) -> String {
        let reason = match status.reason.and_then(describer::reason) {
            Some("REASON_CONTAINER_LIMITATION_MEMORY") if self.is_command_task => Some(COMMAND_OOM),
            name => name.and_then(describe_reason),
        };
        let unknown = if self.is_recalled {
            "it was killed; the cause has been pruned from the history"
        } else {
            "it was killed on its agent"
        };
        match status.state {
            TaskState::Finished => "it completed successfully".into(),
            TaskState::Killed => {
                let group_failure = self.group_failure.as_ref().filter(|(at, _)| *at <= status.at);
                let unhealthy =
                    (status.healthy == Some(false)).then_some("its health checks failed");
                let is_preempted =
                    status.reason.and_then(describer::reason) == Some("REASON_CONTAINER_PREEMPTED");
                let known = self
                    .kill_request()
                    .filter(|_| !is_preempted)
                    .or_else(|| reason.map(str::to_owned));
                let known = known.or_else(|| group_failure.map(|(_, what)| what.clone()));
                known.unwrap_or_else(|| unhealthy.unwrap_or(unknown).to_owned())
            }
            TaskState::Gone => reason.unwrap_or("it is no longer running on its agent").into(),
            TaskState::GoneByOperator => "an operator marked its agent gone".into(),
            TaskState::Failed => reason.unwrap_or("its command failed").into(),
            TaskState::Error => reason.unwrap_or("it is invalid").into(),
            _ => reason.unwrap_or("it was lost").into(),
        }
    }
}

/// Describes a v1 reason, or returns `None` if it adds nothing to the state.
fn describe_reason(name: &str) -> Option<&'static str> {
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
        "REASON_CONTAINER_PREEMPTED" => "it was preempted",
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
    fn unhealthy_task_was_killed_by_its_health_checks() {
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

    #[test]
    fn failed_health_check_is_quoted_once_before_and_after_the_kill() {
        const CAUSE: &str = "connection refused on port 80";
        let at = Time(1000);
        let unhealthy = |state, reason, message: &str| {
            Arc::new(Status {
                healthy: Some(false),
                ..Status::by_master(state, reason, message, at)
            })
        };
        for last_message in ["Terminated", &format!("Terminated; {CAUSE}")] {
            let mut ending = Ending::default();
            let reason = Reason::TASK_HEALTH_CHECK_STATUS_UPDATED;
            let failure = format!("Health check failed: {CAUSE}");
            ending.note(at, &unhealthy(TaskState::Running, reason, &failure));
            assert!(ending.words(at).ends_with(&format!("; it is unhealthy: {failure}")));
            ending.note(at, &unhealthy(TaskState::Killed, Reason::RECONCILIATION, last_message));
            let text = ending.words(at);
            assert!(text.contains("because its health checks failed: Terminated"), "{text}");
            assert_eq!(text.matches(CAUSE).count(), 1, "{text}");
        }
    }

    #[test]
    fn preempted_task_is_not_blamed_on_its_agent() {
        let reason = Reason(protocol::v1::task_status::Reason::ContainerPreempted as i32);
        for state in [TaskState::Gone, TaskState::Lost] {
            let mut ending = Ending::default();
            ending.note(Time(1), &Arc::new(Status::by_master(state, reason, "", Time(1))));
            let text = ending.words(Time(1));
            assert!(text.ends_with("because it was preempted"), "{text}");
        }
    }
}
