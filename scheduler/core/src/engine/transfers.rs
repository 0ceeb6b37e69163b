//! Changes the owner of volumes for a move or a restore, in the entry that records it.

use std::sync::Arc;

use bytes::Bytes;
use platform_state::backups::{Command, Phase, Source, Transfer};
use statemachine::operation::{Operate, Request};
use statemachine::quota::{Before, SetQuotas};
use statemachine::resources::{Name, Resource, Resources};
use statemachine::task::Kill;
use statemachine::{AgentId, TaskKey};

use super::Step;
use crate::event::Event;
use crate::model::{Instance, Place, Release};
use crate::placement::available;
use crate::services::Rejection;
use crate::volumes::targets::take_space;
use crate::volumes::transfers::{
    awaited_rollback, blocker, former_copies, has_volume, is_connected,
};
use crate::volumes::units::{Part, Unit, owners, units};
use crate::volumes::{Holding, is_lost};

impl Step<'_> {
    /// Does what a valid command means for reservations and instances. A rejection leaves both as they were.
    pub(super) fn prepare_transfer(&mut self, command: &Command) -> Result<(), Rejection> {
        let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
        match command {
            Command::AdvanceTransfer { number, phase: Phase::Installing(target) } => {
                if awaited_rollback(state, *number).is_some() {
                    return Err(Rejection::Conflict("its project has not stopped".into()));
                }
                let transfer = state.platform.backups.transfers.get(number).cloned();
                transfer.map_or(Ok(()), |it| self.change_owner(&it, *target))?;
            }
            Command::AdvanceTransfer { number, phase: Phase::Stopping(target) } => {
                let transfer = state.platform.backups.transfers.get(number).cloned();
                match transfer {
                    Some(transfer) if matches!(transfer.source, Source::Agent(_)) => {
                        self.prepare_move((*number, &*transfer), *target)?;
                        self.permit_move(&transfer)?;
                    }
                    Some(transfer) => self.kill_tenants_tasks(&transfer),
                    None => {}
                }
            }
            Command::AdvanceTransfer { number, phase: Phase::Failed(_) } => {
                let transfer = state.platform.backups.transfers.get(number).cloned();
                if let Some(transfer) =
                    transfer.filter(|it| matches!(it.phase, Phase::Installing(_)))
                {
                    self.take_back(&transfer);
                }
            }
            Command::StartTransfers { transfers } => self.supersede(transfers)?,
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
            Command::AdvanceTransfer { .. } | Command::CancelTransfer { .. } => {}
            _ => return Ok(()),
        }
        self.plan_volume_users();
        Ok(())
    }

    /// Kills the tasks of namespaces' frameworks on the volumes of a restore, as the instances of services stop for it.
    fn kill_tenants_tasks(&mut self, transfer: &Transfer) {
        let cluster = self.host.view().cluster;
        let users = cluster.agents.values().flat_map(|agent| {
            let tasks = agent.tasks.iter().filter(|key| cluster.tenant_of(key.framework).is_some());
            tasks.filter_map(|key| cluster.tasks.get(key)).filter(move |task| {
                !task.state.is_terminal()
                    && task.resources.iter().any(|it| has_volume(transfer, agent, it))
            })
        });
        for TaskKey { framework, task } in users.map(|it| it.key.clone()).collect::<Vec<_>>() {
            self.send(Kill { framework, task, agent: None, policy: Bytes::new() });
        }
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
        if let Source::Agent(source) = transfer.source {
            let source = connected(source)
                .ok_or_else(|| Rejection::Conflict("the source is not connected".into()))?;
            if !is_complete(transfer, &source.total, &units(state, cluster)) {
                return Err(Rejection::Conflict("the volumes were changed during the move".into()));
            }
        }
        let is_own = |it: Place<'_>| it.labels.is_some_and(|own| transfer.includes(own));
        let volumes =
            take_space((state, self.host.view()), transfer, &agent, &mut available(&agent))
                .ok_or_else(|| {
                    Rejection::Conflict(
                        "cannot reserve the volumes on the target: it has too little disk space"
                            .into(),
                    )
                })?;
        // A destroyed volume that returns is a further one.
        if owners(state).any(|(_, it, _)| is_own(it))
            || transfer.volumes.iter().all(|(it, _)| it.owner.is_empty())
        {
            self.create_copies_on(target, &volumes)?;
        } else {
            self.create_volumes_on(target, &volumes)?;
        }
        // Their agent is out of contact, and kills them when it returns.
        self.give_up_users(|it| transfer.includes(it), None);
        for (former, labels) in self.rehome(
            |it| is_own(it) && (it.agent != target || it.awaits_restore()),
            Some(target),
            Some(&agent.description.hostname),
        ) {
            // The rest of the reservation counts against the quota, which the instance needs on the target.
            let former = self
                .host
                .view()
                .cluster
                .agents
                .get(&former)
                .filter(|it| it.id != target && it.connection.is_connected());
            let rest = former.and_then(|it| Some((it.id, Holding::on(it, &labels)?.rest())));
            if let Some((agent, rest)) = rest.filter(|it| !it.1.is_empty()) {
                self.operate(agent, Request::Unreserve(Ok(rest)));
            }
        }
        if matches!(transfer.source, Source::Backup { .. }) {
            self.adopt_incomplete(is_own);
        }
        self.scheduler.agenda.survey.agents.insert(target);
        Ok(())
    }

    /// Lets restored instances start although their backup is older than some of their volumes, which are created again.
    fn adopt_incomplete(&mut self, is_restored: impl Fn(Place<'_>) -> bool) {
        let (cluster, mut events) = (self.host.view().cluster, Vec::new());
        for service in self.scheduler.state.services.values() {
            let instances = service.instances.values();
            for it in
                instances.filter(|it| is_restored(it.place()) && is_lost(cluster, service, it))
            {
                let instance = Arc::new(Instance { is_adopted: true, ..Instance::clone(it) });
                events.push(Event::InstanceAdopted { service: service.id.clone(), instance });
            }
        }
        for event in &events {
            self.record(event);
        }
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

    /// Creates second copies of volumes. They need no quota of their own, so if the role's is exhausted, its disk limits
    /// are lifted for this one reservation, within the entry.
    fn create_copies_on(&mut self, agent: AgentId, volumes: &Resources) -> Result<(), Rejection> {
        let result = self.create_volumes_on(agent, volumes);
        let limiting = self.host.view().cluster.quotas.iter().filter(|(role, quota)| {
            quota.limits.contains_key(&Name::Disk)
                && volumes.iter().filter_map(Resource::role).any(|it| it.is_within(role))
        });
        let quotas: Vec<_> = limiting.map(|(role, quota)| (role.clone(), quota.clone())).collect();
        if result.is_ok() || quotas.is_empty() || crate::planted("SecondCopyCounted") {
            return result;
        }
        let mut lifted = quotas.clone();
        for (_, quota) in &mut lifted {
            quota.limits.remove(&Name::Disk);
        }
        self.send(SetQuotas { quotas: lifted, force: true, before: Before::Any });
        let result = self.create_volumes_on(agent, volumes);
        self.send(SetQuotas { quotas, force: true, before: Before::Any });
        result
    }

    /// Takes back the volumes of the installations that later restores replace.
    fn supersede(&mut self, later: &[Transfer]) -> Result<(), Rejection> {
        let (cluster, mut replaced) = (self.host.view().cluster, Vec::new());
        for (_, transfer) in self.scheduler.state.platform.backups.active() {
            let Phase::Installing(target) = transfer.phase else { continue };
            let mut wanted = later.iter().flat_map(|it| &it.volumes).map(|it| &it.0);
            let Some(volume) = wanted.find(|it| transfer.has(it)) else { continue };
            // Nothing would keep a framework from the empty volume of a target that returns.
            if volume.owner.is_empty()
                || crate::planted("InstallationBlocksRestore")
                || matches!(transfer.source, Source::Agent(_)) && is_connected(cluster, target)
            {
                return Err(Rejection::Conflict(format!(
                    "{} is being installed; see `mesolith backup status`, and if its target is lost, run `mesolith agent gone`",
                    volume.describe()
                )));
            }
            replaced.push(transfer.clone());
        }
        for transfer in replaced {
            self.take_back(&transfer);
        }
        Ok(())
    }
}

/// Returns whether a move has the volumes as its source has them now, and all that are used with them.
fn is_complete(transfer: &Transfer, source: &Resources, units: &[Unit]) -> bool {
    let resources = || transfer.volumes.iter().map(|(it, _)| &it.resource);
    let is_own = |it: &Resource| {
        it.volume_id().is_some()
            && resources().any(|own| own.dynamic_reservation() == it.dynamic_reservation())
    };
    let is_moved = |it: &Part| transfer.includes(&it.labels);
    let is_split =
        |unit: &Unit| unit.parts.iter().any(is_moved) && !unit.parts.iter().all(is_moved);
    source.filtered(is_own) == resources().cloned().collect() && !units.iter().any(is_split)
}
