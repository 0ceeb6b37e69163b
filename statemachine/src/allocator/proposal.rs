//! Validates the offers that an allocator module proposes. The module chooses the order; the eligibility and quota
//! checks are those of the built-in allocator, applied to the current state.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::candidate::{CandidateAgent, CandidateAgents};
use super::coalescing::below_minimum;
use super::cycle::{Allocate, OFFER_BYTES_PER_CYCLE, OFFERS_PER_CYCLE_MAX};
use super::exclusions::Exclusions;
use super::free_resources::FreeResources;
use super::headroom::Headroom;
use super::trace::Obstacle;
use super::tree::Client;
use crate::model::context::Context;
use crate::model::offer::OfferSpec;
use crate::model::quota::Amounts;
use crate::model::state::State;
use crate::types::changes::changes;
use crate::types::id::{AgentId, FrameworkId, Role};
use crate::types::resources::{Name, Quantities, Resource, Resources, Scalar, Value};

/// Eligibility checks after which a cycle ends, so that a module cannot stall the leader.
const CHECKS_PER_CYCLE_MAX: usize = 1_000_000;

/// The cost of matching a constraint pattern, in eligibility checks.
const CHECKS_PER_PATTERN: usize = 50;

/// Makes the valid offers among a module's proposals.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProposeOffers {
    /// The cycle that the module replaces. Agents outside it are ignored.
    pub cycle: Allocate,
    /// Applied in order.
    pub proposals: Vec<OfferProposal>,
}

/// Offers each agent's free resources to the recipients, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfferProposal {
    pub agents: Vec<AgentId>,
    pub recipients: Vec<Recipient>,
}

/// A framework in one of its roles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recipient {
    pub framework: FrameworkId,
    pub role: Role,
    /// Caps scalar resources per offer. Zero also withholds a range or set.
    pub at_most: Amounts,
}

/// Returns the agents and frameworks that were added, changed or removed. Shared structure is skipped.
pub fn changed_between(before: &State, after: &State) -> (Vec<AgentId>, BTreeSet<FrameworkId>) {
    let agents = changes(&before.agents, &after.agents).map(|it| *it.key);
    let frameworks = changes(&before.frameworks, &after.frameworks).map(|it| *it.key);
    let holders = before.book.held.differing(&after.book.held).into_iter().map(|it| it.0);
    (agents.collect(), frameworks.chain(holders).collect())
}

impl ProposeOffers {
    /// Returns the valid offers, and whether a limit ended the cycle early.
    pub(crate) fn validate(
        &self,
        state: &State,
        context: &Context,
        exclusions: &Exclusions,
    ) -> (Vec<OfferSpec>, bool) {
        let mut agents = self.candidates(state, context);
        agents.retain(|agent, _| exclusions.get(*agent).is_none());
        for (id, (candidate, _)) in &mut agents {
            candidate.holds = exclusions.holds_on(*id);
            candidate.withhold(exclusions.overuse.as_ref());
        }
        let minimums: &[Amounts] =
            if state.book.roster.has_minimums() { &[] } else { &context.settings.offer_minimums };
        let headroom = Headroom::with_borrowers(state, exclusions);
        let mut validator =
            Validator { state, headroom, minimums, offers: Vec::new(), bytes: 0, checks: 0 };
        for proposal in &self.proposals {
            for id in &proposal.agents {
                let Some((agent, pools)) = agents.get_mut(id) else { continue };
                for pool in pools {
                    validator.distribute(agent, pool, &proposal.recipients);
                }
            }
        }
        let is_full = validator.is_full();
        (validator.offers, is_full)
    }

    /// Returns the proposed agents that can be offered. Revocable resources are a separate pool, because they go into
    /// separate offers.
    fn candidates<'a>(
        &self,
        state: &'a State,
        context: &'a Context,
    ) -> BTreeMap<AgentId, (CandidateAgent<'a>, [FreeResources; 2])> {
        let mut ids: BTreeSet<_> =
            self.proposals.iter().flat_map(|it| &it.agents).copied().collect();
        if let Some(scope) = &self.cycle.agents {
            ids = scope.iter().copied().filter(|id| ids.contains(id)).collect();
        }
        let coalescing = below_minimum(state, context, &self.cycle.busy);
        let mut candidates = CandidateAgents::new(state, context);
        let candidate = |id: &AgentId| {
            let agent = state.agents.get(id).filter(|agent| agent.is_active())?;
            let mut agent = candidates.next(agent, Some(state.book.free.get(id)?));
            let (revocable, regular) = std::mem::take(&mut agent.free).split_revocable();
            Some((*id, (agent, [regular, revocable])))
        };
        ids.difference(&coalescing).filter_map(candidate).collect()
    }
}

struct Validator<'a> {
    state: &'a State,
    headroom: Headroom<'a>,
    /// No framework accepts less than this.
    minimums: &'a [Amounts],
    offers: Vec<OfferSpec>,
    bytes: usize,
    checks: usize,
}

impl Validator<'_> {
    fn is_full(&self) -> bool {
        self.offers.len() >= OFFERS_PER_CYCLE_MAX
            || self.bytes >= OFFER_BYTES_PER_CYCLE
            || self.checks >= CHECKS_PER_CYCLE_MAX
    }

    fn distribute(
        &mut self,
        agent: &CandidateAgent<'_>,
        pool: &mut FreeResources,
        recipients: &[Recipient],
    ) {
        for recipient in recipients {
            if pool.is_empty() || self.is_full() || !pool.meets(self.minimums) {
                return;
            }
            self.checks += 1;
            let Some(granted) = self.eligible(agent, pool, recipient) else { continue };
            self.headroom.charge(self.headroom.account(&recipient.role), &granted.counted());
            agent.note_offer(&recipient.role, &granted);
            let resources = granted.into_resources();
            *pool = std::mem::take(pool).without(&resources);
            self.bytes += resources.bytes();
            let (framework, role) = (recipient.framework, recipient.role.clone());
            self.offers.push(OfferSpec { framework, role, agent: agent.agent.id, resources });
        }
    }

    /// Returns the part of the pool that the recipient may be offered.
    fn eligible(
        &mut self,
        agent: &CandidateAgent<'_>,
        pool: &FreeResources,
        recipient: &Recipient,
    ) -> Option<FreeResources> {
        let Recipient { framework, role, at_most } = recipient;
        let framework = self.state.frameworks.get(framework)?;
        if !framework.connection.is_connected() || !framework.wants(role) {
            return None;
        }
        self.checks += CHECKS_PER_PATTERN * framework.constraints.effort(role);
        let mut open = pool.open_to(role);
        let account = self.headroom.account(role);
        if let Some((part, _)) = self.headroom.cut(account, open.resources(), &open.counted()) {
            open = Cow::Owned(part.into());
        }
        if !at_most.is_empty() {
            open = Cow::Owned(capped(open.resources(), at_most).into());
        }
        agent.fit(&Client::new(framework, role), &open, Obstacle::TooLittle).ok()
    }
}

fn capped(resources: &Resources, caps: &Amounts) -> Resources {
    let mut taken = Quantities::default();
    resources.cut(|resource| {
        let Some(cap) = caps.get(&resource.name) else { return Some(resource.clone()) };
        let mut left = cap.0 - taken.get(&resource.name).0;
        if resource.name == Name::Gpus {
            left -= left % 1000;
        }
        let is_split = resource.value.thousandths() > left;
        if left <= 0 || is_split && resource.is_indivisible() {
            return None;
        }
        let value = if is_split { Value::Scalar(Scalar(left)) } else { resource.value.clone() };
        let part = Resource { value, ..resource.clone() };
        taken.add(&part);
        Some(part)
    })
}
