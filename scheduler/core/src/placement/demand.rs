//! The instances of one workload that wait for an agent.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use platform_state::network::Host;
use statemachine::agent::Agent;
use statemachine::resources::{Quantities, Resources};
use statemachine::{AgentId, Time};

use super::avoidance::Avoidance;
use super::fit::{Allocation, Shortage, Source};
use super::requirement::Requirement;
use super::site::Site;
use super::spread::Spread;
use crate::host::View;
use crate::model::{Constraint, Criterion, Field, Needs, State, Urgency, Uuid, Workload};
use crate::template::Template;

/// Instances leave an agent this long before its maintenance window starts.
pub const MAINTENANCE_LEAD_MS: u64 = 10 * 60_000;

/// Instances with the same needs that wait for an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Demand {
    pub needs: Arc<Needs>,
    pub requirements: Vec<Requirement>,
    pub priority: i32,
    /// The service or job, unless the demand is hypothetical.
    pub workload: Option<Workload>,
    /// Whether a service gets back instances that it had.
    pub is_replacement: bool,
    /// Whether it is a job that uses only idle capacity.
    pub is_preemptible: bool,
    /// Whether all instances must start together.
    pub is_gang: bool,
    /// How long an instance has its resources at most.
    pub duration_ms: Option<u64>,
    /// The number of new instances.
    pub count: usize,
    /// If set, each new instance goes to a different one of these agents.
    pub agents: Option<BTreeSet<AgentId>>,
    /// The agents that some of the new instances must go to, one entry for each, because their replicas are there.
    pub homes: Vec<AgentId>,
    /// Stateful instances that return to their reservation.
    pub pinned: Vec<Pinned>,
    /// The instance that the new one replaces to restore the spread. Nothing is evicted for that.
    pub moved: Option<Uuid>,
    pub spread: Spread,
    pub avoidance: Avoidance,
    /// The agents on the cluster network, if the instances need it.
    pub network: Option<OrdMap<AgentId, Host>>,
    /// Where the group volumes are, if the instances have any.
    pub site: Option<Site>,
}

/// A stopped stateful instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pinned {
    pub instance: Uuid,
    pub agent: AgentId,
    pub labels: Bytes,
    pub ports: Vec<u16>,
}

/// Why an agent cannot take an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// It is disconnected, unreachable or unknown.
    Disconnected,
    /// It is deactivated, draining, or not in `--whitelist`.
    Inactive,
    /// It reports a fault with this cause.
    Unhealthy(Arc<str>),
    /// An eviction holds it for this workload, or for one that the waiting namespace must not see.
    Claimed(Option<Workload>),
    /// Its unused resources are held for work that is ahead in the queue.
    Held,
    /// Its unallocated memory is in use by services, above their reservations.
    Overused,
    /// It starts no task of the job until it has disk space for the results.
    DiskFull,
    Maintenance,
    /// It is in another region than the masters, and no constraint names `@region`.
    RemoteRegion,
    Constraint(Constraint),
    Shortage(Shortage),
    /// It lacks or denies this.
    Lacks(Requirement),
    /// It has not joined the cluster network.
    OffNetwork,
    /// It cannot provide the group volumes, as this text describes.
    Volume(Arc<str>),
}

impl Demand {
    /// Creates a demand for `count` instances on any agents.
    pub fn new(needs: Arc<Needs>, priority: i32, count: usize) -> Self {
        let (spread, avoidance) = (Spread::default(), Avoidance::default());
        Self {
            needs,
            requirements: Vec::new(),
            priority,
            workload: None,
            is_replacement: false,
            is_preemptible: false,
            is_gang: false,
            duration_ms: None,
            count,
            agents: None,
            homes: Vec::new(),
            pinned: Vec::new(),
            moved: None,
            spread,
            avoidance,
            network: None,
            site: None,
        }
    }

    /// Restricts the agents to those that have a template's network.
    pub fn require_network(&mut self, state: &State, template: &Template) {
        self.network = template.network.cluster().map(|_| state.platform.network.hosts.clone());
    }

    /// Returns the number of waiting instances.
    pub fn len(&self) -> usize {
        self.count + self.pinned.len()
    }

    /// Returns whether no instance waits.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns what orders it in the queue.
    pub fn urgency(&self) -> Urgency {
        Urgency { priority: self.priority, is_replacement: self.is_replacement }
    }

    /// Returns the number of instances that must start together.
    pub fn together(&self) -> usize {
        if self.is_gang { self.count } else { 1 }
    }

    /// Returns the part that decides on which agents the next instance fits. It is never equal for two services.
    pub(crate) fn shape(&self) -> Self {
        let mut shape =
            Self { count: self.count.min(self.together() + self.homes.len()), ..self.clone() };
        shape.workload.take_if(|it| matches!(it, Workload::Job(_)));
        shape.avoidance.failed.clear();
        shape.avoidance.prepared.clear();
        shape.avoidance.latest = None;
        shape
    }

    /// Counts the instances, up to [`Self::together`], that fit into `pool`. It checks the constraints only for one.
    pub(crate) fn copies(&self, view: View<'_>, agent: &Agent, pool: &Resources) -> usize {
        match self.fit(view, agent, pool, 0) {
            Err(_) => 0,
            Ok(_) if !self.is_gang => 1,
            Ok(_) => {
                let source = Source::Common(view.wire);
                let by_ports = source.ports(&self.needs, pool).checked_div(self.needs.ports.len());
                source.copies(&self.needs, pool).min(by_ports.unwrap_or(usize::MAX)).min(self.count)
            }
        }
    }

    /// Returns whether any waiting instance may go to an agent, whatever its properties.
    pub(crate) fn concerns(&self, agent: AgentId) -> bool {
        self.takes_new(agent) || self.pinned.iter().any(|it| it.agent == agent)
    }

    pub(crate) fn takes_new(&self, agent: AgentId) -> bool {
        self.count > 0 && self.agents.as_ref().is_none_or(|agents| agents.contains(&agent))
    }

    /// Rules out most pools that are too small, without allocating.
    pub(crate) fn may_fit(&self, pool: &Quantities) -> bool {
        self.needs.total().named().all(|(name, needed)| pool.get(&name) >= needed)
    }

    /// Returns why an instance goes to an agent whatever the score, if it does.
    pub(crate) fn binding_ground(&self, agent: AgentId) -> Option<Criterion> {
        if self.site.is_some()
            || self.homes.contains(&agent)
            || self.pinned.iter().any(|pinned| pinned.agent == agent)
        {
            Some(Criterion::Data)
        } else if self.moved.is_some() {
            Some(Criterion::Move)
        } else {
            self.agents.as_ref().map(|_| Criterion::Required)
        }
    }

    /// Selects resources from `pool` for one waiting instance. Returns them, the rest of the pool, and the stateful
    /// instance if it is one that returns.
    pub(crate) fn fit(
        &self,
        view: View<'_>,
        agent: &Agent,
        pool: &Resources,
        seed: u64,
    ) -> Result<(Allocation, Resources, Option<Uuid>), Obstacle> {
        if agent.deactivated && view.cluster.is_in_maintenance(agent.id) {
            return Err(Obstacle::Maintenance);
        }
        if !agent.connection.is_connected() || !agent.is_reachable() {
            return Err(Obstacle::Disconnected);
        }
        if !agent.is_active()
            || !view.settings.is_whitelisted(agent)
            || self.avoidance.excluded.contains(&agent.id)
        {
            return Err(Obstacle::Inactive);
        }
        if self.avoidance.full.contains(&agent.id) {
            return Err(Obstacle::DiskFull);
        }
        if let Some(lacking) = self.requirements.iter().find(|it| !it.is_met(agent)) {
            return Err(Obstacle::Lacks(*lacking));
        }
        if self.network.as_ref().is_some_and(|hosts| !hosts.contains_key(&agent.id)) {
            return Err(Obstacle::OffNetwork);
        }
        let mut obstacle = Obstacle::Inactive;
        for pinned in self.pinned.iter().filter(|it| it.agent == agent.id) {
            match Source::Reservation(&pinned.labels, &pinned.ports).take(&self.needs, pool, seed) {
                Ok((allocation, rest)) => return Ok((allocation, rest, Some(pinned.instance))),
                Err(shortage) => obstacle = Obstacle::Shortage(shortage),
            }
        }
        if !self.takes_new(agent.id) {
            return Err(obstacle);
        }
        self.admits(view, agent)?;
        if let Some(volume) = self.site.as_ref().and_then(|it| it.shortage(pool)) {
            return Err(Obstacle::Shortage(Shortage::Volume(volume.clone())));
        }
        let taken = Source::Common(view.wire).take(&self.needs, pool, seed);
        taken.map(|(allocation, rest)| (allocation, rest, None)).map_err(Obstacle::Shortage)
    }

    /// Checks the conditions for a new instance that do not depend on resources.
    pub(crate) fn admits(&self, view: View<'_>, agent: &Agent) -> Result<(), Obstacle> {
        if let Some(objection) = self.site.as_ref().and_then(|it| it.objection(agent.id)) {
            return Err(Obstacle::Volume(objection));
        }
        if self.homes.contains(&agent.id) {
            if super::spread::is_eligible(view, &self.needs.constraints, agent) {
                return Ok(());
            }
        } else if !self.homes.is_empty() && self.count <= self.homes.len() {
            return Err(Obstacle::Volume("without the files of its stopped container".into()));
        }
        // A per-agent service, and one with its volumes there, belongs on a machine for as long as the machine is up.
        if self.agents.is_none()
            && !matches!(self.site, Some(Site::Agent { .. }))
            && maintenance_period(view, agent.id).is_some_and(|it| it.contains(&view.now))
        {
            return Err(Obstacle::Maintenance);
        }
        let constraints = &self.needs.constraints;
        let region = agent.description.domain.as_ref().map(|domain| &domain.region);
        if view.settings.region.as_ref().zip(region).is_some_and(|(local, own)| local != own)
            && self.agents.is_none()
            && !constraints.iter().any(|it| it.field == Field::Region)
        {
            return Err(Obstacle::RemoteRegion);
        }
        let violated = self.spread.violated(view, constraints, agent);
        violated.map_or(Ok(()), |it| Err(Obstacle::Constraint(it.clone())))
    }

    /// Counts a result of [`Self::fit`] as placed.
    pub(crate) fn place(&mut self, view: View<'_>, agent: AgentId, pinned: Option<Uuid>) {
        if let Some(instance) = pinned {
            self.pinned.retain(|it| it.instance != instance);
            return;
        }
        self.count = self.count.saturating_sub(1);
        if let Some(position) = self.homes.iter().position(|home| *home == agent) {
            self.homes.remove(position);
        }
        self.avoidance.latest = None;
        self.spread.add(view, &self.needs, agent, false);
        if let Some(agents) = &mut self.agents {
            agents.remove(&agent);
        }
    }
}

/// Returns the resources of an agent that no task uses, including those on offer.
pub(crate) fn available(agent: &Agent) -> Resources {
    agent.total.without(&agent.used)
}

/// Sums the scalars of [`available`] that are not revocable.
pub(crate) fn regular_quantities(agent: &Agent) -> Quantities {
    Quantities::of(available(agent).iter().filter(|resource| !resource.revocable))
}

/// Sums the scalars of [`available`].
pub(crate) fn available_quantities(agent: &Agent) -> Quantities {
    let mut quantities = Quantities::of(&agent.total);
    agent.used.iter().filter(|it| !it.shared).for_each(|it| quantities.remove(it));
    quantities
}

/// Returns the period in which instances avoid an agent because of its maintenance window.
pub(crate) fn maintenance_period(view: View<'_>, agent: AgentId) -> Option<Range<Time>> {
    let window = view.cluster.unavailability(agent)?;
    let milliseconds = |nanoseconds: i64| u64::try_from(nanoseconds / 1_000_000).unwrap_or(0);
    let start = Time(milliseconds(window.start_ns));
    let end = start.after_ms(window.duration_ns.map_or(u64::MAX, milliseconds));
    Some(Time(start.0.saturating_sub(MAINTENANCE_LEAD_MS))..end)
}
