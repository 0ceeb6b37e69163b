//! Records when instances become ready, and fails the deployments whose instances crash or never answer.

use statemachine::{Status, TaskId, Time};

use super::Step;
use crate::event::Event;
use crate::model::{Instance, Path, Rollout, Service, Workload};
use crate::services::monitor::{self, START_LIMIT_MS, server_errors, withholds_traffic};
use crate::services::{
    Condition, PortWait, condition, describe_closed, is_heir, is_in_contact, passes_checks,
    port_wait,
};

/// The number of reported failures in a row from which an instance that has been ready no longer answers.
const RELAPSE_FAILURES: u32 = 3;

impl Step<'_> {
    /// Records that the instance of a task is ready, or else has its service examined.
    pub(super) fn check_readiness(&mut self, task: &TaskId) {
        self.record_ports(task);
        if self.record_ready(task).is_none()
            && let Some((service, _)) = self.scheduler.state.instance_of(task)
        {
            self.scheduler.agenda.workloads.insert(Workload::Service(service.id.clone()));
        }
    }

    fn record_ports(&mut self, task: &TaskId) -> Option<()> {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let (service, instance) = state.instance_of(task)?;
        let spec = &service.version_of(instance).spec;
        let probed = Some(spec.template.probed_ports()).filter(|probed| !probed.is_empty())?;
        let mut ports = view.wire.probed_ports(state.task(view.cluster, task)?);
        ports.retain(|port, _| probed.iter().any(|entrance| entrance.port == *port));
        let is_new = |(port, is_open): (&String, &bool)| {
            *is_open
                == instance.closed_ports.as_ref().is_some_and(|closed| closed.ports.contains(port))
                || *is_open && !instance.is_adopted && service.opens(spec, port).is_none()
        };
        if ports.iter().any(is_new) {
            let event =
                Event::PortsProbed { service: service.id.clone(), instance: instance.id, ports };
            self.record(&event);
        }
        Some(())
    }

    /// Returns `None` unless the instance of a task has become ready now.
    fn record_ready(&mut self, task: &TaskId) -> Option<()> {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let (service, instance) = state.instance_of(task)?;
        let waives_ports = match port_wait(state, view, service, instance) {
            None => false,
            Some(PortWait::Until(at))
                if at <= view.now && is_in_contact(view.cluster, instance) =>
            {
                true
            }
            Some(_) => return None,
        };
        let is_ready = instance.ready_at.is_none()
            && instance.stopping.is_none()
            && condition(state, view.cluster, instance) == Condition::Running
            && !self.awaits_digest(service, instance)
            && !withholds_traffic(state, view, service, instance)
            && passes_checks(state, view, &service.version_of(instance).spec, instance);
        let (service, instance) = (service.id.clone(), instance.id);
        (is_ready && self.admit_images(task)).then(|| {
            if waives_ports {
                self.record(&Event::PortsWaived { service: service.clone(), instance });
            }
            self.record(&Event::InstanceReady { service, instance });
        })
    }

    /// Makes the instances ready that have responded, or have waited long enough for their ports. Returns when the next one has.
    pub(super) fn review_ports(&mut self, id: &Path) -> Option<Time> {
        let service = self.scheduler.state.service(id)?.clone();
        let waiting = || {
            let starting = service.instances.values().filter(|own| own.ready_at.is_none());
            starting.filter(|own| own.closed_ports.is_some() || service.trial.is_some())
        };
        for task in waiting().filter_map(|instance| instance.tasks.first()) {
            self.record_ready(&task.id);
        }
        let (state, view) = (&self.scheduler.state, self.host.view());
        let ends =
            waiting().filter_map(|instance| match port_wait(state, view, &service, instance)? {
                PortWait::Until(at) if at > view.now => Some(at),
                _ => None,
            });
        ends.min()
    }

    /// Fails the deployment of an instance whose unexpected end was just recorded, if it is monitored.
    pub(super) fn judge_crash(
        &mut self,
        id: &Path,
        instance: &Instance,
        end: &Status,
    ) -> Option<()> {
        let service = self.scheduler.state.service(id)?.clone();
        if monitor::is_fatal(&self.scheduler.state, self.host.view(), (&service, instance), end) {
            let cause =
                format!("a new instance failed: {}", service.last_failure.as_ref()?.message);
            self.fail_deployment(&service, service.rollout?.deployment, &cause);
        }
        Some(())
    }

    /// Fails a rollout without a deadline if a new instance has not answered for too long. Returns when that is due.
    pub(super) fn limit_start(&mut self, service: &Service, rollout: &Rollout) -> Option<Time> {
        let (state, view, target) = (&self.scheduler.state, self.host.view(), service.target()?);
        if target.runs_nothing() {
            return None;
        }
        let is_monitored = (service.updated_by(target).is_some() || is_heir(state, service))
            && monitor::window_ms(&target.spec).is_some();
        let obstacle = |instance: &Instance| {
            if let Some(PortWait::Required(port, since)) = port_wait(state, view, service, instance)
            {
                let remedy = if target.spec.template.is_routed(port) {
                    ""
                } else {
                    " (if it is unused, do not publish or expose it)"
                };
                return Some((since, describe_closed(&target.spec, port) + remedy));
            }
            if let Some(errors) = server_errors(state, view, service, instance) {
                return Some(errors);
            }
            let limit = if instance.ready_at.is_some() { RELAPSE_FAILURES } else { 1 };
            let failing = instance
                .tasks
                .iter()
                .find(|task| is_monitored && task.health_failures() >= limit)?;
            Some((
                instance.launched_at,
                failing.health.as_ref()?.cause.as_deref().unwrap_or("it is unhealthy").to_owned(),
            ))
        };
        let new = service
            .instances
            .values()
            .filter(|own| !service.is_outdated(own, target) && is_in_contact(view.cluster, own));
        let (since, detail) = new.filter_map(|instance| obstacle(instance)).min()?;
        let deadline = view.timeout(since.max(rollout.progress_at), START_LIMIT_MS);
        if deadline > view.now {
            return Some(deadline);
        }
        let seconds = START_LIMIT_MS / 1000;
        let setting =
            if target.spec.is_compose() { "x-mesolith.deadline" } else { "update.deadline" };
        let cause = format!(
            "a new instance is not ready after {seconds} s, which `{setting}` can extend: {detail}"
        );
        self.fail_deployment(service, rollout.deployment, &cause);
        None
    }
}
