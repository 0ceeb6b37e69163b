//! Keeps the instances of a service attached to their volumes and tasks, and their reservations at the right size.

use bytes::Bytes;
use statemachine::operation::{Operate, Request};
use statemachine::task::Kill;
use statemachine::{AgentId, TaskId, TaskKey};

use super::Step;
use crate::event::Event;
use crate::model::{Instance, Path, Scale, Service, StopCause, Version, Workload};
use crate::services::{
    awaits_first_start, is_discarded, is_given_up, is_unfenced, launched_version, return_order,
};
use crate::volumes::restore::may_have_changed;
use crate::volumes::{
    Resize, adoptions, excess, former_tasks, instance_of_task, is_lost, locate, retention, strays,
};

impl Step<'_> {
    /// Prepares a service for its plan. Returns whether it changed, and must be planned later instead.
    pub(super) fn attach_data(&mut self, id: &Path) -> bool {
        let Some(service) = self.scheduler.state.services.get(id).cloned() else { return false };
        if self.adopt_instances(&service) || self.await_restores(&service) {
            return true;
        }
        if let Some(target) = &launched_version(&service).filter(|_| !service.is_removed) {
            if target.spec.needs.is_stateful() {
                self.resize_reservations(&service, target);
            }
            if self.scheduler.agenda.survey.has_adoptions {
                self.kill_writers(&service, target);
            }
        }
        false
    }

    fn adopt_instances(&mut self, service: &Service) -> bool {
        let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
        let target = service
            .target()
            .filter(|_| !service.is_removed && !awaits_first_start(state, cluster, service));
        let has_strays = self.scheduler.agenda.survey.has_adoptions;
        let events = adoptions(state, cluster, service, target, has_strays);
        for event in &events {
            match event {
                Event::InstanceStopped { instance, .. } => {
                    let tasks =
                        service.instances.get(instance).into_iter().flat_map(|it| &it.tasks);
                    tasks.for_each(|it| self.kill(&it.id));
                }
                Event::InstanceAdopted { instance, .. } => {
                    self.scheduler
                        .agenda
                        .tasks
                        .extend(instance.tasks.iter().map(|it| it.id.clone()));
                }
                _ => {}
            }
            self.record(event);
            if self.host.is_full() {
                break;
            }
        }
        !events.is_empty()
    }

    /// Kills the tasks that could not be adopted, and use the volumes of an instance that must start.
    fn kill_writers(&mut self, service: &Service, target: &Version) {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let mut tasks = Vec::new();
        if target.spec.is_exclusive && !target.spec.needs.is_stateful() {
            tasks.extend(strays(state, view.cluster, &service.id));
            tasks.extend(former_tasks(state, view, &service.id));
        }
        for instance in return_order(view, service) {
            let holding = locate(view.cluster, instance).into_iter();
            tasks.extend(holding.flat_map(|it| it.tasks(view.cluster)).filter(|task| {
                instance_of_task(&task.key.task).is_some_and(|it| it.1 == instance.id)
            }));
        }
        let keys = tasks.into_iter().filter(|it| it.kill.is_none()).map(|it| it.key.clone());
        for key in keys.collect::<Vec<_>>() {
            self.kill_any(key);
        }
    }

    pub(super) fn kill_any(&mut self, TaskKey { framework, task }: TaskKey) {
        self.send(Kill { framework, task, agent: None, policy: Bytes::new() });
    }

    /// Extends the reservations of the instances that are about to start, and trims those of the updated ones.
    fn resize_reservations(&mut self, service: &Service, target: &Version) {
        let Scale::Count(desired) = target.scale else { return };
        let running = service.instances.values().filter(|it| !it.is_stopped());
        let running: Vec<&Instance> = running.map(AsRef::as_ref).collect();
        let starting = (desired as usize).saturating_sub(running.len());
        let stopped = return_order(self.host.view(), service).into_iter().enumerate();
        let starting =
            stopped.filter(|(at, it)| *at < starting || !it.is_stopped_for(StopCause::Surplus));
        for (_, instance) in starting {
            self.extend_reservation(service, target, instance);
        }
        for instance in running.into_iter().filter(|it| it.stopping.is_none()) {
            match (service.is_outdated(instance, target), service.active_rollout()) {
                (true, Some(_)) => self.extend_reservation(service, target, instance),
                (_, None) if service.rollout.is_none() && !instance.is_adopted => {
                    self.trim_reservation(service, instance);
                }
                _ => {}
            }
        }
    }

    fn extend_reservation(&mut self, service: &Service, target: &Version, instance: &Instance) {
        let cluster = self.host.view().cluster;
        let Some(holding) = locate(cluster, instance) else { return };
        if !holding.agent.connection.is_connected() || is_lost(cluster, service, instance) {
            return;
        }
        let (agent, is_used) = (holding.agent.id, holding.is_used());
        let resize = Resize::of(cluster, holding, (&service.id, instance), &target.spec.needs);
        let Ok(Resize { reserve, create, grow }) = resize else { return };
        let requests = (!reserve.is_empty()).then_some(Request::Reserve(Ok(reserve))).into_iter();
        let requests = requests.chain((!create.is_empty()).then_some(Request::Create(Ok(create))));
        let grown = grow.into_iter().filter(|_| !is_used).map(|it| Request::Grow(Ok(it)));
        for request in requests.chain(grown) {
            if self.host.is_full() {
                self.scheduler.agenda.workloads.insert(Workload::Service(service.id.clone()));
                return;
            }
            if !self.operate(agent, request) {
                return;
            }
        }
    }

    fn trim_reservation(&mut self, service: &Service, instance: &Instance) {
        let holding = locate(self.host.view().cluster, instance);
        let Some(holding) = holding.filter(|it| it.agent.connection.is_connected()) else { return };
        let unused = excess(holding, instance, &service.version_of(instance).spec.needs);
        let agent = holding.agent.id;
        if !unused.is_empty() && !self.host.is_full() {
            self.operate(agent, Request::Unreserve(Ok(unused)));
        }
    }

    /// Converts resources without an offer. The master enforces the role's quota.
    pub(super) fn operate(&mut self, agent: AgentId, request: Request) -> bool {
        self.call(Operate { agent: Some(agent), request }).is_ok()
    }

    /// Forgets an instance. Its volumes are destroyed, unless its service was removed without them.
    pub(super) fn expunge(&mut self, service: &Service, instance: &Instance) {
        let is_kept = service.is_removed
            && service.keeps_volumes
            && instance.reservation.is_some()
            && !instance.is_stopped_for(StopCause::Wiped)
            && !is_given_up(self.host.view(), instance);
        if is_kept {
            for event in &retention(service, instance) {
                self.record(event);
            }
        } else {
            self.record(&Event::InstanceRemoved {
                service: service.id.clone(),
                instance: instance.id,
            });
        }
    }

    /// Returns whether a task that the cluster no longer knows may still write to an exclusive volume.
    pub(super) fn may_still_write(&self, task: &TaskId) -> bool {
        let view = self.host.view();
        let owner = self.scheduler.state.instance_of(task);
        owner.is_some_and(|(service, it)| is_unfenced(view, service, it))
    }

    /// Returns whether a task without an instance keeps running: it has volumes of its own, and its service has not
    /// changed since the restore that lost its instance.
    pub(super) fn spares(&self, task: &TaskId) -> bool {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let retained = instance_of_task(task).and_then(|it| state.retained.get(&it.1));
        let Some((retained, service)) =
            retained.and_then(|it| Some((it, state.service(&it.service)?)))
        else {
            return false;
        };
        let mut others = service.instances.values().filter(|it| !is_discarded(view, service, it));
        may_have_changed(state, service.current.at) && others.all(|it| it.index != retained.index)
    }
}
