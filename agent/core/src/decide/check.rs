//! Turns check results into status updates and kills.

use std::time::Instant;

use agent_model::check::{CheckDetails, CheckKind, CheckResult, seconds};
use agent_model::keys::{ExecutorKey, TaskKey};
use futures::channel::oneshot;
use protocol::v1;
use protocol::v1::check_info::Type;
use protocol::v1::check_status_info::{Command, Http, Tcp};
use protocol::v1::task_status::Reason;

use super::planned_check::PlannedChecks;
use super::status::StatusReport;
use super::{Effect, Transition};
use crate::state::Task;

/// The start of the message of an unhealthy status update.
pub(super) const FAILED: &str = "Health check failed: ";

/// The check results of a task so far.
#[derive(Debug, Default)]
pub struct CheckState {
    /// Unset before the first result that counts.
    pub(super) healthy: Option<bool>,
    pub(super) check_status: Option<v1::CheckStatusInfo>,
    pub(super) started_at: Option<Instant>,
    /// Set if the task has checks.
    pub(super) planned: Option<Box<PlannedChecks>>,
}

impl CheckState {
    /// Restores the state from the task's status updates, which may predate an agent restart. `clock` is `now` in
    /// seconds since the epoch.
    fn from_statuses(task: &Task, now: Instant, clock: f64) -> Self {
        let newest = task.statuses.last();
        let running = task.statuses.iter().find(|it| it.state() == v1::TaskState::TaskRunning);
        let age = running.map(|running| seconds(clock - running.timestamp()));
        let healthy = newest.and_then(|status| status.healthy);
        Self {
            healthy,
            check_status: newest.and_then(|status| status.check_status),
            started_at: now.checked_sub(age.unwrap_or_default()),
            planned: PlannedChecks::of(task).map(Box::new),
        }
    }
}

/// The task being checked.
#[derive(Debug, Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) key: &'a ExecutorKey,
    pub(super) task: &'a TaskKey,
    pub(super) container_id: &'a str,
}

impl Transition<'_> {
    /// Starts the checks of a task whose executor the agent emulates.
    pub(super) fn begin_checks(&mut self, key: &ExecutorKey, task: &TaskKey, container_id: &str) {
        let Some(known) = self.state.tasks.get(task) else { return };
        let Some(info) = &known.info else { return };
        let mut checked = CheckState::from_statuses(known, self.now, self.clock);
        let Some(planned) = &checked.planned else { return };
        let checks = planned.remaining(self.task_ip(container_id));
        let general =
            info.check.as_ref().map(|check| status_of(check.r#type(), CheckResult::Nothing));
        checked.check_status = checked.check_status.or(general);
        let exceeded_failures = exceeded_failures(known);
        self.live.containers.entry(container_id.to_owned()).or_default().checked = checked;
        if exceeded_failures {
            // The agent may have restarted before it could kill the task.
            return self.kill_emulated(task, key, None);
        }
        if let Some(container) = self.container(key, container_id) {
            self.effect(Effect::Check(key.clone(), Box::new(container), checks));
        }
    }

    /// Applies a check result, and replies whether checking continues.
    pub(super) fn checked(
        &mut self,
        key: &ExecutorKey,
        container_id: &str,
        (kind, result, details): (CheckKind, CheckResult, CheckDetails),
        reply: oneshot::Sender<bool>,
    ) {
        let task = self.state.task_in(key, container_id);
        let known = task.as_ref().and_then(|task| self.state.tasks.get(task));
        let mut continues = known
            .is_some_and(|it| it.state() == v1::TaskState::TaskRunning && !exceeded_failures(it));
        if let Some(task) = task.filter(|_| continues) {
            let subject = Subject { key, task: &task, container_id };
            match kind {
                CheckKind::General => self.apply_general_result(subject, result),
                CheckKind::Health(index) => {
                    self.apply_health_result(subject, index, result, details);
                }
                CheckKind::Port(index) if result.is_healthy() => {
                    self.apply_open_port(subject, index);
                    continues = false;
                }
                CheckKind::Port(_) => {}
                CheckKind::Readiness(index) => {
                    continues = !self.apply_readiness_result(subject, index, result, details);
                }
            }
        }
        self.effect(Effect::ConfirmCheck(reply, continues));
    }

    /// Applies a general check result, which is reported only when it changes.
    fn apply_general_result(&mut self, subject: Subject<'_>, result: CheckResult) {
        let Subject { key, task, container_id } = subject;
        let info = self.state.tasks.get(task).and_then(|task| task.info.as_ref());
        let Some(check) = info.and_then(|info| info.check.as_ref()) else { return };
        let status = Some(status_of(check.r#type(), result));
        let live = self.live.containers.entry(container_id.to_owned()).or_default();
        if live.checked.check_status != status {
            live.checked.check_status = status;
            self.report_check(key, task, Reason::TaskCheckStatusUpdated, None);
        }
    }

    pub(super) fn report_check(
        &mut self,
        key: &ExecutorKey,
        task: &TaskKey,
        reason: Reason,
        message: Option<String>,
    ) {
        let update = StatusReport::of_command(v1::TaskState::TaskRunning);
        self.report(
            task,
            Some(&key.executor_id),
            StatusReport { reason: Some(reason), message, ..update },
        );
    }
}

/// Returns whether the task has failed enough consecutive health checks to be killed.
pub(super) fn exceeded_failures(task: &Task) -> bool {
    let health = task.info.as_ref().and_then(|info| info.health_check.as_ref());
    health.is_some_and(|health| task.failures >= health.consecutive_failures().max(1))
}

/// Explains the kill of a task that has failed its health check too often.
pub(super) fn kill_cause(task: &Task) -> Option<String> {
    let last = task.statuses.iter().rfind(|it| it.reason() == Reason::TaskHealthCheckStatusUpdated);
    let last = last.filter(|_| exceeded_failures(task))?;
    let count = match task.failures {
        1 => "a failed health check".to_owned(),
        count => format!("{count} consecutive failed health checks"),
    };
    let cause = last.message().strip_prefix(FAILED).map(|cause| format!(": {cause}"));
    Some(format!("Killed after {count}{}", cause.unwrap_or_default()))
}

/// Converts a result to its wire format. A missing result is an empty status.
pub(super) fn status_of(kind: Type, result: CheckResult) -> v1::CheckStatusInfo {
    let mut status = v1::CheckStatusInfo { r#type: Some(kind.into()), ..Default::default() };
    match (kind, result) {
        (Type::Command, CheckResult::Exit(code)) => {
            status.command = Some(Command { exit_code: Some(code) });
        }
        (Type::Command, _) => status.command = Some(Command::default()),
        (Type::Http, CheckResult::Status(code)) => {
            status.http = Some(Http { status_code: Some(u32::from(code)) });
        }
        (Type::Http, _) => status.http = Some(Http::default()),
        (Type::Tcp, CheckResult::Connected(succeeded)) => {
            status.tcp = Some(Tcp { succeeded: Some(succeeded) });
        }
        (Type::Tcp, _) => status.tcp = Some(Tcp::default()),
        (Type::Unknown, _) => {}
    }
    status
}
