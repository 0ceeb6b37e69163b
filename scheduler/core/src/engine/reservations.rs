//! Reserves new volumes, destroys those that an operator gave up, and releases reservations that no instance needs.

use std::collections::BTreeSet;

use bytes::Bytes;
use statemachine::AgentId;
use statemachine::agent::Agent;
use statemachine::operation::Request;
use statemachine::resources::Resources;

use super::Step;
use crate::event::Event;
use crate::model::{Needs, Release, Uuid, VolumeRecord};
use crate::placement::{Allocation, reserved_by};
use crate::volumes::group::writers;
use crate::volumes::tombstones::is_former;
use crate::volumes::{Holding, volume_id};

impl Step<'_> {
    /// Moves an allocation into the new reservation of a record. Returns its labels, the resources to reserve and the
    /// volumes to create.
    pub(super) fn reserve(
        &self,
        record: &VolumeRecord,
        needs: &Needs,
        allocation: &mut Allocation,
    ) -> (Bytes, Resources, Resources) {
        let framework = self.framework();
        let wire_id = framework.as_ref().map_or("", |own| &own.wire_id);
        let labels = self.host.view().wire.reservation_labels(wire_id, &record.service, record.id);
        // A framework with a principal can reserve only as that principal.
        let principal = framework.as_ref().and_then(|own| own.description.principal.as_ref());
        let principal = principal.or(record.principal.as_ref());
        let (reserved, volumes) =
            allocation.reserve(needs, &labels, principal, |name| volume_id(record, name));
        (labels, reserved, volumes)
    }

    /// Retries the releases on agents that changed.
    pub(super) fn release_reservations(&mut self, agents: &BTreeSet<AgentId>) {
        if agents.is_empty() {
            return;
        }
        for (instance, release) in &self.scheduler.state.releases.clone() {
            self.try_release(*instance, release, agents);
        }
        for (id, retained) in &self.scheduler.state.retained.clone() {
            let Some(labels) = retained.labels.clone() else { continue };
            let release = Release { agent: retained.agent, labels };
            if agents.contains(&release.agent) {
                self.trim_retained(retained, &release);
            }
            if retained.is_discarded && writers(&self.scheduler.state, retained).is_empty() {
                self.try_release(*id, &release, agents);
            }
        }
    }

    /// Releases the scheduler's reservations that have neither a volume nor an instance. After a restore, an agent brings
    /// them back if it failed to checkpoint their release.
    pub(super) fn release_orphans(&mut self, agent: &Agent) {
        let state = &self.scheduler.state;
        let Some(framework) = self.framework().filter(|_| state.takeover.is_none()) else { return };
        let wire = self.host.view().wire;
        let reservations = agent.total.iter().filter_map(|it| it.dynamic_reservation());
        let orphans: BTreeSet<_> = reservations
            .map(|it| it.labels.clone())
            .filter(|labels| Holding::on(agent, labels).is_none())
            .filter(|labels| {
                let instance = wire.reservation_instance(&framework.wire_id, labels);
                instance.is_some_and(|it| !state.is_known_reservation(it))
            })
            .collect();
        for labels in orphans {
            self.release(&Release { agent: agent.id, labels });
        }
    }

    /// Frees the CPUs, memory and ports of a removed service, and kills the tasks on discarded volumes.
    fn trim_retained(&mut self, retained: &VolumeRecord, release: &Release) {
        let cluster = self.host.view().cluster;
        let agent = cluster.agents.get(&release.agent).filter(|it| it.connection.is_connected());
        let Some(holding) = agent.and_then(|it| Holding::on(it, &release.labels)) else { return };
        if retained.is_discarded {
            let tasks = holding.tasks(cluster).filter(|it| it.kill.is_none());
            for key in tasks.map(|it| it.key.clone()).collect::<Vec<_>>() {
                self.kill_any(key);
            }
        } else if !retained.is_found && !holding.is_used() {
            let rest = holding.rest();
            if self.host.is_full() {
                self.scheduler.agenda.agents.insert(release.agent);
            } else if !rest.is_empty() {
                self.operate(release.agent, Request::Unreserve(Ok(rest)));
            }
        }
    }

    fn try_release(&mut self, instance: Uuid, release: &Release, agents: &BTreeSet<AgentId>) {
        let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
        let tombstone = state.tombstones.get(&instance);
        let has_it = |id: &&AgentId| {
            cluster.agents.get(*id).is_some_and(|agent| {
                agent.is_reachable()
                    && agent.total.iter().any(|it| reserved_by(it, &release.labels))
                    && !tombstone.is_some_and(|it| is_former(state, cluster, agent, it))
            })
        };
        // An agent can return under a new id, with its volumes.
        let is_settled = cluster.gone_agents.contains_key(&release.agent)
            || cluster.agents.get(&release.agent).is_some_and(|it| it.unreachable_since.is_none());
        let found = match agents.get(&release.agent) {
            recorded if is_settled => recorded,
            Some(_) => cluster.agents.keys().find(has_it),
            None => agents.iter().find(has_it),
        };
        let Some(agent) = found.copied() else { return };
        if self.host.is_full() {
            self.scheduler.agenda.agents.insert(agent);
        } else if self.release(&Release { agent, ..release.clone() }) {
            self.record(&Event::ReservationReleased { instance });
        }
    }

    /// Returns whether the reservation is gone. It needs no offer, so it also works on a deactivated agent.
    pub(super) fn release(&mut self, release: &Release) -> bool {
        let Some(agent) = self.host.view().cluster.agents.get(&release.agent) else { return true };
        // What an agent had before an election may be older than a restore.
        if !agent.connection.is_connected()
            || agent.used.iter().any(|it| reserved_by(it, &release.labels))
        {
            return false;
        }
        let volumes = self.reserved(release).filtered(|it| it.volume_id().is_some());
        if !volumes.is_empty() {
            self.operate(release.agent, Request::Destroy(Ok(volumes)));
        }
        let reserved = self.reserved(release);
        reserved.is_empty()
            || crate::planted("ReservationKept")
            || self.operate(release.agent, Request::Unreserve(Ok(reserved)))
    }

    fn reserved(&self, release: &Release) -> Resources {
        let agent = self.host.view().cluster.agents.get(&release.agent);
        agent.map_or_default(|it| it.total.filtered(|it| reserved_by(it, &release.labels)))
    }
}
