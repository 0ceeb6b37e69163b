//! Accepts an offer, and records the launched instances in the same entry.

use std::sync::Arc;

use platform_state::namespaces::prefix_of;
use statemachine::offer::{Accept, Offer, OfferReference, Operation};
use statemachine::{Reason, Status, TaskId, TaskState};

use super::Step;
use crate::event::Event;
use crate::host::Launch;
use crate::model::{Instance, InstanceTask, Path, Uuid, Version, VolumeRecord, Workload};
use crate::placement::Allocation;
use crate::services::{keeps_containers, network_owner, replicas};
use crate::volumes::group::resources_on;
use crate::volumes::users::mounted;
use crate::volumes::{free_index, newest};

/// An instance, or a job's task, that was matched with an offer.
pub(super) struct Placement {
    pub(super) workload: Workload,
    /// `None` for a job.
    pub(super) version: Option<Arc<Version>>,
    pub(super) allocation: Allocation,
    /// The stateful instance, if it returns to its reservation.
    pub(super) pinned: Option<Uuid>,
    pub(super) grounds: Vec<crate::model::Criterion>,
}

impl Step<'_> {
    /// Launches the placements on an offer, and returns their tasks. It omits those that a hook postpones.
    pub(super) fn accept(&mut self, offer: &Offer, placements: Vec<Placement>) -> Vec<TaskId> {
        let (mut operations, mut launched) = (Vec::new(), Vec::new());
        for Placement { workload, version, allocation, pinned, grounds } in placements {
            let is_gang = matches!(&workload, Workload::Job(name) if self.scheduler.agenda.formations.contains_key(name));
            if self.awaits_hooks() && !is_gang {
                continue;
            }
            match (workload, version) {
                (Workload::Service(service), Some(version)) => {
                    let (instance, error) = self.prepare(
                        offer,
                        (&service, &version),
                        (allocation, pinned),
                        &mut operations,
                    );
                    if self.awaits_hooks() {
                        continue;
                    }
                    launched.extend(instance.tasks.iter().map(|it| (it.id.clone(), error.clone())));
                    self.record(&Event::InstanceLaunched {
                        service,
                        instance: Arc::new(Instance { grounds, ..instance }),
                    });
                }
                (Workload::Job(name), _) => {
                    let Some((task, operation)) =
                        self.prepare_attempt(offer, &name, &allocation, grounds)
                    else {
                        continue;
                    };
                    launched.push((task, operation.map(|it| operations.push(it)).err()));
                }
                (Workload::Service(_), None) => {}
            }
        }
        if self.awaits_hooks() {
            if launched.is_empty() {
                return Vec::new();
            }
            self.scheduler.agenda.waiting.refresh_role(&offer.role);
        }
        if let Some(seed) = &mut self.scheduler.agenda.postponed.seed {
            *seed = self.host.random();
        }
        let text = self.host.view().cluster.offer_text(offer.id).into();
        let offers = vec![OfferReference { id: Some(offer.id), text }];
        let accept =
            Accept { framework: offer.framework, offers, operations, refuse_seconds: Some(0.0) };
        let (events, rejection) = match self.call(accept) {
            Ok((_, events)) => (events, None),
            Err(rejection) => (Vec::new(), Some(rejection.to_string())),
        };
        for (task, error) in &launched {
            if self.scheduler.state.task(self.host.view().cluster, task).is_none() {
                let cause = error.as_deref().or(rejection.as_deref()).unwrap_or_default();
                let status = self.rejection_of(task, &events, cause);
                self.end_task(task, &status);
            }
        }
        launched.into_iter().map(|(task, _)| task).collect()
    }

    fn rejection_of(
        &self,
        task: &TaskId,
        events: &[statemachine::Event],
        cause: &str,
    ) -> Arc<Status> {
        let recorded = events.iter().find_map(|event| match event {
            statemachine::Event::TaskRefused(it) if it.task == *task => Some(it.status.clone()),
            _ => None,
        });
        let status =
            || Status::by_master(TaskState::Error, Reason::TASK_INVALID, cause, self.now());
        recorded.unwrap_or_else(|| Arc::new(status()))
    }

    /// Appends an instance's operations, or returns why its definition cannot be launched.
    fn prepare(
        &mut self,
        offer: &Offer,
        (service, version): (&Path, &Version),
        (mut allocation, pinned): (Allocation, Option<Uuid>),
        operations: &mut Vec<Operation>,
    ) -> (Instance, Option<String>) {
        let postponed = self.scheduler.agenda.postponed.identities.remove(service);
        let (seed, drawn_at) = postponed.unwrap_or_else(|| (self.host.random(), self.now()));
        let view = self.host.view();
        let known = self.scheduler.state.services.get(service);
        let earlier = pinned.and_then(|id| known?.instances.get(&id));
        let id = pinned.unwrap_or_else(|| Uuid::new(seed, drawn_at));
        let incarnation = earlier.map_or(1, |it| it.incarnation.saturating_add(1));
        let (spec, name) = (&version.spec, format!("{}{id}", service.task_prefix()));
        let mut reservation = earlier.and_then(|it| it.reservation.clone());
        let (mut conversions, mut index) = (Vec::new(), earlier.and_then(|it| it.index));
        if spec.needs.is_stateful() && reservation.is_none() {
            index = known.and_then(|it| free_index(it));
            let principal = known.and_then(|it| it.owner.as_ref());
            let new = Instance { index, ..Instance::new(id, offer.agent, version.at, view.now) };
            let record = VolumeRecord::of_instance(service, principal, &spec.needs, &new);
            let (labels, reserved, volumes) = self.reserve(&record, &spec.needs, &mut allocation);
            conversions = vec![Operation::reserve(Ok(reserved)), Operation::create(Ok(volumes))];
            reservation = Some(labels);
        }
        allocation.attach_volumes();
        let task = |name| InstanceTask { id: TaskId::from(name), health: None, ended: None };
        let replica = known.and_then(|known| {
            let place = (offer.agent, earlier.map(AsRef::as_ref));
            replicas::assign(
                (&self.scheduler.state, view),
                (&**known, version),
                place,
                Uuid::new(!seed, view.now),
            )
        });
        let instance = Instance {
            incarnation,
            replica,
            tasks: spec
                .tasks
                .iter()
                .map(|it| task(format!("{name}.{}.{incarnation}", it.name)))
                .collect(),
            network_of: network_owner(&self.scheduler.state, view, service, spec)
                .and_then(|owner| Some(owner.tasks.first()?.id.clone())),
            ports: allocation.ports,
            is_gated: !conversions.is_empty() && keeps_containers(view, offer.agent),
            reservation,
            index,
            home: earlier.and_then(|it| it.home.clone()),
            ..Instance::new(id, offer.agent, version.at, view.now)
        };
        let state = &self.scheduler.state;
        let places = known.into_iter().flat_map(|it| mounted(state, it, &instance));
        let launch = Launch {
            framework: offer.framework,
            substitute_user: view.substitute_user(Some(offer.framework)),
            author: known.and_then(|it| it.author_of(version)),
            service,
            namespace_created: state.platform.namespaces.created_at(prefix_of(service.as_str())),
            version,
            instance: &instance,
            generations: &newest::required(state, places),
            group_volumes: &resources_on((state, view.cluster), &spec.template, offer.agent),
            tasks: &allocation.tasks,
            executor: allocation.executor.as_ref(),
        };
        let rendered = view.wire.launch(view.cluster, &launch);
        let error = rendered.map(|it| operations.extend(conversions.into_iter().chain([it]))).err();
        if view.wire.awaits_hooks() {
            self.scheduler.agenda.postponed.identities.insert(service.clone(), (seed, drawn_at));
        }
        (instance, error)
    }
}
