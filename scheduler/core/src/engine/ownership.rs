//! Records which host has the valid copy of volumes, or that none has, so that no task starts on any other.

use std::sync::Arc;

use bytes::Bytes;
use platform_state::backups::Transfer;
use statemachine::AgentId;
use statemachine::agent::{Agent, MarkGone};

use super::Step;
use crate::event::Event;
use crate::model::{Instance, Place, Service, StopCause, VolumeRecord, Workload};
use crate::volumes::driver::intact_source;
use crate::volumes::restore::newer_copies;
use crate::volumes::transfers::{has_backup, instances};

impl Step<'_> {
    /// Takes the volumes from a target that may lack their data. They return to their intact source, or else await a restore.
    pub(super) fn take_back(&mut self, transfer: &Transfer) {
        let cluster = self.host.view().cluster;
        let source = intact_source(&self.scheduler.state, cluster, transfer)
            .and_then(|it| cluster.agents.get(&it));
        let (agent, home) = source.map(|it| (it.id, it.description.hostname.clone())).unzip();
        let is_own = |it: Place<'_>| it.labels.is_some_and(|own| transfer.includes(own));
        if !crate::planted("UninstalledVolumeKept") {
            self.rehome(is_own, agent, Some(&home.unwrap_or_default()));
        }
    }

    /// Makes the instances of gone agents await a restore, if a backup or a transfer has their data.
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
        let has_copy =
            |labels: &[u8]| backups.holds(labels) || has_backup(&self.scheduler.state, labels);
        let lost = service.instances.values().filter(|it| {
            gone.contains_key(&it.agent)
                && !it.awaits_restore()
                && !it.is_stopped_for(StopCause::Wiped)
                && it.reservation.as_deref().is_some_and(has_copy)
        });
        let lost: Vec<_> = lost.map(|it| it.id).collect();
        !lost.is_empty()
            && !self.rehome(|it| lost.contains(&it.id), None, Some(&"".into())).is_empty()
    }

    /// Makes an agent the owner of the volumes that it has received after a restored backup.
    pub(super) fn follow_lost_transfers(&mut self, agent: &Agent) {
        let copies = newer_copies(&self.scheduler.state, self.host.view(), agent);
        self.scheduler.agenda.survey.undecided.extend(copies.awaits_owner.then_some(agent.id));
        if copies.labels.is_empty() || crate::planted("LostTransferIgnored") {
            return;
        }
        self.give_up_users(|it| copies.labels.contains(it), Some(agent.id));
        let is_own = |it: Place<'_>| it.labels.is_some_and(|it| copies.labels.contains(it));
        // Without backups, a volume's first transfer was a move and has left no other copy. Its host may also just have a new name.
        let has_backups = !self.scheduler.state.platform.backups.catalog.is_empty();
        let is_bound = |it: Place<'_>| has_backups || it.home.is_some();
        self.rehome(
            |it| is_own(it) && is_bound(it),
            Some(agent.id),
            Some(&agent.description.hostname),
        );
        self.rehome(|it| is_own(it) && !is_bound(it), Some(agent.id), None);
        self.plan_volume_users();
    }

    /// Kills the tasks that mount the selected reservations on any agent but `spared`, and does not wait for them.
    pub(super) fn give_up_users(
        &mut self,
        select: impl Fn(&Bytes) -> bool,
        spared: Option<AgentId>,
    ) {
        let users =
            instances(&self.scheduler.state, select).filter(|(_, it)| Some(it.agent) != spared);
        let users: Vec<_> = users.map(|(service, it)| (service.id.clone(), it.clone())).collect();
        for (service, instance) in users {
            instance.tasks.iter().for_each(|it| self.kill(&it.id));
            self.record(&match instance.reservation {
                Some(_) => Event::InstanceStopped { service, instance: instance.id },
                None => Event::InstanceRemoved { service, instance: instance.id },
            });
        }
    }

    /// Plans all workloads with volumes again.
    pub(super) fn plan_volume_users(&mut self) {
        let state = &self.scheduler.state;
        let services = state.services.values().filter(|it| {
            let spec = &it.current.spec;
            spec.needs.is_stateful() || spec.template.has_group_volumes() || it.has_anonymous_data()
        });
        let jobs = state.jobs.values().filter(|it| it.spec.task.template.has_group_volumes());
        let users = services
            .map(|it| Workload::Service(it.id.clone()))
            .chain(jobs.map(|it| Workload::Job(it.name.clone())));
        self.scheduler.agenda.workloads.extend(users);
    }

    /// Gives the selected stateful instances and volume records another home. Returns their former agents and their labels.
    pub(super) fn rehome(
        &mut self,
        select: impl Fn(Place<'_>) -> bool,
        agent: Option<AgentId>,
        home: Option<&Arc<str>>,
    ) -> Vec<(AgentId, Bytes)> {
        let (state, mut events, mut former) = (&self.scheduler.state, Vec::new(), Vec::new());
        let mut moved = |it: &Instance| {
            former.extend(it.reservation.clone().map(|labels| (it.agent, labels)));
            Instance {
                agent: agent.unwrap_or(it.agent),
                home: home.cloned(),
                tasks: Vec::new(),
                silence: None,
                ..it.clone()
            }
        };
        for service in state.services.values() {
            for instance in service
                .instances
                .values()
                .filter(|it| it.reservation.is_some() && select(it.place()))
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
        for record in state.retained.values().filter(|it| select(it.place())) {
            former.extend(record.labels.clone().map(|labels| (record.agent, labels)));
            let (agent, home) = (agent.unwrap_or(record.agent), home.cloned());
            let retained = Arc::new(VolumeRecord { agent, home, ..VolumeRecord::clone(record) });
            events.push(Event::VolumesRetained { retained });
        }
        for event in &events {
            self.record(event);
        }
        former
    }

    pub(super) fn abandon_agents(&mut self) {
        self.confirm_restore();
        self.record(&Event::HostsAbandoned { at: self.now() });
        let cluster = self.host.view().cluster;
        let (kept, lost): (Vec<_>, Vec<_>) = cluster
            .agents
            .values()
            .map(|it| (it.id, it.connection.is_connected()))
            .partition(|it| it.1);
        self.rehome(|it| !kept.contains(&(it.agent, true)), None, Some(&"".into()));
        for (agent, _) in lost {
            self.send(MarkGone { agent });
        }
    }
}
