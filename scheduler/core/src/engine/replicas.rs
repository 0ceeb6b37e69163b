//! Records what agents report about replicas, turns their data into group volumes, and sends the orders about them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use statemachine::cluster::FeatureLevel;
use statemachine::resources::Scalar;
use statemachine::{AgentId, Status, TaskId, Time};
use task_preparation::replica::{Order, ReplicaStatus};

use super::Step;
use crate::event::Event;
use crate::model::{Instance, Path, Replica, Scale, Service, Uuid, VolumeOwner, VolumeRecord};
use crate::services::container_data::needs_rescue;
use crate::services::{
    Treatment, is_rolling_back, keeps_containers, launched_version, replicas, volume_owner,
};
use crate::template::VolumeKind;
use crate::volumes::group::records;
use crate::volumes::replica_launch;

/// The interval at which an order or the creation of a volume is repeated.
const RETRY_MS: u64 = 2000;
/// The interval for an adoption that no deployment waits for. An agent may be unable to execute it.
const IDLE_RETRY_MS: u64 = 30_000;
/// The disk space that the volume of a replica reserves: 1 MB. Its data already exists, so it must fit.
pub(super) const VOLUME_SIZE: Scalar = Scalar(1000);

impl Step<'_> {
    /// Records what an update reports about the replica of its task.
    pub(super) fn record_replica(&mut self, task: &TaskId, status: &Status) -> Option<()> {
        let (service, instance) =
            self.scheduler.state.instance_of(task).filter(|(it, _)| it.needs_replicas())?;
        let ReplicaStatus { id, number, container, has_data, has_volumes, contents, is_temporary } =
            self.host.view().wire.replica_status(status)?;
        let (id, version) = (Uuid::parse(&id)?, service.version_of(instance));
        let (fingerprint, restarted_at) = (version.spec.fingerprint, version.restarted_at);
        let new = Replica {
            container,
            fingerprint,
            restarted_at,
            ..Replica::new(id, number, instance.launched_at)
        };
        let known = instance.replica.unwrap_or(new);
        let view = self.host.view();
        let (state, level) = (&self.scheduler.state, view.cluster.cluster.feature_level);
        let is_temporary = is_temporary == Some(true) && level >= FeatureLevel::SAFE_DEFAULTS;
        let found = Replica { contents, is_temporary, ..known };
        let has_exited = status.state.is_terminal();
        let is_rescued = needs_rescue((state, view), (service, instance), found, has_exited);
        // An operation takes the latest result, so that it proceeds once the files are deleted.
        let is_awaited = instance.stopping.is_none()
            && view
                .cluster
                .agents
                .get(&instance.agent)
                .is_some_and(|it| state.operations.inspects(it));
        let is_more = (contents, found.has_files()) > (known.contents, known.has_files());
        let counts = (is_more || is_awaited && contents.is_some()) && (is_rescued || !has_exited);
        let known = if counts { found } else { known };
        let replica = Replica {
            is_rescued: known.is_rescued || is_rescued,
            has_data: known.has_data || has_data,
            has_volumes: known.has_volumes || has_volumes,
            ..known
        };
        if instance.replica != Some(replica) {
            let event = Event::ReplicaChanged {
                service: service.id.clone(),
                instance: instance.id,
                replica,
            };
            self.scheduler
                .agenda
                .sweeps
                .extend(instance.replica.is_none().then_some(instance.agent));
            self.record(&event);
        }
        Some(())
    }

    /// Brings the replicas of a service up to date, before its plan. Returns when that must be repeated.
    pub(super) fn review_replicas(&mut self, id: &Path) -> Option<Time> {
        let service =
            self.scheduler.state.services.get(id).filter(|it| it.needs_replicas())?.clone();
        let (is_asking, lacks_volumes) =
            (self.request_adoptions(&service), self.register_data(&service));
        if !service.is_removed {
            self.take_up_volumes(&service);
        }
        let (state, view) = (&self.scheduler.state, self.host.view());
        let service = state.service(id)?;
        let version = launched_version(service)?;
        let is_urgent = lacks_volumes || service.rollout.is_some();
        for event in &replicas::review((state, view), service, &version) {
            self.record(event);
        }
        let pause = if is_urgent { RETRY_MS } else { IDLE_RETRY_MS };
        (is_asking || lacks_volumes).then(|| self.now().after_ms(pause))
    }

    /// Asks agents to keep the containers that were launched without a replica. Returns whether there are any.
    fn request_adoptions(&mut self, service: &Service) -> bool {
        let Some(own) = self.framework() else { return false };
        let unkept = replicas::unkept(self.host.view(), service);
        for (instance, number) in &unkept {
            // The id of a stateful instance is already that of its own volumes.
            let seed = task_preparation::replica::container_of(&instance.id.to_string());
            let proposed =
                Replica::new(Uuid::new(seed, instance.launched_at), *number, instance.launched_at);
            let spec = &*service.version_of(instance).spec;
            let mut replica = replica_launch(
                self.host.view().cluster,
                (&service.id, spec),
                instance.agent,
                &proposed,
            );
            replica.scratch.clone_from(&service.current.spec.lifecycle.scratch);
            if let Some(task) = instance.tasks.first().map(|task| task.id.to_string()) {
                self.order(
                    instance.agent,
                    Order::Adopt { framework: own.wire_id.to_string(), task, replica },
                );
            }
        }
        !unkept.is_empty()
    }

    /// Creates the volume of each replica with data. Returns whether any is still missing.
    fn register_data(&mut self, service: &Service) -> bool {
        let (group, mut is_missing) = (service.id.parent().unwrap_or_else(Path::root), false);
        for (instance, replica) in service.replicas().filter(|(_, replica)| replica.has_data) {
            let (state, view) = (&self.scheduler.state, self.host.view());
            if state.retained.contains_key(&replica.id) {
                continue;
            }
            let version = service.version_of(instance);
            let owner = volume_owner(state, &group).or(version.author.clone());
            let needs = self.volume_needs(
                &version.spec.needs,
                &replica.volume_name(&service.id),
                VOLUME_SIZE,
            );
            let (place, own) = ((replica.id, instance.agent), (VolumeOwner::Group, &group));
            let record = VolumeRecord {
                kind: VolumeKind::Anonymous,
                stated_kind: Some(VolumeKind::Anonymous),
                replica: Some((service.id.clone(), replica.number)),
                origin: Some(service.id.to_string()),
                ..VolumeRecord::new(own, owner.as_ref(), &needs, place, replica.created_at)
            };
            let is_connected = view
                .cluster
                .agents
                .get(&instance.agent)
                .is_some_and(|it| it.connection.is_connected());
            is_missing |= !is_connected
                || self.host.is_full()
                || self.create_volume(record, &needs).is_none();
        }
        is_missing
    }

    /// Gives a service the data that a restore has lost track of, and in a rollback that of the replicas which it lacks.
    fn take_up_volumes(&mut self, service: &Service) -> Option<()> {
        let (state, group, version) =
            (&self.scheduler.state, service.id.parent()?, &service.current);
        let is_rollback = is_rolling_back(state, service)
            && service.instances.values().all(|it| it.replica.is_some());
        let count = if let Scale::Count(count) = version.scale { count } else { u32::MAX };
        let is_shared = volume_owner(state, &group).is_some();
        let mut candidates: Vec<_> = records(state, &group)
            .filter(|it| (it.is_found || is_rollback) && !it.is_discarded)
            .filter(|it| is_shared || version.spec.needs.volume_role().is_within(&it.role))
            .filter_map(|it| {
                Some((Arc::clone(it), it.replica.as_ref().filter(|(id, _)| *id == service.id)?.1))
            })
            .collect();
        candidates.sort_by_key(|(record, _)| Reverse(record.since));
        let mut taken = BTreeSet::new();
        for (record, number) in candidates {
            let (id, agent) = (record.id, record.agent);
            let is_rival = |it: Replica| it.number == number && (it.has_data || !record.is_found);
            if let Some((instance, known)) =
                service.replicas().find(|(_, it)| it.id == id && !it.has_data)
            {
                let replica = Replica { has_data: true, ..known };
                self.record(&Event::ReplicaChanged {
                    service: service.id.clone(),
                    instance: instance.id,
                    replica,
                });
            } else if number <= count
                && !service.replicas().any(|(_, it)| is_rival(it))
                && taken.insert(number)
            {
                let replica = Replica { has_data: true, ..Replica::new(id, number, record.since) };
                self.record(&Event::ReplicaRestored {
                    service: service.id.clone(),
                    agent,
                    replica,
                });
            }
            if record.is_found {
                let retained =
                    Arc::new(VolumeRecord { is_found: false, ..VolumeRecord::clone(&record) });
                self.record(&Event::VolumesRetained { retained });
            }
        }
        Some(())
    }

    /// Sends the replicas that they must keep to the agents that may have others.
    pub(super) fn sweep_replicas(&mut self) {
        let agents = std::mem::take(&mut self.scheduler.agenda.sweeps).into_iter();
        let mut kept: BTreeMap<AgentId, BTreeSet<String>> =
            agents.map(|id| (id, BTreeSet::new())).collect();
        let Some(own) = self.framework().filter(|_| !kept.is_empty()) else { return };
        let state = &self.scheduler.state;
        for (instance, replica) in state.services.values().flat_map(|service| service.replicas()) {
            let agent = state.retained.get(&replica.id).map_or(instance.agent, |it| it.agent);
            if let Some(ids) = kept.get_mut(&agent) {
                ids.insert(replica.id.to_string());
            }
        }
        for (agent, ids) in kept {
            self.order(agent, Order::Retain { framework: own.wire_id.to_string(), ids });
        }
    }

    /// Asks the agent of an instance what its container has outside volumes.
    pub(super) fn request_inspection(&mut self, instance: &Instance) -> Option<()> {
        let agent = self.host.view().cluster.agents.get(&instance.agent)?;
        crate::placement::policy(agent).extends_mesos().then_some(())?;
        let (framework, task) =
            (self.framework()?.wire_id.to_string(), instance.tasks.first()?.id.to_string());
        self.order(instance.agent, Order::Inspect { framework, task });
        Some(())
    }

    /// Sends the signals of a change, and records each for the audit log.
    pub(super) fn send_signals(&mut self, treatments: &BTreeMap<Path, Treatment>) {
        let Some(own) = self.framework() else { return };
        for (id, treatment) in treatments {
            let service = self.scheduler.state.services.get(id).cloned();
            let (Treatment::Signal(number), Some(service)) = (*treatment, service) else {
                continue;
            };
            self.record(&Event::signalled(id, number));
            for instance in service.instances.values() {
                for task in &instance.tasks {
                    let (framework, task) = (own.wire_id.to_string(), task.id.to_string());
                    self.order(instance.agent, Order::Signal { framework, task, number });
                }
            }
        }
    }

    fn order(&mut self, agent: AgentId, order: Order) {
        if keeps_containers(self.host.view(), agent) {
            self.host.order(agent, task_orders::Order::Replica(order));
        }
    }
}
