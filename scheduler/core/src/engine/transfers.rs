//! Changes the owner of volumes for a move or a restore, in the entry that records it.

use std::sync::Arc;

use bytes::Bytes;
use platform_state::backups::{Command, Phase, Source, Transfer};
use statemachine::AgentId;
use statemachine::agent::MarkGone;
use statemachine::operation::{Operate, Request};
use statemachine::resources::{Resource, Resources};

use super::Step;
use crate::event::Event;
use crate::model::{Instance, Release, VolumeRecord, Workload};
use crate::services::Rejection;
use crate::volumes::Holding;
use crate::volumes::transfers::{blocker, former_copies, has_volume, instances};

impl Step<'_> {
    /// Does what a valid command means for reservations and instances. A rejection leaves both as they were.
    pub(super) fn prepare_transfer(&mut self, command: &Command) -> Result<(), Rejection> {
        let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
        match command {
            Command::AdvanceTransfer { number, phase: Phase::Installing(target) } => {
                let transfer = state.platform.backups.transfers.get(number).cloned();
                transfer.map_or(Ok(()), |it| self.change_owner(&it, *target))?;
            }
            Command::ReleaseFormerCopy { agent, labels } => {
                let release = Release { agent: *agent, labels: labels.clone().into() };
                if !former_copies(state, cluster).contains_key(&(*agent, release.labels.clone()))
                    || !self.release(&release)
                {
                    return Err(Rejection::Conflict(
                        "the copy is in use, or is not outdated".into(),
                    ));
                }
            }
            Command::AbandonAgents {} => self.abandon_agents(),
            Command::AdvanceTransfer { .. }
            | Command::StartTransfers { .. }
            | Command::CancelTransfer { .. } => {}
            _ => return Ok(()),
        }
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
        Ok(())
    }

    fn change_owner(&mut self, transfer: &Transfer, target: AgentId) -> Result<(), Rejection> {
        let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
        if let Some(user) = blocker(state, cluster, transfer) {
            return Err(Rejection::Conflict(format!("{user} still uses the volumes")));
        }
        let connected = |id: AgentId| {
            cluster.agents.get(&id).filter(|it| it.connection.is_connected()).cloned()
        };
        let agent = connected(target)
            .ok_or_else(|| Rejection::Conflict("the target is not connected".into()))?;
        let resources = || transfer.volumes.iter().map(|(it, _)| &it.resource);
        if let Source::Agent(source) = transfer.source {
            let source = connected(source)
                .ok_or_else(|| Rejection::Conflict("the source is not connected".into()))?;
            let is_own = |it: &&Resource| {
                it.volume_id().is_some()
                    && resources().any(|own| own.dynamic_reservation() == it.dynamic_reservation())
            };
            if source.total.iter().filter(is_own).cloned().collect::<Resources>()
                != resources().cloned().collect()
            {
                return Err(Rejection::Conflict("the volumes were changed during the move".into()));
            }
        }
        let strays: Vec<_> = instances(state, transfer)
            .map(|(service, it)| (service.id.clone(), it.clone()))
            .collect();
        self.create_volumes_on(
            target,
            &resources().filter(|it| !has_volume(&agent, it)).cloned().collect(),
        )?;
        // Their agent is out of contact, and kills them when it returns.
        for (service, instance) in strays {
            instance.tasks.iter().for_each(|it| self.kill(&it.id));
            self.record(&match instance.reservation {
                Some(_) => Event::InstanceStopped { service, instance: instance.id },
                None => Event::InstanceRemoved { service, instance: instance.id },
            });
        }
        let is_own = |it: &Instance| {
            it.reservation
                .as_ref()
                .is_some_and(|own| transfer.volumes.iter().any(|(it, _)| it.labels() == own))
        };
        for (former, labels) in self.rehome(
            |it| is_own(it) && it.agent != target,
            Some(target),
            &agent.description.hostname,
        ) {
            // The rest of the reservation counts against the quota, which the instance needs on the target.
            let former = self
                .host
                .view()
                .cluster
                .agents
                .get(&former)
                .filter(|it| it.connection.is_connected());
            let rest = former.and_then(|it| Some((it.id, Holding::on(it, &labels)?.rest())));
            if let Some((agent, rest)) = rest.filter(|it| !it.1.is_empty()) {
                self.operate(agent, Request::Unreserve(Ok(rest)));
            }
        }
        self.scheduler.agenda.survey.agents.insert(target);
        Ok(())
    }

    fn create_volumes_on(&mut self, agent: AgentId, volumes: &Resources) -> Result<(), Rejection> {
        let dynamic = volumes.iter().filter(|it| it.dynamic_reservation().is_some());
        let reserved: Resources = dynamic.map(Resource::without_volume).collect();
        let mut operate = |request, resources: &Resources| {
            let result = (!resources.is_empty())
                .then(|| self.call(Operate { agent: Some(agent), request }))
                .transpose();
            result.map(drop).map_err(|error| {
                Rejection::Conflict(format!("cannot reserve the volumes on the target: {error}"))
            })
        };
        operate(Request::Reserve(Ok(reserved.clone())), &reserved)?;
        operate(Request::Create(Ok(volumes.clone())), volumes)
            .inspect_err(|_| drop(operate(Request::Unreserve(Ok(reserved.clone())), &reserved)))
    }

    /// Gives the selected stateful instances and volume records another home. Returns their former agents and their labels.
    fn rehome(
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

    fn abandon_agents(&mut self) {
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
