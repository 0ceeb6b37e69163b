//! Creates the group volumes that a workload lacks, on an agent that suits all of their users.

use std::cmp::Reverse;
use std::sync::Arc;

use statemachine::agent::Agent;
use statemachine::operation::Request;
use statemachine::resources::{Name, Scalar};
use statemachine::{AgentId, Principal, Time};

use super::Step;
use crate::event::Event;
use crate::model::{DiskType, Needs, Path, Spec, Uuid, Volume, VolumeOwner, VolumeRecord};
use crate::placement::{
    Allocation, Demand, Scorer, Site, Source, available, is_eligible, regular_quantities,
    without_overuse,
};
use crate::queue::eventual_copies;
use crate::services::{Rejection, volume_owner};
use crate::stored::identify;
use crate::template::GroupVolume;
use crate::volumes::group::{
    agent_of, companions, find, group_of, missing, namesakes, records, users,
};
use crate::volumes::members::member_agents;
use crate::volumes::{Holding, site};

/// The interval at which a workload that waits looks for its volumes again. They can move with any agent.
const RECHECK_MS: u64 = 1000;

impl Step<'_> {
    /// Creates the volumes that a demand lacks. Returns the demand unless they do not exist yet, and when to try again.
    pub(super) fn provide_volumes(
        &mut self,
        (spec, author): (&Spec, Option<&Principal>),
        mut demand: Demand,
    ) -> (Option<Demand>, Option<Time>) {
        let is_undecided = |it: &Demand| matches!(it.site, Some(Site::Undecided { .. }));
        if is_undecided(&demand) {
            self.create_volumes(spec, author, &demand);
            demand.site = site(&self.scheduler.state, self.host.view(), spec);
        }
        let recheck = demand.site.as_ref().map(|_| self.now().after_ms(RECHECK_MS));
        (Some(demand).filter(|it| !is_undecided(it)), recheck)
    }

    /// Creates the volumes of a group's services where their instances would, so that a restore can fill them first.
    pub(super) fn provide_in_advance(&mut self, group: &str) -> Result<(), Rejection> {
        let is_own = |id: &Path| id.parent().is_some_and(|parent| parent.as_str() == group);
        let own =
            self.scheduler.state.services.values().filter(|it| is_own(&it.id) && !it.is_removed);
        for service in own.cloned().collect::<Vec<_>>() {
            let (spec, author) = (&*service.current.spec, service.current.author.as_ref());
            let mut demand = Demand::new(spec.needs.clone(), spec.priority, 1);
            demand.requirements = crate::placement::Requirement::of(spec);
            demand.require_network(&self.scheduler.state, &spec.template);
            demand.site = site(&self.scheduler.state, self.host.view(), spec);
            self.provide_volumes((spec, author), demand);
            let cause = match site(&self.scheduler.state, self.host.view(), spec) {
                Some(Site::Nowhere(cause)) => cause.to_string(),
                Some(Site::Undecided { .. }) => "no agent suits it".to_owned(),
                _ => continue,
            };
            let id = &service.id;
            return Err(Rejection::Conflict(format!("cannot create the volumes of {id}: {cause}")));
        }
        Ok(())
    }

    /// Plans the users of a group's volumes again, so that none is launched on a volume that was just discarded.
    pub(super) fn wake_volume_users(&mut self, group: &Path) {
        let users = users(&self.scheduler.state, group).into_iter().map(|(workload, ..)| workload);
        self.scheduler.agenda.workloads.extend(users);
    }

    fn create_volumes(&mut self, spec: &Spec, author: Option<&Principal>, demand: &Demand) {
        let Some(group) = group_of(&spec.template) else { return };
        let Some(agent) = self.choose_agent(&group, spec, demand) else { return };
        let owner = volume_owner(&self.scheduler.state, &group).or(author.cloned());
        for (name, size) in missing(&self.scheduler.state, &group, &spec.template) {
            let needs = self.volume_needs(&spec.needs, name, size);
            let (seed, now) = (self.host.random(), self.now());
            let (place, own) = ((Uuid::new(seed, now), agent), (VolumeOwner::Group, &group));
            let mut record = VolumeRecord::new(own, owner.as_ref(), &needs, place, now);
            let mounted = spec.template.group_volumes().find(|it| it.name == name);
            record.origin = mounted.and_then(|it| it.origin.clone());
            record.stated_kind = mounted.and_then(|volume| volume.kind);
            if self.create_volume(identify(record), &needs).is_none() {
                return;
            }
        }
    }

    /// Prefers an agent that all users of the volumes can run on, then one without another member of their database, and then
    /// one with other volumes of the group: a later service, such as a backup, may need them together.
    fn choose_agent(&self, group: &Path, spec: &Spec, demand: &Demand) -> Option<AgentId> {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let (_, others) = companions(state, group, &spec.template);
        let lacking = missing(state, group, &spec.template);
        let homes: Vec<AgentId> =
            records(state, group).filter_map(|it| agent_of(view, it)).collect();
        let members = member_agents(state, view, &spec.template);
        // A discarded volume of the same name is destroyed first.
        let former: Vec<_> =
            lacking.keys().flat_map(|name| namesakes(state, group.as_str(), name)).collect();
        let suits = |agent: &&Arc<Agent>| {
            let mut new =
                spec.template.group_volumes().filter(|it| lacking.contains_key(&*it.name));
            !state.faults.contains_key(&agent.id)
                && !agent.description.is_apache_mesos()
                && eventual_copies((state, view), demand, agent) > 0
                && former.iter().all(|labels| Holding::on(agent, labels).is_none())
                && new.all(|it| {
                    it.host.as_deref().is_none_or(|host| *host == *agent.description.hostname)
                })
        };
        let scorer = Scorer::new(state);
        let rank = |agent: &&Arc<Agent>| {
            let free = regular_quantities(agent);
            let memory = free.get(&Name::Mem);
            let is_elsewhere = |it: &GroupVolume| {
                it.host.as_deref().is_some_and(|host| *host != *agent.description.hostname)
                    && find(state, group, &it.name).is_none()
            };
            let eligible = others.iter().filter(|(it, _)| {
                is_eligible(view, &it.needs.constraints, agent)
                    && !it.template.group_volumes().any(is_elsewhere)
            });
            let has_room = [Name::Cpus, Name::Mem, Name::Gpus, crate::model::BANDWIDTH.clone()]
                .iter()
                .all(|name| {
                    let amounts = others.iter().flat_map(|(it, count)| {
                        let named = it.needs.total().named().filter(move |it| it.0 == *name);
                        named.map(move |(_, it)| it.0.saturating_mul(i64::from(*count)))
                    });
                    free.get(name) >= Scalar(amounts.fold(0, i64::saturating_add))
                });
            // On a cluster that jobs fill, the workload needs its volumes to join the queue.
            let fits_now = demand
                .fit(view, agent, &without_overuse(state, demand, agent.id, &available(agent)), 0)
                .is_ok();
            let neighbors = Reverse(members.iter().filter(|it| **it == agent.id).count());
            let is_safe = scorer.score((state, view), demand, agent).is_safe();
            (
                fits_now,
                eligible.count(),
                has_room,
                neighbors,
                homes.contains(&agent.id),
                is_safe,
                memory,
            )
        };
        view.cluster.agents.values().filter(suits).max_by_key(rank).map(|it| it.id)
    }

    /// Describes one group volume in the role of a definition.
    pub(super) fn volume_needs(&self, needs: &Needs, name: &str, size: Scalar) -> Needs {
        let volume = Volume {
            name: name.into(),
            size,
            max_size: None,
            disk: DiskType::Root,
            mount: self.host.view().wire.volume_mount(name),
            roots: Vec::new(),
        };
        let (volumes, accepts_unreserved) = (vec![volume], true);
        Needs { accepts_unreserved, volumes, role: needs.volume_role(), ..needs.clone() }
    }

    /// Creates the only volume of a record.
    pub(super) fn create_volume(&mut self, mut record: VolumeRecord, needs: &Needs) -> Option<()> {
        let (view, agent) = (self.host.view(), record.agent);
        let mut pool = available(view.cluster.agents.get(&agent)?);
        let space = Source::Common(view.wire).take_disk(needs, &mut pool, needs.volumes.first()?);
        let mut allocation = Allocation { volumes: vec![space.ok()?], ..Allocation::default() };
        let (labels, reserved, created) = self.reserve(&record, needs, &mut allocation);
        if !self.operate(agent, Request::Reserve(Ok(reserved.clone()))) {
            return None;
        }
        if !self.operate(agent, Request::Create(Ok(created))) {
            self.operate(agent, Request::Unreserve(Ok(reserved)));
            return None;
        }
        record.labels = Some(labels);
        self.record(&Event::VolumesRetained { retained: Arc::new(record) });
        Some(())
    }
}
