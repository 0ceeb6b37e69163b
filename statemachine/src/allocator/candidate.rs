//! The properties of an agent that determine which frameworks may be offered its resources.

use std::borrow::Cow;
use std::cell::Cell;

use super::exclusions::Hold;
use super::free_resources::FreeResources;
use super::overuse::Overuse;
use super::trace::Obstacle;
use super::tree::Client;
use crate::model::agent::Agent;
use crate::model::allocation::cursor::AgentCursor;
use crate::model::allocation::filters::{AgentFilters, blocks};
use crate::model::allocation::rotation::{ResourceClass, Turn, Turns};
use crate::model::allocation::state::AllocatorState;
use crate::model::context::Context;
use crate::model::framework::Framework;
use crate::model::offer::Offer;
use crate::model::quota::{Amounts, counts, self_and_ancestors};
use crate::model::settings::LeaderSettings;
use crate::model::state::State;
use crate::types::capability::framework as capability;
use crate::types::id::{AgentId, FrameworkId, Role};
use crate::types::resources::{Name, Quantities, Resource, Resources, Scalar, Value};
use crate::types::time::Time;

/// Builds a [`CandidateAgent`] for each agent, in ascending id order.
pub(super) struct CandidateAgents<'a> {
    book: &'a AllocatorState,
    state: &'a State,
    settings: &'a LeaderSettings,
    now: Time,
    turns: AgentCursor<'a, (AgentId, ResourceClass), Turn>,
    agent_filters: AgentCursor<'a, AgentId, AgentFilters>,
}

impl<'a> CandidateAgents<'a> {
    pub(super) fn new(state: &'a State, context: &'a Context) -> Self {
        let (book, settings, now) = (&state.book, &*context.settings, context.now);
        let (turns, agent_filters) = (book.turns.cursor(), book.filters.cursor());
        Self { book, state, settings, now, turns, agent_filters }
    }

    /// Returns the candidate for an agent. Precomputed `sums` avoid inspecting each resource on most agents
    /// (`docs/internals/decisions/allocation.md#data-layout`).
    pub(super) fn next(
        &mut self,
        agent: &'a Agent,
        sums: Option<&Quantities>,
    ) -> CandidateAgent<'a> {
        let settings = self.settings;
        let sums = sums.filter(|_| !self.book.special.contains(&agent.id));
        let may_have_gpus = settings.filter_gpu_resources && sums.is_none();
        let has_gpus = may_have_gpus && agent.total.scalar(&Name::Gpus) > Scalar(0);
        let master_region = settings.region.as_ref();
        let is_remote = master_region.is_some_and(|master_region| {
            let domain = agent.description.domain.as_ref();
            domain.is_some_and(|domain| domain.region != *master_region)
        });
        let turn = self.turns.next(agent.id);
        let turns = turn.is_some().then_some(&self.book.turns);
        let of_free = turn.filter(|((_, class), _)| *class == ResourceClass::Free);
        let of_free = of_free.and_then(|(_, turn)| turn.if_current(&unused(agent, sums)));
        CandidateAgent {
            agent,
            has_gpus,
            is_remote,
            settings,
            now: self.now,
            agent_filters: self
                .agent_filters
                .next(agent.id)
                .map(|(_, agent_filters)| agent_filters),
            holds: &[],
            spare_memory: None,
            state: self.state,
            has_limited_offer: Cell::new(false),
            of_free,
            turns,
            free: match sums {
                Some(sums) => FreeResources::plain(agent.free(), sums.clone()),
                None => agent.free().into(),
            },
        }
    }
}

/// Returns the quantities that no task uses. `free` can be given for an agent without special resources.
fn unused(agent: &Agent, free: Option<&Quantities>) -> Quantities {
    let Some(free) = free else { return agent.unused() };
    let mut unused = free.clone();
    unused.add_all(&Quantities::of(&agent.offered));
    debug_assert_eq!(unused, agent.unused(), "of agent {}", agent.id);
    unused
}

/// An agent and its free resources during an allocation cycle.
pub(super) struct CandidateAgent<'a> {
    pub(super) agent: &'a Agent,
    /// Whether the agent is withheld from frameworks without `GPU_RESOURCES`.
    has_gpus: bool,
    /// Whether the agent is in a different region than the masters.
    is_remote: bool,
    settings: &'a LeaderSettings,
    now: Time,
    pub(super) agent_filters: Option<&'a AgentFilters>,
    pub(super) holds: &'a [Hold],
    /// The framework that overuses memory here, and the unreserved thousandths that others can still be offered.
    spare_memory: Option<(FrameworkId, Cell<i64>)>,
    state: &'a State,
    /// Whether this cycle has offered a part of it to a role with a quota limit.
    has_limited_offer: Cell<bool>,
    /// The offer rotation for the agent's free resources.
    of_free: Option<&'a Turn>,
    /// All rotations, if the agent has any.
    turns: Option<&'a Turns>,
    /// The resources still free in this cycle.
    pub(super) free: FreeResources,
}

impl<'a> CandidateAgent<'a> {
    /// Keeps the overused memory out of further offers.
    pub(super) fn withhold(&mut self, overuse: Option<&Overuse>) {
        self.spare_memory = overuse.and_then(|overuse| {
            let used = overuse.memory.get(&self.agent.id)?;
            let free = self.agent.free().filtered(counts).scalar(&Name::Mem);
            Some((overuse.framework, Cell::new(free.0.saturating_sub(used.0))))
        });
    }

    /// Notes an offer of this cycle, and counts it against the memory that is not overused.
    pub(super) fn note_offer(&self, role: &Role, offered: &FreeResources) {
        self.has_limited_offer.set(self.has_limited_offer.get() || self.is_limited(role));
        if let Some((_, spare)) = &self.spare_memory {
            spare.set(spare.get().saturating_sub(offered.counted().get(&Name::Mem).0));
        }
    }

    /// Returns the default minimum allocatable resources.
    pub(super) fn minimums(&self) -> &'a [Amounts] {
        &self.settings.offer_minimums
    }

    /// Returns the part of the resources available to a role that the framework can be offered.
    pub(super) fn fit(
        &self,
        client: &Client<'_>,
        open: &FreeResources,
        insufficient: Obstacle,
    ) -> Result<FreeResources, Obstacle> {
        if !self.settings.is_whitelisted(self.agent) {
            return Err(Obstacle::Whitelist);
        }
        let minimums = client.minimums.unwrap_or(self.minimums());
        if !open.meets(minimums) || self.is_split(client, open) {
            return Err(insufficient);
        }
        let capabilities = client.capabilities;
        if self.has_gpus && !capabilities.has(capability::GPU_RESOURCES) {
            return Err(Obstacle::Gpus);
        }
        if self.is_remote && !capabilities.has(capability::REGION_AWARE) {
            return Err(Obstacle::Region);
        }
        let framework = client.framework;
        if !framework.constraints.allow(client.role, &self.agent.description) {
            return Err(Obstacle::Constraints);
        }
        let mut fit = open.supported_by(capabilities);
        if let Some(tenant) = framework.tenant() {
            // Such an agent cannot confine a container.
            if self.agent.description.is_apache_mesos() {
                return Err(Obstacle::Constraints);
            }
            if !fit.resources().iter().all(|resource| tenant.may_use(resource)) {
                fit = Cow::Owned(fit.resources().filtered(|it| tenant.may_use(it)).into());
            }
        }
        if let Some((_, spare)) = self.spare_memory.as_ref().filter(|it| it.0 != framework.id) {
            let capped = fit.resources().cut(|resource| {
                if resource.name != Name::Mem || !counts(resource) {
                    return Some(resource.clone());
                }
                let left = resource.value.thousandths().min(spare.get());
                (left > 0)
                    .then(|| Resource { value: Value::Scalar(Scalar(left)), ..resource.clone() })
            });
            fit = Cow::Owned(capped.into());
        }
        for hold in self.holds.iter().filter(|hold| hold.binds(framework.id, client.role)) {
            fit = Cow::Owned(hold.surplus(fit.resources()).into());
        }
        let lacks_some = matches!(fit, Cow::Owned(_));
        if fit.is_empty() || lacks_some && !fit.meets(minimums) {
            return Err(Obstacle::TooLittle);
        }
        let agent_filters =
            self.agent_filters.filter(|agent_filters| agent_filters.may_contain(framework.id));
        let blocks =
            |agent_filters| blocks(agent_filters, &client.key(), fit.resources(), self.now);
        if agent_filters.is_some_and(blocks) { Err(Obstacle::Filter) } else { Ok(fit.into_owned()) }
    }

    /// Returns whether `open` has CPUs without memory, or memory without CPUs, although the agent has the other unused: the role's
    /// limit withholds it, or it is offered to a role with a limit (`docs/internals/decisions/allocation.md#split-agents`).
    fn is_split(&self, client: &Client<'_>, open: &FreeResources) -> bool {
        let has = |name| open.quantities().get(name) > Scalar(0);
        let lacking = match (has(&Name::Cpus), has(&Name::Mem)) {
            (true, false) => Name::Mem,
            (false, true) => Name::Cpus,
            _ => return false,
        };
        // These frameworks have a use for one of the two, and so do operations on reservations and volumes.
        let can_use = client.minimums.is_some()
            || client.capabilities.has(capability::REVOCABLE_RESOURCES)
            || client.capabilities.has(capability::EVACUATES_TASKS);
        if can_use || !open.resources().iter().all(counts) {
            return false;
        }
        let has_lacking =
            |resources: &Resources| resources.iter().any(|it| it.name == lacking && counts(it));
        let offers = self.agent.offers.iter().filter_map(|id| self.state.offers.get(id));
        let holders: Vec<_> = offers.filter(|offer| has_lacking(&offer.resources)).collect();
        // A framework can merge its own offers.
        if holders.iter().any(|it| it.framework == client.framework.id && it.role == *client.role) {
            return false;
        }
        let is_cut = self.has_limited_offer.get() || self.is_limited(client.role);
        is_cut && has_lacking(&self.agent.free())
            || holders.iter().any(|it| self.is_limited(&it.role))
    }

    /// Returns whether a role or one of its ancestors has a limit on CPUs or memory.
    fn is_limited(&self, role: &Role) -> bool {
        let mut quotas =
            self_and_ancestors(role).filter_map(|role| self.state.quotas.get(&Role::from(role)));
        !self.state.quotas.is_empty()
            && quotas
                .any(|it| [Name::Cpus, Name::Mem].iter().any(|name| it.limits.contains_key(name)))
    }

    /// Returns the rotation of frameworks that have already declined the agent.
    pub(super) fn rotation(&self, class: ResourceClass) -> Option<&'a Turn> {
        let turns = self.turns?;
        if class == ResourceClass::Free {
            return self.of_free;
        }
        turns.of(self.agent.id, class)?.if_current(&self.agent.unused())
    }
}

/// Returns whether the framework, as currently configured, would be eligible for this offer.
pub(crate) fn is_eligible_for(
    (state, context): (&State, &Context),
    framework: &Framework,
    offer: &Offer,
) -> bool {
    let Some(agent) = state.agents.get(&offer.agent) else { return false };
    // Filters set after the offer was made do not apply to it.
    let candidate = CandidateAgent {
        agent_filters: None,
        ..CandidateAgents::new(state, context).next(agent, None)
    };
    let client = Client::new(framework, &offer.role);
    let fit = candidate.fit(&client, &offer.resources.clone().into(), Obstacle::TooLittle);
    framework.wants(&offer.role) && fit.is_ok_and(|fit| *fit.resources() == offer.resources)
}

/// Returns whether any of the minimums is met. `items` counts ranges and sets, which `quantities` omits.
pub(super) fn is_enough(
    minimums: &[Amounts],
    quantities: &Quantities,
    items: impl Fn(&Name) -> Scalar,
) -> bool {
    let has = |(name, amount): (&Name, &Scalar)| {
        quantities.get(name) >= *amount
            || matches!(name, Name::Ports | Name::Other(_)) && items(name) >= *amount
    };
    minimums.is_empty() || minimums.iter().any(|minimum| minimum.iter().all(has))
}
