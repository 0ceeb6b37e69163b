//! Sorts the frameworks of one role by share. Sorting is lazy, because most cycles allocate to few roles.

use std::borrow::Cow;

use super::overuse::Overuse;
use super::queue::{Position, Queue};
use super::sampler::Sampler;
use crate::model::allocation::allocations::Holding;
use crate::model::allocation::roster::Members;
use crate::model::state::State;
use crate::types::id::{FrameworkId, Role};
use crate::types::resources::Quantities;

/// The frameworks of one role, in allocation order.
pub(super) struct FrameworkSorter<'a> {
    /// In the order of their wire ids, so that a lower index breaks ties.
    members: Vec<Member<'a>>,
    queue: Queue,
    /// Set if the random sorter replaces DRF.
    sampler: Option<Sampler>,
}

struct Member<'a> {
    framework: FrameworkId,
    /// Borrowed until the framework receives an offer, which most do not in a given cycle.
    held: Cow<'a, Quantities>,
    position: Position,
}

/// The allocation of a framework that has none.
static NOTHING: Quantities = Quantities::NONE;

impl<'a> FrameworkSorter<'a> {
    /// Sorts `members` by their allocations in the role at the given depth.
    pub(super) fn new(
        state: &'a State,
        (role, depth): (&Role, usize),
        members: &Members,
        total: &Quantities,
        sampler: Option<Sampler>,
        overuse: Option<&Overuse>,
    ) -> Self {
        let holdings: Vec<_> = state.book.held.in_role(role).collect();
        let mut next = 0;
        let member = |(index, framework): (usize, &FrameworkId)| {
            // Ids usually ascend with wire ids, so the next entry is the likely match.
            let is_next = holdings.get(next).is_some_and(|it| it.0 == *framework);
            let search = || holdings.binary_search_by_key(framework, |it| it.0).ok();
            let found = is_next.then_some(next).or_else(search);
            next = found.map_or(next, |at| at + 1);
            let held = found.map(|at| holdings[at].1);
            let offers = held.map_or(0, |held| held.offers_below(depth));
            let mut held = Cow::Borrowed(held.map_or(&NOTHING, |held| &held.quantities));
            let own = overuse.filter(|overuse| overuse.framework == *framework);
            if let Some(more) = own.and_then(|overuse| overuse.roles.get(role)) {
                held.to_mut().add_all(more);
            }
            let mut member = Member { framework: *framework, held, position: (0, offers, index) };
            member.update_key(total, sampler);
            member
        };
        let members: Vec<_> = members.values().enumerate().map(member).collect();
        let queue = members.iter().map(|member| member.position).collect::<Vec<_>>().into();
        Self { members, queue, sampler }
    }

    /// Returns the members' indexes in allocation order.
    pub(super) fn in_order(&self) -> impl Iterator<Item = usize> + '_ {
        self.queue.iter().map(|position| position.2)
    }

    /// Returns the framework at an index.
    pub(super) fn framework(&self, index: usize) -> FrameworkId {
        self.members[index].framework
    }

    /// Returns a member's dominant share.
    pub(super) fn share(&self, index: usize, total: &Quantities) -> f64 {
        self.members[index].held.share_of(total)
    }

    /// Adds an offer to a member's allocation and repositions the member.
    pub(super) fn charge(
        &mut self,
        index: usize,
        charge: &Holding,
        (depth, total): (usize, &Quantities),
    ) {
        let member = &mut self.members[index];
        self.queue.remove(&member.position);
        member.held.to_mut().add_all(&charge.quantities);
        member.position.1 += charge.offers_below(depth);
        member.update_key(total, self.sampler);
        self.queue.insert(member.position);
    }
}

impl Member<'_> {
    /// Recomputes the sort key after the allocation has changed.
    fn update_key(&mut self, total: &Quantities, sampler: Option<Sampler>) {
        let (last, _, index) = self.position;
        self.position.0 = match sampler {
            None => self.held.share_of(total).to_bits(),
            Some(sampler) => sampler.next_arrival(index, last, 1.0),
        };
    }
}
