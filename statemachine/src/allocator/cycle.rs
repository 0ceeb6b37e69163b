//! One allocation cycle. Agents are visited in random order, and the first eligible framework is offered all free
//! resources available to its role. Roles below their quota guarantee get a pass of their own first.

use std::collections::BTreeSet;

use super::along::Along;
use super::candidate::{CandidateAgent, CandidateAgents, is_enough};
use super::free_resources::FreeResources;
use super::least::lacking;
use super::line::Lookout;
use super::search::{Round, Search, Taker};
use super::shuffle::shuffle;
use super::trace::{Skip, Trace};
use super::tree::Tree;
use crate::context::Context;
use crate::id::AgentId;
use crate::offer::OfferSpec;
use crate::quota::{Amounts, Headroom};
use crate::resources::{Quantities, Scalar};
use crate::state::State;

/// After how many offers a cycle ends, so that the journal's entry stays within a few MB. The next one
/// goes on, at once.
pub(crate) const OFFERS_PER_CYCLE_MAX: usize = 20_000;
/// After how many bytes of resources it ends.
pub(crate) const OFFER_BYTES_PER_CYCLE: usize = 5 << 20;

/// How much effort goes into matching agents with patterns before a cycle ends: some 20,000 host names with small ones.
/// Everybody waits meanwhile.
const EFFORT_PER_CYCLE: usize = 20_000;

/// What to offer to whom: a pure function of its arguments. Looks at `agents`, or at all.
pub fn allocate(
    state: &State,
    context: &Context,
    agents: Option<&[AgentId]>,
    trace: &mut impl Trace,
) -> Vec<OfferSpec> {
    run(state, context, (agents, &BTreeSet::new()), trace).0
}

/// The same, where pieces add up on `busy` agents, and whether the cycle ended before its time: the next one goes on.
pub(super) fn run(
    state: &State,
    context: &Context,
    (agents, busy): (Option<&[AgentId]>, &BTreeSet<AgentId>),
    trace: &mut impl Trace,
) -> (Vec<OfferSpec>, bool) {
    let settings = &*context.settings;
    let mut tree = Tree::new(state, settings, context.seed);
    if tree.is_empty() {
        return (Vec::new(), false);
    }
    let anything = [Amounts::new()];
    // who has a minimum of its own may want less than others
    let least: &[Amounts] = if tree.has_minimums() { &anything } else { &settings.offer_minimums };
    let mut lots = lots((state, context), agents, least, trace);
    let lacking = lacking(state, context, busy);
    lots.retain(|lot| !lacking.contains(&lot.agent.id));
    shuffle(&mut lots, context.seed);
    let headroom = Headroom::new(state);
    if !headroom.is_empty() {
        tree.open_accounts(&headroom);
    }
    let offers = Vec::with_capacity(lots.len().min(OFFERS_PER_CYCLE_MAX));
    let (round, bytes, effort) = (Round::Guarantees, 0, 0);
    let mut cycle = Cycle { tree, headroom, least, round, trace, offers, bytes, effort };
    for lot in &mut lots {
        if cycle.headroom.is_met() || cycle.is_full() {
            break;
        }
        cycle.give_out(lot);
    }
    cycle.round = Round::Shares;
    for lot in &mut lots {
        if cycle.is_full() {
            break;
        }
        cycle.give_out(lot);
    }
    let is_full = cycle.is_full();
    (cycle.offers, is_full)
}

/// Agents on which enough is free for any offer.
fn lots<'a>(
    (state, context): (&'a State, &'a Context),
    agents: Option<&[AgentId]>,
    least: &[Amounts],
    trace: &mut impl Trace,
) -> Vec<CandidateAgent<'a>> {
    let most = agents.map_or(state.book.free.len(), <[_]>::len);
    let (mut found, mut lots) = (Vec::with_capacity(most), CandidateAgents::new(state, context));
    let mut along = Along::new(&state.agents);
    let mut consider = |id: AgentId, free: Option<&Quantities>| {
        // Ranges and sets are counted later, so that this check need not load the agent.
        if !free.is_some_and(|free| is_enough(least, free, |_| Scalar(i64::MAX))) {
            trace.skipped(id, Skip::TooLittle);
        } else if let Some((_, agent)) = along
            .next(id)
            .filter(|(_, agent)| agent.is_active() && context.settings.is_whitelisted(agent))
        {
            found.push(lots.next(agent, free));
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
    /// What anybody wants at least.
    least: &'a [Amounts],
    round: Round,
    trace: &'a mut T,
    offers: Vec<OfferSpec>,
    /// What all that is offered takes in the journal.
    bytes: usize,
    /// How much went into matching agents with patterns.
    effort: usize,
}

impl<'s, T: Trace> Cycle<'_, 's, T> {
    fn is_full(&self) -> bool {
        self.offers.len() >= OFFERS_PER_CYCLE_MAX
            || self.bytes >= OFFER_BYTES_PER_CYCLE
            || self.effort >= EFFORT_PER_CYCLE
    }

    /// Gives out what is free on one agent; what nobody can take stays. What is revocable goes into
    /// offers of its own, so that taking it back rescinds nothing else (gaps 62).
    fn give_out(&mut self, lot: &mut CandidateAgent<'s>) {
        let free = std::mem::take(&mut lot.free);
        if !free.has_revocable() {
            lot.free = self.give_out_alike(lot, free);
            return;
        }
        let (revocable, firm) = free.parted();
        let firm = self.give_out_alike(lot, firm).into_resources();
        let mut left = self.give_out_alike(lot, revocable).into_resources();
        left.add_all(&firm);
        lot.free = left.into();
    }

    fn give_out_alike(
        &mut self,
        lot: &CandidateAgent<'s>,
        mut left: FreeResources,
    ) -> FreeResources {
        while !left.is_empty() {
            let Some(taker) = self.taker(lot, &left) else { break };
            left = left.without(taker.1.resources());
            self.give(lot, taker);
        }
        left
    }

    fn give(&mut self, lot: &CandidateAgent<'s>, (seat, pile): Taker) {
        let Some(role) = self.tree.kind(seat.group).group().map(|group| group.role) else { return };
        let Some(framework) = self.tree.team(seat.group).map(|it| it.framework(seat.index)) else {
            return;
        };
        self.headroom.charge(self.tree.account(seat.group), &pile.counted());
        let charge = pile.charge();
        let (role, agent, resources) = (role.clone(), lot.agent.id, pile.into_resources());
        let offer = OfferSpec { framework, role, agent, resources };
        self.trace.offered(&offer, self.tree.share_of(seat));
        self.bytes += offer.resources.bytes();
        self.offers.push(offer);
        self.tree.charge(seat, &charge);
        if self.round == Round::Guarantees {
            self.tree.note_met(seat.group, &self.headroom);
        }
    }

    fn taker(&mut self, lot: &CandidateAgent<'s>, left: &FreeResources) -> Option<Taker> {
        let Self { tree, headroom, least, round, trace, effort, .. } = self;
        let (tree, headroom, round, trace) = (&*tree, &*headroom, *round, &mut **trace);
        let (lookout, waiting, mut spent) = (Lookout::ALL, Vec::new(), Vec::new());
        let sink = &mut spent;
        let search = Search {
            tree,
            headroom,
            least,
            round,
            trace,
            lot,
            left,
            effort,
            spent: sink,
            lookout,
            waiting,
        };
        let taker = search.taker();
        for (group, names) in spent {
            self.tree.spend(group, names);
        }
        taker
    }
}
