//! Explains why a framework is or is not offered each agent. Uses the checks of the allocation cycle, so the two
//! cannot disagree.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::candidate::{CandidateAgent, CandidateAgents, is_enough};
use super::cycle::allocate;
use super::filters::refused_until;
use super::free_resources::FreeResources;
use super::trace::{Obstacle, Step};
use super::tree::{Client, Tree};
use crate::agent::{Agent, DrainState};
use crate::context::Context;
use crate::framework::Framework;
use crate::id::{AgentId, FrameworkId, OfferId, Role};
use crate::quota::{Amounts, Bound, Headroom};
use crate::resources::{Quantities, Resource, Resources, amount_of};
use crate::state::State;
use crate::time::Time;

/// What is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// Of whom.
    pub framework: FrameworkId,
    /// For which of its roles; none for all.
    pub role: Option<Role>,
    /// On which agent; none for all.
    pub agent: Option<AgentId>,
    /// What an offer would have to have, beside the usual minimum.
    pub needs: Amounts,
}

/// How a framework stands in one of its roles.
#[derive(Clone, Debug, PartialEq)]
pub struct RoleAnswer {
    /// The role.
    pub role: Role,
    /// Whether offers are made to it at all.
    pub standing: Standing,
    /// The dominant share of the role with all below it, before its weight; none while nobody takes
    /// offers for it.
    pub share: Option<f64>,
    /// What stands between it and each agent; empty if no offers are made to it.
    pub agents: Vec<(AgentId, Verdict)>,
}

/// Whether offers are made to a framework for a role at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// They are.
    Asking,
    /// It has suppressed the role (semantics 110).
    Suppressed,
    /// It is not connected.
    Disconnected,
}

/// What stands between a framework and one agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing: it has this offer.
    Offered(OfferId),
    /// Nothing: the next cycle makes an offer.
    Next,
    /// Nothing but chance: the next cycle draws who is offered it.
    Drawn,
    /// The next cycle makes an offer, but to these, who come before it by their shares or by what
    /// they are guaranteed; to nobody, if other offers of the cycle use up what a quota allows.
    OthersFirst(Vec<(FrameworkId, Role)>),
    /// Nothing of the agent is offered to anybody.
    Inactive(Inactive),
    /// It would not do even if nothing of it were in use.
    Unfit(Obstacle),
    /// It would, but for what is reserved for these roles.
    Reserved(Vec<Role>),
    /// Others would have to give back what it could take.
    Taken(Taken),
    /// Tasks would have to end: no more than this is not in use, as far as the role may have it.
    Used(Quantities),
    /// It refused as much or more until then (semantics 107).
    Refused(Time),
    /// Quotas leave it less than an offer needs (semantics 181).
    Bound(Bound),
}

/// Who has what is not just in use, as far as that could be offered for the role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Taken {
    /// Offers, those of the framework itself among them.
    pub offers: Vec<(FrameworkId, Role, OfferId)>,
    /// Frameworks that are over, by their ids on the wire: the agent has yet to end what they ran.
    pub over: Vec<Arc<str>>,
}

/// Why nothing of an agent is offered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inactive {
    /// It has not been heard of for so long that its tasks count as unreachable.
    Unreachable,
    /// It is not connected.
    Disconnected,
    /// It is being drained.
    Draining,
    /// It is drained.
    Drained,
    /// An operator deactivated it.
    Deactivated,
}

/// Answers for the state as it is, each role of the framework that is asked for. Empty if there is no
/// such framework, or it has no such role.
pub fn explain(state: &State, context: &Context, question: &Question) -> Vec<RoleAnswer> {
    let Some(framework) = state.frameworks.get(&question.framework) else { return Vec::new() };
    let mut steps = Vec::new();
    allocate(state, context, question.agent.as_ref().map(std::slice::from_ref), &mut steps);
    let mut next: BTreeMap<AgentId, Vec<(FrameworkId, Role)>> = BTreeMap::new();
    for step in steps {
        if let Step::Offered(offer, _) = step {
            next.entry(offer.agent).or_default().push((offer.framework, offer.role));
        }
    }
    let (tree, headroom) =
        (Tree::new(state, &context.settings, context.seed), Headroom::new(state));
    let asked = Asked { state, context, question, framework, next, tree, headroom };
    let roles = framework.description.roles.iter();
    let roles = roles.filter(|role| question.role.as_ref().is_none_or(|asked| asked == *role));
    roles.map(|role| asked.role(role)).collect()
}

/// A question, with what is the same for all agents.
struct Asked<'a> {
    state: &'a State,
    context: &'a Context,
    question: &'a Question,
    framework: &'a Framework,
    /// To whom the next cycle offers what is free on each agent.
    next: BTreeMap<AgentId, Vec<(FrameworkId, Role)>>,
    tree: Tree<'a>,
    headroom: Headroom<'a>,
}

impl Asked<'_> {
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

    /// What never changes is named before what time or others may change.
    fn verdict(&self, client: &Client<'_>, agent: &Agent) -> Verdict {
        let role = client.role;
        let offers = agent.offers.iter().filter_map(|id| self.state.offers.get(id));
        let mut own = offers.filter(|it| it.framework == self.framework.id && it.role == *role);
        if let Some(offer) = own.find(|offer| self.suffices(&offer.resources)) {
            return Verdict::Offered(offer.id);
        }
        if let Some(why) = inactive(agent) {
            return Verdict::Inactive(why);
        }
        let mut lot = CandidateAgents::new(self.state, self.context).next(agent, None);
        let refusals = lot.refusals.take();
        let total = FreeResources::from(agent.total.clone());
        if let Err(why) = self.fit(client, &lot, &total.open_to(role)) {
            let is_reserved = why == Obstacle::TooLittle && self.fit(client, &lot, &total).is_ok();
            return if is_reserved {
                Verdict::Reserved(others(role, agent))
            } else {
                Verdict::Unfit(why)
            };
        }
        let free = lot.free.open_to(role);
        if self.fit(client, &lot, &free).is_err() {
            return self.taken(client, &lot, agent);
        }
        let account = self.headroom.account(role);
        let cut = self.headroom.cut(account, free.resources(), &free.counted());
        let bound = cut.as_ref().map(|(_, why)| *why);
        let open = cut.map_or(free, |(part, _)| Cow::Owned(part.into()));
        let Ok(fit) = self.fit(client, &lot, &open) else {
            return bound.map_or(Verdict::Unfit(Obstacle::TooLittle), Verdict::Bound);
        };
        let now = self.context.now;
        let until = refusals.and_then(|it| refused_until(it, &client.key(), fit.resources(), now));
        if let Some(until) = until {
            return Verdict::Refused(until);
        }
        let next = self.next.get(&agent.id).map(Vec::as_slice).unwrap_or_default();
        if !next.is_empty() && self.context.settings.draws() {
            Verdict::Drawn
        } else if next.contains(&client.key()) {
            Verdict::Next
        } else {
            Verdict::OthersFirst(next.to_vec())
        }
    }

    /// Who has what it would need, if it is not in use: offers that may still be refused, and what agents have yet to end.
    fn taken(&self, client: &Client<'_>, lot: &CandidateAgent<'_>, agent: &Agent) -> Verdict {
        let role = client.role;
        let (mut idle, mut taken) = (lot.free.resources().clone(), Taken::default());
        let open = |idle: &Resources| FreeResources::from(idle.clone()).open_to(role).into_owned();
        let would_do = |idle: &Resources| self.fit(client, lot, &open(idle)).is_ok();
        let offers = agent.offers.iter().filter_map(|id| self.state.offers.get(id));
        for offer in offers.filter(|it| role_may_have(role, &it.resources)) {
            idle.add_all(&offer.resources);
            taken.offers.push((offer.framework, offer.role.clone(), offer.id));
        }
        if would_do(&idle) {
            return Verdict::Taken(taken);
        }
        for over in agent.lingering.values() {
            if over.holds.iter().any(|(_, held)| role_may_have(role, held)) {
                over.holds.iter().for_each(|(_, held)| idle.add_all(held));
                taken.over.push(over.wire_id.clone());
            }
        }
        if would_do(&idle) {
            Verdict::Taken(taken)
        } else {
            Verdict::Used(open(&idle).quantities().clone())
        }
    }

    /// What the framework could take of these, if that is enough for an offer and for what is asked.
    fn fit(
        &self,
        client: &Client<'_>,
        lot: &CandidateAgent<'_>,
        open: &FreeResources,
    ) -> Result<FreeResources, Obstacle> {
        let fit = lot.fit(client, open, Obstacle::TooLittle)?;
        if self.suffices(fit.resources()) { Ok(fit) } else { Err(Obstacle::TooLittle) }
    }

    fn suffices(&self, resources: &Resources) -> bool {
        let needs = std::slice::from_ref(&self.question.needs);
        is_enough(needs, &Quantities::of(resources), |name| amount_of(resources, name))
    }
}

/// The roles that hold something of an agent which is not for this one.
fn others(role: &Role, agent: &Agent) -> Vec<Role> {
    let reserved = agent.total.iter().filter_map(Resource::role);
    let others: BTreeSet<_> = reserved.filter(|other| !role.is_within(other)).collect();
    others.into_iter().cloned().collect()
}

/// Whether some of these could be offered for this role.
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
    let why = match agent.drain.as_ref().map(|drain| drain.state) {
        Some(DrainState::Draining) => Inactive::Draining,
        Some(DrainState::Drained) => Inactive::Drained,
        None => Inactive::Deactivated,
    };
    (!agent.is_active()).then_some(why)
}
