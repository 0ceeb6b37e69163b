//! One allocation cycle. Agents are visited in random order, and the first eligible framework is offered all free
//! resources available to its role. Roles below their quota guarantee get a pass of their own first.

use std::collections::BTreeSet;

use super::candidate::{CandidateAgent, CandidateAgents, is_enough};
use super::coalescing::below_minimum;
use super::exclusions::Exclusions;
use super::free_resources::FreeResources;
use super::headroom::Headroom;
use super::search::{Choice, Pass, Search};
use super::shuffle::shuffle;
use super::siblings::PartitionMask;
use super::trace::{Skip, Trace};
use super::tree::Tree;
use crate::model::allocation::cursor::AgentCursor;
use crate::model::context::Context;
use crate::model::offer::OfferSpec;
use crate::model::quota::Amounts;
use crate::model::state::State;
use crate::types::id::{AgentId, Role};
use crate::types::resources::{Quantities, Scalar};

/// The number of offers that ends a cycle, which keeps the journal entry within a few MB. The next cycle starts
/// immediately.
pub(crate) const OFFERS_PER_CYCLE_MAX: usize = 20_000;

/// The encoded size of offered resources that ends a cycle.
pub(crate) const OFFER_BYTES_PER_CYCLE: usize = 5 << 20;

/// The pattern matching effort that ends a cycle, about 20,000 hostnames with small patterns. The leader handles
/// nothing else during a cycle.
const EFFORT_PER_CYCLE: usize = 20_000;

/// Computes the offers for `agents`, or for all agents. A pure function of its arguments.
pub fn allocate(
    state: &State,
    context: &Context,
    agents: Option<&[AgentId]>,
    trace: &mut impl Trace,
) -> Vec<OfferSpec> {
    run(state, context, (agents, &BTreeSet::new()), &Exclusions::default(), trace).0
}

/// Like [`allocate`], but coalesces freed resources on `busy` agents, and skips the excluded ones. Also returns
/// whether a limit ended the cycle early.
pub(crate) fn run(
    state: &State,
    context: &Context,
    (agents, busy): (Option<&[AgentId]>, &BTreeSet<AgentId>),
    exclusions: &Exclusions,
    trace: &mut impl Trace,
) -> (Vec<OfferSpec>, bool) {
    let settings = &*context.settings;
    let mut tree = Tree::new(state, settings, context.seed, exclusions.overuse.as_ref());
    if tree.is_empty() {
        return (Vec::new(), false);
    }
    let anything = [Amounts::new()];
    // A framework's own minimum may be lower than the default.
    let lowest_minimums: &[Amounts] =
        if tree.has_minimums() { &anything } else { &settings.offer_minimums };
    let mut candidates = candidates((state, context), agents, exclusions, lowest_minimums, trace);
    let coalescing = below_minimum(state, context, busy);
    candidates.retain(|candidate| !coalescing.contains(&candidate.agent.id));
    shuffle(&mut candidates, context.seed);
    let headroom = Headroom::with_borrowers(state, exclusions);
    if !headroom.is_empty() {
        tree.open_accounts(&headroom);
    }
    let offers = Vec::with_capacity(candidates.len().min(OFFERS_PER_CYCLE_MAX));
    let (pass, bytes, effort) = (Pass::Guarantees, 0, 0);
    let demoted = state.book.hoarding.demoted(context.now);
    let mut cycle =
        Cycle { tree, headroom, lowest_minimums, demoted, pass, trace, offers, bytes, effort };
    for candidate in &mut candidates {
        if cycle.headroom.is_met() || cycle.is_full() {
            break;
        }
        cycle.allocate_agent(candidate);
    }
    cycle.pass = Pass::Shares;
    for candidate in &mut candidates {
        if cycle.is_full() {
            break;
        }
        cycle.allocate_agent(candidate);
    }
    let is_full = cycle.is_full();
    (cycle.offers, is_full)
}

/// Returns the agents with enough free resources for an offer.
fn candidates<'a>(
    (state, context): (&'a State, &'a Context),
    agents: Option<&[AgentId]>,
    exclusions: &'a Exclusions,
    lowest_minimums: &[Amounts],
    trace: &mut impl Trace,
) -> Vec<CandidateAgent<'a>> {
    let max = agents.map_or(state.book.free.len(), <[_]>::len);
    let (mut found, mut candidates) =
        (Vec::with_capacity(max), CandidateAgents::new(state, context));
    let mut cursor = AgentCursor::new(&state.agents);
    let mut consider = |id: AgentId, free: Option<&Quantities>| {
        // Ranges and sets are counted later, so that this check need not load the agent.
        if !free.is_some_and(|free| is_enough(lowest_minimums, free, |_| Scalar(i64::MAX))) {
            trace.skipped(id, Skip::TooLittle);
        } else if let Some((_, agent)) = cursor
            .next(id)
            .filter(|(_, agent)| agent.is_active() && context.settings.is_whitelisted(agent))
            .filter(|_| exclusions.get(id).is_none())
        {
            let mut candidate = candidates.next(agent, free);
            candidate.holds = exclusions.holds_on(id);
            candidate.withhold(exclusions.overuse.as_ref());
            found.push(candidate);
        } else {
            trace.skipped(id, Skip::Inactive);
        }
    };
    match agents {
        None => {
            for (id, free) in &state.book.free {
                consider(*id, Some(free));
            }
        }
        Some(agents) => {
            for id in agents.iter().collect::<BTreeSet<_>>() {
                consider(*id, state.book.free.get(id));
            }
        }
    }
    found
}

struct Cycle<'a, 's, T> {
    tree: Tree<'s>,
    headroom: Headroom<'s>,
    /// No framework accepts less than this.
    lowest_minimums: &'a [Amounts],
    /// The roles whose namespace's frameworks are offered only what no other framework is eligible for.
    demoted: BTreeSet<&'s Role>,
    pass: Pass,
    trace: &'a mut T,
    offers: Vec<OfferSpec>,
    /// The encoded size of the offered resources.
    bytes: usize,
    /// The pattern matching effort so far.
    effort: usize,
}

impl<'s, T: Trace> Cycle<'_, 's, T> {
    fn is_full(&self) -> bool {
        self.offers.len() >= OFFERS_PER_CYCLE_MAX
            || self.bytes >= OFFER_BYTES_PER_CYCLE
            || self.effort >= EFFORT_PER_CYCLE
    }

    /// Offers one agent's free resources. Revocable resources go into separate offers, so that rescinding them affects
    /// nothing else.
    fn allocate_agent(&mut self, candidate: &mut CandidateAgent<'s>) {
        let free = std::mem::take(&mut candidate.free);
        if !free.has_revocable() {
            candidate.free = self.allocate_pool(candidate, free);
            return;
        }
        let (revocable, regular) = free.split_revocable();
        let regular = self.allocate_pool(candidate, regular).into_resources();
        let mut left = self.allocate_pool(candidate, revocable).into_resources();
        left.add_all(&regular);
        candidate.free = left.into();
    }

    fn allocate_pool(
        &mut self,
        candidate: &CandidateAgent<'s>,
        mut left: FreeResources,
    ) -> FreeResources {
        while !left.is_empty() {
            let Some(choice) = self.choose(candidate, &left) else { break };
            left = left.without(choice.1.resources());
            self.make_offer(candidate, choice);
        }
        left
    }

    fn make_offer(&mut self, candidate: &CandidateAgent<'s>, (location, pool): Choice) {
        let Some(role) = self.tree.kind(location.group).group().map(|group| group.role) else {
            return;
        };
        let Some(framework) =
            self.tree.sorter(location.group).map(|it| it.framework(location.index))
        else {
            return;
        };
        self.headroom.charge(self.tree.account(location.group), &pool.counted());
        candidate.note_offer(role, &pool);
        let charge = pool.charge();
        let (role, agent, resources) = (role.clone(), candidate.agent.id, pool.into_resources());
        let offer = OfferSpec { framework, role, agent, resources };
        self.trace.offered(&offer, self.tree.share_of(location));
        self.bytes += offer.resources.bytes();
        self.offers.push(offer);
        self.tree.charge(location, &charge);
        if self.pass == Pass::Guarantees {
            self.tree.note_met(location.group, &self.headroom);
        }
    }

    fn choose(&mut self, candidate: &CandidateAgent<'s>, left: &FreeResources) -> Option<Choice> {
        self.search(candidate, left, true).or_else(|| {
            let has_demoted = self.pass == Pass::Shares && !self.demoted.is_empty();
            has_demoted.then(|| self.search(candidate, left, false))?
        })
    }

    fn search(
        &mut self,
        candidate: &CandidateAgent<'s>,
        left: &FreeResources,
        skips_demoted: bool,
    ) -> Option<Choice> {
        let Self { tree, headroom, lowest_minimums, demoted, pass, trace, effort, .. } = self;
        let (tree, headroom, pass, trace) = (&*tree, &*headroom, *pass, &mut **trace);
        let (mask, deferred, mut exhausted) = (PartitionMask::ALL, Vec::new(), Vec::new());
        let sink = &mut exhausted;
        let search = Search {
            tree,
            headroom,
            lowest_minimums,
            skipped: skips_demoted.then_some(&*demoted),
            pass,
            trace,
            candidate,
            left,
            effort,
            exhausted: sink,
            mask,
            deferred,
        };
        let choice = search.choose();
        for (group, names) in exhausted {
            self.tree.mark_exhausted(group, names);
        }
        choice
    }
}

/// Runs an allocation cycle.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allocate {
    /// The agents to allocate; none for all.
    pub agents: Option<Vec<AgentId>>,
    /// Agents whose freed resources are coalesced: they are not offered until every framework's minimum is met
    /// (`docs/internals/decisions/allocation.md#coalescing`).
    pub busy: BTreeSet<AgentId>,
}

impl Allocate {
    /// Returns a cycle limited to these agents.
    pub fn of(agents: Vec<AgentId>) -> Self {
        Self { agents: Some(agents), busy: BTreeSet::new() }
    }
}

impl Exclusions {
    /// Returns a cycle of the agents that can be offered, which are the candidates of an allocator module.
    pub fn candidates(&self, state: &State, cycle: &Allocate) -> Allocate {
        let mut cycle = cycle.clone();
        if !self.is_empty() {
            let agents = cycle.agents.get_or_insert_with(|| state.agents.keys().copied().collect());
            agents.retain(|agent| self.get(*agent).is_none());
        }
        cycle
    }
}
