//! Applies the results of the checks in a task's plan, and keeps the report that its status updates carry.

use std::net::Ipv4Addr;
use std::time::Duration;

use agent_model::check::{Check, CheckDetails, CheckKind, CheckResult, TaskIp};
use agent_model::error_text::shorten;
use protocol::v1::check_info::Type;
use protocol::v1::task_status::Reason;
use task_checks::{HealthResult, Plan, PortCheck, ReadinessResult, Report, Response};
use task_launch::TaskReport;

use super::Transition;
use super::check::{FAILED, Subject, exceeded_failures, status_of};
use crate::state::Task;

/// Marathon preserves a failed request as a response with this status.
const GATEWAY_TIMEOUT: u16 = 504;
/// The maximum number of a task's updates about failures in grace periods. A probe's output can differ each time.
const EARLY_FAILURES_MAX: usize = 20;

/// A task's plan, with one result for each of its checks.
#[derive(Debug)]
pub(super) struct PlannedChecks {
    plan: Plan,
    report: Report,
    /// Whether the plan was converted from Mesos's checks.
    is_converted: bool,
    early_failures: EarlyFailures,
}

/// The failures that were reported during grace periods, each with the index of its check.
#[derive(Debug, Default)]
struct EarlyFailures(Vec<(usize, String)>);

impl EarlyFailures {
    /// Returns whether a failure is to be reported, because it differs from the check's previous one, or because
    /// another update has replaced that.
    fn insert(&mut self, index: usize, cause: String, is_shown: bool) -> bool {
        let previous = self.0.iter().rfind(|it| it.0 == index).filter(|_| is_shown);
        let is_new = self.0.len() < EARLY_FAILURES_MAX && previous.is_none_or(|it| it.1 != cause);
        self.0.extend(is_new.then_some((index, cause)));
        is_new
    }
}

impl PlannedChecks {
    /// Reads a task's plan, and its results from before an agent restart.
    pub(super) fn of(task: &Task) -> Option<Self> {
        let own = task.message(None).checks;
        let is_converted = own.is_none();
        // A task with an invalid check was rejected at launch.
        let plan = own.or_else(|| Plan::of_mesos(task.info.as_ref()?).ok())?;
        let report = if is_converted {
            task.statuses.last().and_then(|status| status.healthy).map(|passes| {
                let (failures, first_success_ms) = ((!passes).into(), passes.then_some(0));
                let result = HealthResult { failures, first_success_ms, ..HealthResult::default() };
                Report { health: vec![result], ..Report::default() }
            })
        } else {
            task.statuses.iter().rev().find_map(|status| TaskReport::of(status).checks)
        };
        let report = report.unwrap_or_default().sized_for(&plan);
        (plan != Plan::default()).then_some(Self {
            plan,
            report,
            is_converted,
            early_failures: EarlyFailures::default(),
        })
    }

    /// Returns the report for a status update. Mesos's own fields hold the results of its checks.
    pub(super) fn to_report(&self) -> Option<Report> {
        (!self.is_converted).then(|| self.report.clone())
    }

    /// Returns the probed port with this name.
    pub(super) fn port(&self, name: &str) -> Option<&PortCheck> {
        self.plan.ports.iter().find(|port| port.name == name)
    }

    /// Returns the checks to run: all but the readiness checks and ports that have passed.
    pub(super) fn remaining(&self, ip: TaskIp) -> Vec<Check> {
        let mut checks = Check::all_of(&self.plan, ip);
        checks.retain(|check| match check.kind {
            CheckKind::Readiness(index) => {
                !self.report.readiness[index].as_ref().is_some_and(|it| it.is_ready)
            }
            CheckKind::Port(index) => {
                self.report.ports.get(&self.plan.ports[index].name) != Some(&true)
            }
            _ => true,
        });
        // The health checks come first.
        for (check, result) in checks.iter_mut().zip(&self.report.health) {
            check.start_period.take_if(|_| result.is_passing().is_some());
        }
        checks
    }
}

impl Transition<'_> {
    /// Returns the first address of a container, or the agent's if it has none.
    pub(super) fn task_ip(&self, container_id: &str) -> TaskIp {
        let networks =
            self.live.containers.get(container_id).into_iter().flat_map(|it| &it.networks);
        let mut addresses = networks.flat_map(|network| &network.ip_addresses);
        let of_agent = || self.settings.ip.parse().unwrap_or(Ipv4Addr::LOCALHOST.into());
        let own = addresses.find_map(|it| it.ip_address().parse().ok());
        own.map_or_else(|| TaskIp::Agent(of_agent()), TaskIp::Container)
    }

    /// Applies the result of one health check. Each failure that counts is reported, and any other result only if it
    /// is a change.
    pub(super) fn apply_health_result(
        &mut self,
        Subject { key, task, container_id }: Subject<'_>,
        index: usize,
        result: CheckResult,
        details: CheckDetails,
    ) {
        let (now, clock_ms) = (self.now, (self.clock * 1000.0) as u64);
        let Some(live) = self.live.containers.get_mut(container_id) else { return };
        let checked = &mut live.checked;
        let Some(PlannedChecks { plan, report, is_converted, early_failures }) =
            checked.planned.as_deref_mut()
        else {
            return;
        };
        let Some((check, own)) = plan.health.get(index).zip(report.health.get_mut(index)) else {
            return;
        };
        let (was_passing, passes) = (own.is_passing(), result.is_healthy());
        let age = checked.started_at.map(|started_at| now.saturating_duration_since(started_at));
        let is_in_grace_period = was_passing.is_none()
            && age.is_some_and(|age| age < Duration::from_millis(check.grace_period_ms));
        let is_ignored =
            check.ignores_informational && matches!(result, CheckResult::Status(100..200));
        if is_ignored {
            return;
        }
        let message = (!passes).then(|| format!("{FAILED}{}", details.description));
        if !passes && is_in_grace_period {
            // Mesos sends nothing during the grace period. The built-in scheduler's single check has no plan, and is
            // recognized by its limit.
            let Some(known) = self.state.tasks.get(task) else { return };
            let limit =
                known.info.as_ref().and_then(|it| it.health_check.as_ref()?.consecutive_failures);
            let is_shown = known.statuses.last().is_some_and(|last| {
                matches!(
                    last.reason(),
                    Reason::TaskCheckStatusUpdated | Reason::TaskHealthCheckStatusUpdated
                ) && last.message.is_some()
            });
            if (!*is_converted || limit == Some(u32::MAX))
                && early_failures.insert(index, details.description, is_shown)
            {
                self.report_check(key, task, Reason::TaskCheckStatusUpdated, message);
            }
            return;
        }
        if passes {
            own.first_success_ms.get_or_insert(clock_ms);
            (own.failures, own.last_success_ms) = (0, Some(clock_ms));
            if was_passing == Some(true) {
                return;
            }
        } else {
            own.failures = own.failures.saturating_add(1);
            (own.last_failure_ms, own.cause) = (Some(clock_ms), Some(shorten(details.description)));
        }
        checked.healthy = report.is_healthy();
        // Schedulers count each unhealthy update with the first reason as a failure.
        let reason = if checked.healthy == Some(passes) {
            Reason::TaskHealthCheckStatusUpdated
        } else {
            Reason::TaskCheckStatusUpdated
        };
        self.report_check(key, task, reason, message);
        if self.state.tasks.get(task).is_some_and(exceeded_failures) {
            self.kill_emulated(task, key, None);
        }
    }

    /// Reports that a port has accepted its first connection.
    pub(super) fn apply_open_port(
        &mut self,
        Subject { key, task, container_id }: Subject<'_>,
        index: usize,
    ) -> Option<()> {
        let planned = self.live.containers.get_mut(container_id)?.checked.planned.as_deref_mut()?;
        if planned.report.ports.insert(planned.plan.ports.get(index)?.name.clone(), true)
            != Some(true)
        {
            self.report_check(key, task, Reason::TaskCheckStatusUpdated, None);
        }
        Some(())
    }

    /// Applies the result of one readiness check, which is reported if it is a change. Returns whether it passed.
    pub(super) fn apply_readiness_result(
        &mut self,
        Subject { key, task, container_id }: Subject<'_>,
        index: usize,
        result: CheckResult,
        details: CheckDetails,
    ) -> bool {
        let Some(live) = self.live.containers.get_mut(container_id) else { return false };
        let checked = &mut live.checked;
        let Some(PlannedChecks { plan, report, .. }) = checked.planned.as_deref_mut() else {
            return false;
        };
        let Some((check, own)) = plan.readiness.get(index).zip(report.readiness.get_mut(index))
        else {
            return false;
        };
        let is_ready =
            matches!(result, CheckResult::Status(code) if check.ready_statuses.contains(&code));
        let response = check.preserves_response.then(|| {
            details.response.unwrap_or_else(|| Response {
                status: GATEWAY_TIMEOUT,
                content_type: "text/plain".to_owned(),
                body: details.description,
            })
        });
        let latest = Some(ReadinessResult { is_ready, response });
        if *own != latest {
            *own = latest;
            // Mesos's `check_status` shows the first readiness check.
            if index == 0 && checked.check_status.is_some_and(|it| it.r#type() == Type::Http) {
                checked.check_status = Some(status_of(Type::Http, result));
            }
            self.report_check(key, task, Reason::TaskCheckStatusUpdated, None);
        }
        is_ready
    }
}
