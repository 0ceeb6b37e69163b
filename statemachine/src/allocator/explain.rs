//! Explains why a framework is or is not offered each agent. Uses the checks of the allocation cycle, so the two
//! cannot disagree.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::candidate::{CandidateAgent, CandidateAgents, is_enough};
use super::cycle;
use super::exclusions::{Exclusion, Exclusions};
use super::free_resources::FreeResources;
use super::headroom::{Bound, Headroom};
use super::trace::{Obstacle, Step};
use super::tree::{Client, Tree};
use crate::model::agent::Agent;
use crate::model::agent::lifecycle::DrainState;
use crate::model::allocation::filters::filtered_until;
use crate::model::context::Context;
use crate::model::framework::Framework;
use crate::model::quota::Amounts;
use crate::model::state::State;
use crate::types::id::{AgentId, FrameworkId, OfferId, Role};
use crate::types::resources::{Quantities, Resource, Resources, amount_of};
use crate::types::time::Time;

/// The framework, roles and agents to explain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// The framework.
    pub framework: FrameworkId,
    /// One of its roles; none for all.
    pub role: Option<Role>,
    /// One agent; none for all.
    pub agent: Option<AgentId>,
    /// Resources that an offer must contain, in addition to the usual minimum.
    pub needs: Amounts,
}

/// The explanation for one of a framework's roles.
#[derive(Clone, Debug, PartialEq)]
pub struct RoleAnswer {
    /// The role.
    pub role: Role,
    /// Whether the framework receives offers for the role.
    pub standing: Standing,
    /// The unweighted dominant share of the role and its descendants; none if no framework accepts offers for it.
    pub share: Option<f64>,
    /// The verdict for each agent; empty if the framework receives no offers.
    pub agents: Vec<(AgentId, Verdict)>,
}

/// Whether a framework receives offers for a role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The framework receives offers.
    Asking,
    /// The framework has suppressed the role.
    Suppressed,
    /// The framework is disconnected.
    Disconnected,
}

/// Why a framework is or is not offered one agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The framework holds this offer.
    Offered(OfferId),
    /// The next cycle makes the framework an offer.
    Next,
    /// The framework is eligible, and the random sorter picks the recipient in the next cycle.
    Drawn,
    /// The next cycle offers the agent to these frameworks, which come first by share or by guarantee. Empty if other
    /// offers of the cycle exhaust a quota.
    OthersFirst(Vec<(FrameworkId, Role)>),
    /// The agent is not offered to any framework.
    Inactive(Inactive),
    /// The agent would be unsuitable even if it were idle.
    Unfit(Obstacle),
    /// The agent would be suitable without the reservations for these roles.
    Reserved(Vec<Role>),
    /// The required resources are in offers or held by removed frameworks.
    Taken(Taken),
    /// Tasks use the required resources. The value is the unused, non-revocable quantity available to the role.
    Used(Quantities),
    /// An offer filter covers the resources until this time.
    Refused(Time),
    /// Quota leaves the role less than an offer requires.
    Bound(Bound),
}

/// The holders of resources that no active task uses and that the role could be offered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Taken {
    /// Outstanding offers, including the framework's own.
    pub offers: Vec<(FrameworkId, Role, OfferId)>,
    /// The wire ids of removed frameworks whose containers the agent has not stopped yet.
    pub over: Vec<Arc<str>>,
}

/// Why an agent is not offered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inactive {
    /// The agent is unreachable.
    Unreachable,
    /// The agent is disconnected.
    Disconnected,
    /// The agent is draining.
    Draining,
    /// The agent is drained.
    Drained,
    /// An operator deactivated the agent.
    Deactivated,
}

/// Explains the current allocation for each requested role. Returns nothing for an unknown framework or role.
pub fn explain(state: &State, context: &Context, question: &Question) -> Vec<RoleAnswer> {
    Exclusions::default().explain(state, context, question)
}

impl Exclusions {
    /// Explains the allocation without the excluded agents. [`Self::overriding`] completes their verdicts.
    pub fn explain(
        &self,
        state: &State,
        context: &Context,
        question: &Question,
    ) -> Vec<RoleAnswer> {
        let Some(framework) = state.frameworks.get(&question.framework) else { return Vec::new() };
        let mut steps = Vec::new();
        let agents = question.agent.as_ref().map(std::slice::from_ref);
        cycle::run(state, context, (agents, &BTreeSet::new()), self, &mut steps);
        let mut next: BTreeMap<AgentId, Vec<(FrameworkId, Role)>> = BTreeMap::new();
        for step in steps {
            if let Step::Offered(offer, _) = step {
                next.entry(offer.agent).or_default().push((offer.framework, offer.role));
            }
        }
        let (tree, headroom) = (
            Tree::new(state, &context.settings, context.seed, self.overuse.as_ref()),
            Headroom::with_borrowers(state, self),
        );
        let explainer = Explainer {
            state,
            context,
            question,
            framework,
            next,
            tree,
            headroom,
            exclusions: self,
        };
        let roles = framework.description.roles.iter();
        let roles =
            roles.filter(|role| question.role.as_ref().is_none_or(|explainer| explainer == *role));
        roles.map(|role| explainer.role(role)).collect()
    }

    /// Returns the exclusion of an agent if it takes precedence over `verdict`. An outstanding offer and an inactive
    /// agent come first. A claim is short, so it also yields to the causes that would remain after it.
    pub fn overriding(&self, agent: AgentId, verdict: &Verdict) -> Option<&Exclusion> {
        let comes_first = matches!(verdict, Verdict::Offered(_) | Verdict::Inactive(_));
        let is_permanent = matches!(verdict, Verdict::Unfit(_) | Verdict::Reserved(_));
        self.get(agent).filter(|it| !comes_first && (it.is_fault || !is_permanent))
    }
}

/// A query, with the data shared by all agents.
struct Explainer<'a> {
    state: &'a State,
    context: &'a Context,
    question: &'a Question,
    framework: &'a Framework,
    /// The recipients of each agent's free resources in the next cycle.
    next: BTreeMap<AgentId, Vec<(FrameworkId, Role)>>,
    tree: Tree<'a>,
    headroom: Headroom<'a>,
    exclusions: &'a Exclusions,
}

impl Explainer<'_> {
    fn role(&self, role: &Role) -> RoleAnswer {
        let standing = if !self.framework.connection.is_connected() {
            Standing::Disconnected
        } else if self.framework.suppressed.contains(role) {
            Standing::Suppressed
        } else {
            Standing::Asking
        };
        let agents = match (standing, self.question.agent) {
            (Standing::Suppressed | Standing::Disconnected, _) => Vec::new(),
            (Standing::Asking, Some(id)) => self.state.agents.get(&id).into_iter().collect(),
            (Standing::Asking, None) => self.state.agents.values().collect(),
        };
        let client = Client::new(self.framework, role);
        let verdict = |agent: &Arc<Agent>| (agent.id, self.verdict(&client, agent));
        RoleAnswer {
            standing,
            share: self.tree.role(role).map(|node| self.tree.share(node)),
            agents: agents.into_iter().map(verdict).collect(),
            role: role.clone(),
        }
    }

    /// Returns the verdict for one agent. Permanent causes take precedence over temporary ones.
    fn verdict(&self, client: &Client<'_>, agent: &Agent) -> Verdict {
        let role = client.role;
        let offers = agent.offers.iter().filter_map(|id| self.state.offers.get(id));
        let mut own = offers.filter(|it| it.framework == self.framework.id && it.role == *role);
        if let Some(offer) = own.find(|offer| self.suffices(&offer.resources)) {
            return Verdict::Offered(offer.id);
        }
        if let Some(cause) = inactive(agent) {
            return Verdict::Inactive(cause);
        }
        let mut candidate = CandidateAgents::new(self.state, self.context).next(agent, None);
        let agent_filters = candidate.agent_filters.take();
        let total = FreeResources::from(agent.total.clone());
        if let Err(cause) = self.fit(client, &candidate, &total.open_to(role)) {
            let is_reserved =
                cause == Obstacle::TooLittle && self.fit(client, &candidate, &total).is_ok();
            return if is_reserved {
                Verdict::Reserved(other_reserving_roles(role, agent))
            } else {
                Verdict::Unfit(cause)
            };
        }
        let free = candidate.free.open_to(role);
        if self.fit(client, &candidate, &free).is_err() {
            return self.taken(client, &candidate, agent);
        }
        let account = self.headroom.account(role);
        let cut = self.headroom.cut(account, free.resources(), &free.counted());
        let bound = cut.as_ref().map(|(_, cause)| *cause);
        let open = cut.map_or(free, |(part, _)| Cow::Owned(part.into()));
        if self.fit(client, &candidate, &open).is_err() {
            return bound.map_or(Verdict::Unfit(Obstacle::TooLittle), Verdict::Bound);
        }
        let open = open.into_owned();
        candidate.withhold(self.exclusions.overuse.as_ref());
        if self.fit(client, &candidate, &open).is_err() {
            let left = candidate.fit(client, &open, Obstacle::TooLittle).unwrap_or_default();
            return Verdict::Used(non_revocable(&left));
        }
        candidate.holds = self.exclusions.holds_on(agent.id);
        let Ok(fit) = self.fit(client, &candidate, &open) else {
            let binding = candidate.holds.iter().filter(|hold| hold.binds(self.framework.id, role));
            return Verdict::OthersFirst(binding.map(|hold| hold.holder.clone()).collect());
        };
        let now = self.context.now;
        let until =
            agent_filters.and_then(|it| filtered_until(it, &client.key(), fit.resources(), now));
        if let Some(until) = until {
            return Verdict::Refused(until);
        }
        let next = self.next.get(&agent.id).map_or_default(Vec::as_slice);
        if !next.is_empty() && self.context.settings.draws() {
            Verdict::Drawn
        } else if next.contains(&client.key()) {
            Verdict::Next
        } else {
            Verdict::OthersFirst(next.to_vec())
        }
    }

    /// Returns the verdict when too little is free: offers or removed frameworks hold the resources, or tasks use them.
    fn taken(&self, client: &Client<'_>, candidate: &CandidateAgent<'_>, agent: &Agent) -> Verdict {
        let role = client.role;
        let (mut idle, mut taken) = (candidate.free.resources().clone(), Taken::default());
        let open = |idle: &Resources| FreeResources::from(idle.clone()).open_to(role).into_owned();
        let is_sufficient = |idle: &Resources| self.fit(client, candidate, &open(idle)).is_ok();
        let offers = agent.offers.iter().filter_map(|id| self.state.offers.get(id));
        for offer in offers.filter(|it| role_may_have(role, &it.resources)) {
            idle.add_all(&offer.resources);
            taken.offers.push((offer.framework, offer.role.clone(), offer.id));
        }
        if is_sufficient(&idle) {
            return Verdict::Taken(taken);
        }
        for over in agent.lingering.values() {
            if over.holds.iter().any(|(_, held)| role_may_have(role, held)) {
                over.holds.iter().for_each(|(_, held)| idle.add_all(held));
                taken.over.push(over.wire_id.clone());
            }
        }
        if is_sufficient(&idle) {
            Verdict::Taken(taken)
        } else {
            Verdict::Used(non_revocable(&open(&idle)))
        }
    }

    /// Returns the resources that the framework could be offered, if they meet both its minimum and the query's needs.
    fn fit(
        &self,
        client: &Client<'_>,
        candidate: &CandidateAgent<'_>,
        open: &FreeResources,
    ) -> Result<FreeResources, Obstacle> {
        let fit = candidate.fit(client, open, Obstacle::TooLittle)?;
        if self.suffices(fit.resources()) { Ok(fit) } else { Err(Obstacle::TooLittle) }
    }

    fn suffices(&self, resources: &Resources) -> bool {
        let needs = std::slice::from_ref(&self.question.needs);
        is_enough(needs, &Quantities::of(resources), |name| amount_of(resources, name))
    }
}

fn non_revocable(free: &FreeResources) -> Quantities {
    Quantities::of(free.resources().iter().filter(|it| !it.revocable))
}

/// Returns the roles whose reservations on the agent are unavailable to `role`.
fn other_reserving_roles(role: &Role, agent: &Agent) -> Vec<Role> {
    let reserved = agent.total.iter().filter_map(Resource::role);
    let other_reserving_roles: BTreeSet<_> =
        reserved.filter(|other| !role.is_within(other)).collect();
    other_reserving_roles.into_iter().cloned().collect()
}

/// Returns whether any of the resources could be offered to the role.
fn role_may_have(role: &Role, resources: &Resources) -> bool {
    !FreeResources::from(resources.clone()).open_to(role).is_empty()
}

fn inactive(agent: &Agent) -> Option<Inactive> {
    if agent.unreachable_since.is_some() {
        return Some(Inactive::Unreachable);
    }
    if !agent.connection.is_active() {
        return Some(Inactive::Disconnected);
    }
    let cause = match agent.drain.as_ref().map(|drain| drain.state) {
        Some(DrainState::Draining) => Inactive::Draining,
        Some(DrainState::Drained) => Inactive::Drained,
        None => Inactive::Deactivated,
    };
    (!agent.is_active()).then_some(cause)
}
