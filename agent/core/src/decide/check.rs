//! Turns check results into status updates and kills.

use std::time::Instant;

use agent_model::check::{Check, CheckKind, CheckResult, seconds};
use agent_model::keys::{ExecutorKey, TaskKey};
use futures::channel::oneshot;
use protocol::v1;
use protocol::v1::check_info::Type;
use protocol::v1::check_status_info::{Command, Http, Tcp};
use protocol::v1::task_status::Reason;

use super::status::StatusReport;
use super::{Effect, Transition};
use crate::state::Task;

/// What checks have found of a task so far.
#[derive(Debug, Default)]
pub struct CheckState {
    /// Unset before the first result that counts.
    pub(super) healthy: Option<bool>,
    pub(super) check_status: Option<v1::CheckStatusInfo>,
    began: Option<Instant>,
}

impl CheckState {
    /// As far as a task's updates say it, which an earlier run of the agent may have made. `clock` is `now` in seconds since the
    /// epoch.
    fn told_of(task: &Task, now: Instant, clock: f64) -> Self {
        let newest = task.statuses.last();
        let running = task.statuses.iter().find(|it| it.state() == v1::TaskState::TaskRunning);
        let age = running.map(|running| seconds(clock - running.timestamp()));
        let healthy = newest.and_then(|status| status.healthy);
        Self {
            healthy,
            check_status: newest.and_then(|status| status.check_status),
            began: now.checked_sub(age.unwrap_or_default()),
        }
    }
}

/// What is checked.
#[derive(Debug, Clone, Copy)]
struct Subject<'a> {
    key: &'a ExecutorKey,
    task: &'a TaskKey,
    container_id: &'a str,
}

impl Transition<'_> {
    /// Begins the checks of a task that the agent runs itself, if it asks for any.
    pub(super) fn begin_checks(&mut self, key: &ExecutorKey, task: &TaskKey, container_id: &str) {
        let Some(known) = self.state.tasks.get(task) else { return };
        let Some(info) = &known.info else { return };
        // One that this agent cannot make was refused at the launch.
        let checks = Check::all_of(info).unwrap_or_default();
        let general =
            info.check.as_ref().map(|check| status_of(check.r#type(), CheckResult::Nothing));
        if checks.is_empty() {
            return;
        }
        let mut checked = CheckState::told_of(known, self.now, self.clock);
        checked.check_status = checked.check_status.or(general);
        let is_lost = is_lost(known);
        self.live.containers.entry(container_id.to_owned()).or_default().checked = checked;
        if is_lost {
            // The agent before this one may not have got to it.
            return self.kill_own(task, key, None);
        }
        if let Some(container) = self.container(key, container_id) {
            self.effect(Effect::Check(key.clone(), Box::new(container), checks));
        }
    }

    /// Takes one result, and answers whether there is need for more.
    pub(super) fn checked(
        &mut self,
        key: &ExecutorKey,
        container_id: &str,
        (kind, found): (CheckKind, CheckResult),
        reply: oneshot::Sender<bool>,
    ) {
        let task = self.state.task_in(key, container_id);
        let known = task.as_ref().and_then(|task| self.state.tasks.get(task));
        let goes_on =
            known.is_some_and(|it| it.state() == v1::TaskState::TaskRunning && !is_lost(it));
        if let Some(task) = task.filter(|_| goes_on) {
            let subject = Subject { key, task: &task, container_id };
            match kind {
                CheckKind::Health => self.health_found(subject, found.is_healthy()),
                CheckKind::General => self.general_found(subject, found),
            }
        }
        self.effect(Effect::ConfirmCheck(reply, goes_on));
    }

    /// Failures before the first success do not count during the grace period (semantics 265).
    fn health_found(&mut self, subject: Subject<'_>, is_healthy: bool) {
        let Subject { key, task, container_id } = subject;
        let info = self.state.tasks.get(task).and_then(|task| task.info.as_ref());
        let Some(info) = info.cloned() else { return };
        let Some(health) = &info.health_check else { return };
        let now = self.now;
        let live = self.live.containers.entry(container_id.to_owned()).or_default();
        let checked = &mut live.checked;
        let age = checked.began.map(|began| now.saturating_duration_since(began));
        let is_young = age.is_some_and(|age| age < seconds(health.grace_period_seconds()));
        if !is_healthy && is_young && checked.healthy.is_none() {
            return;
        }
        let has_changed = checked.healthy != Some(is_healthy);
        checked.healthy = Some(is_healthy);
        if has_changed || !is_healthy {
            self.report_check(key, task, Reason::TaskHealthCheckStatusUpdated);
        }
        if self.state.tasks.get(task).is_some_and(is_lost) {
            self.kill_own(task, key, None);
        }
    }

    /// Told once per change (semantics 266).
    fn general_found(&mut self, subject: Subject<'_>, found: CheckResult) {
        let Subject { key, task, container_id } = subject;
        let info = self.state.tasks.get(task).and_then(|task| task.info.as_ref());
        let Some(check) = info.and_then(|info| info.check.as_ref()) else { return };
        let status = Some(status_of(check.r#type(), found));
        let live = self.live.containers.entry(container_id.to_owned()).or_default();
        if live.checked.check_status != status {
            live.checked.check_status = status;
            self.report_check(key, task, Reason::TaskCheckStatusUpdated);
        }
    }

    fn report_check(&mut self, key: &ExecutorKey, task: &TaskKey, reason: Reason) {
        let news = StatusReport::of_command(v1::TaskState::TaskRunning);
        self.report(task, Some(&key.executor_id), StatusReport { reason: Some(reason), ..news });
    }
}

/// Whether its health check has failed often enough for it to be killed: nothing more is to be found out.
fn is_lost(task: &Task) -> bool {
    let health = task.info.as_ref().and_then(|info| info.health_check.as_ref());
    health.is_some_and(|health| task.failures >= health.consecutive_failures().max(1))
}

/// A result on the wire; nothing found is an empty one.
fn status_of(kind: Type, found: CheckResult) -> v1::CheckStatusInfo {
    let mut status = v1::CheckStatusInfo { r#type: Some(kind.into()), ..Default::default() };
    match (kind, found) {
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
