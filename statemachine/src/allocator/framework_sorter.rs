//! Sorts the frameworks of one role by share. Sorting is lazy, because most cycles allocate to few roles.

use std::borrow::Cow;

use super::held::Holding;
use super::lottery::Lottery;
use super::queue::{Place, Queue};
use super::roster::Members;
use crate::id::{FrameworkId, Role};
use crate::resources::Quantities;
use crate::state::State;

/// See the module.
pub(super) struct FrameworkSorter<'a> {
    /// In the order of their wire ids, so that a lower index breaks ties.
    members: Vec<Member<'a>>,
    line: Queue,
    /// Decides, if shares do not.
    lottery: Option<Lottery>,
}

struct Member<'a> {
    framework: FrameworkId,
    /// Nothing is copied of those who are given nothing: most are not.
    held: Cow<'a, Quantities>,
    place: Place,
}

/// What who holds nothing holds.
static NOTHING: Quantities = Quantities::NONE;

impl<'a> FrameworkSorter<'a> {
    /// All of these, with what they hold in the role, which lies so deep.
    pub(super) fn new(
        state: &'a State,
        (role, depth): (&Role, usize),
        members: &Members,
        total: &Quantities,
        lottery: Option<Lottery>,
    ) -> Self {
        let holdings: Vec<_> = state.book.held.in_role(role).collect();
        let mut next = 0;
        let member = |(index, framework): (usize, &FrameworkId)| {
            // ids mostly grow as wire ids do, so that the next is the one that is looked for
            let is_next = holdings.get(next).is_some_and(|it| it.0 == *framework);
            let search = || holdings.binary_search_by_key(framework, |it| it.0).ok();
            let found = is_next.then_some(next).or_else(search);
            next = found.map_or(next, |at| at + 1);
            let held = found.map(|at| holdings[at].1);
            let offers = held.map_or(0, |held| held.offers_below(depth));
            let held = Cow::Borrowed(held.map_or(&NOTHING, |held| &held.quantities));
            let mut member = Member { framework: *framework, held, place: (0, offers, index) };
            member.settle(total, lottery);
            member
        };
        let members: Vec<_> = members.values().enumerate().map(member).collect();
        let line = members.iter().map(|member| member.place).collect::<Vec<_>>().into();
        Self { members, line, lottery }
    }

    /// Their indexes, who comes first first.
    pub(super) fn in_order(&self) -> impl Iterator<Item = usize> + '_ {
        self.line.iter().map(|place| place.2)
    }

    /// Who that is.
    pub(super) fn framework(&self, index: usize) -> FrameworkId {
        self.members[index].framework
    }

    /// The dominant share of one of them.
    pub(super) fn share(&self, index: usize, total: &Quantities) -> f64 {
        self.members[index].held.share_of(total)
    }

    /// So much goes to one of them, which moves back in the line.
    pub(super) fn charge(
        &mut self,
        index: usize,
        charge: &Holding,
        (depth, total): (usize, &Quantities),
    ) {
        let member = &mut self.members[index];
        self.line.remove(&member.place);
        member.held.to_mut().add_all(&charge.quantities);
        member.place.1 += charge.offers_below(depth);
        member.settle(total, self.lottery);
        self.line.insert(member.place);
    }
}

impl Member<'_> {
    /// Finds its place after its holdings have changed.
    fn settle(&mut self, total: &Quantities, lottery: Option<Lottery>) {
        let (last, _, index) = self.place;
        self.place.0 = match lottery {
            None => self.held.share_of(total).to_bits(),
            Some(lottery) => lottery.moment(index, last, 1.0),
        };
    }
}
