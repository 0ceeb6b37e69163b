//! Records which host has the valid copy of volumes, or that none has, so that no task starts on any other.

use std::sync::Arc;

use bytes::Bytes;
use platform_state::backups::Transfer;
use statemachine::AgentId;
use statemachine::agent::MarkGone;

use super::Step;
use crate::event::Event;
use crate::model::{Instance, Service, StopCause, VolumeRecord};
use crate::volumes::driver::intact_source;

impl Step<'_> {
    /// Takes the volumes from a target that may lack their data. They return to the source of a move, or else await a restore.
    pub(super) fn take_back(&mut self, transfer: &Transfer) {
        let cluster = self.host.view().cluster;
        let source = intact_source(cluster, transfer).and_then(|it| cluster.agents.get(&it));
        let (agent, home) = source.map(|it| (it.id, it.description.hostname.clone())).unzip();
        let is_own =
            |it: &Instance| it.reservation.as_ref().is_some_and(|own| transfer.includes(own));
        if !crate::planted("UninstalledVolumeKept") {
            self.rehome(is_own, agent, &home.unwrap_or_default());
        }
    }

    /// Keeps the instances of gone agents from being replaced by empty ones, if a backup or a transfer has their data.
    /// Returns whether there are any.
    pub(super) fn await_restores(&mut self, service: &Service) -> bool {
        let (backups, gone) =
            (&self.scheduler.state.platform.backups, &self.host.view().cluster.gone_agents);
        if gone.is_empty()
            || !service.current.spec.needs.is_stateful()
            || crate::planted("GoneVolumeReplaced")
        {
            return false;
        }
        let has_copy = |labels: &[u8]| {
            backups.holds(labels)
                || backups
                    .catalog
                    .values()
                    .flat_map(|it| it.volumes())
                    .any(|it| it.labels() == labels)
        };
        let lost = service.instances.values().filter(|it| {
            gone.contains_key(&it.agent)
                && !it.awaits_restore()
                && !it.is_stopped_for(StopCause::Wiped)
                && it.reservation.as_deref().is_some_and(has_copy)
        });
        let lost: Vec<_> = lost.map(|it| it.id).collect();
        !lost.is_empty() && !self.rehome(|it| lost.contains(&it.id), None, &"".into()).is_empty()
    }

    /// Gives the selected stateful instances and volume records another home. Returns their former agents and their labels.
    pub(super) fn rehome(
        &mut self,
        select: impl Fn(&Instance) -> bool,
        agent: Option<AgentId>,
        home: &Arc<str>,
    ) -> Vec<(AgentId, Bytes)> {
        let (state, mut events, mut former) = (&self.scheduler.state, Vec::new(), Vec::new());
        let mut moved = |it: &Instance| {
            former.extend(it.reservation.clone().map(|labels| (it.agent, labels)));
            Instance {
                agent: agent.unwrap_or(it.agent),
                home: Some(home.clone()),
                tasks: Vec::new(),
                silence: None,
                ..it.clone()
            }
        };
        for service in state.services.values() {
            for instance in
                service.instances.values().filter(|it| it.reservation.is_some() && select(it))
            {
                events.extend((!instance.is_stopped()).then(|| Event::InstanceStopped {
                    service: service.id.clone(),
                    instance: instance.id,
                }));
                events.push(Event::InstanceAdopted {
                    service: service.id.clone(),
                    instance: Arc::new(moved(instance)),
                });
            }
        }
        for record in state.retained.values().filter(|it| select(&it.instance)) {
            let retained = Arc::new(VolumeRecord {
                instance: moved(&record.instance),
                ..VolumeRecord::clone(record)
            });
            events.push(Event::VolumesRetained { retained });
        }
        for event in &events {
            self.record(event);
        }
        former
    }

    pub(super) fn abandon_agents(&mut self) {
        let cluster = self.host.view().cluster;
        let (kept, lost): (Vec<_>, Vec<_>) = cluster
            .agents
            .values()
            .map(|it| (it.id, it.connection.is_connected()))
            .partition(|it| it.1);
        self.rehome(|it| !kept.contains(&(it.agent, true)), None, &"".into());
        for (agent, _) in lost {
            self.send(MarkGone { agent });
        }
    }
}
