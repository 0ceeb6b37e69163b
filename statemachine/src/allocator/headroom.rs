//! Computes how much more each role may be allocated, given its limits and the unmet guarantees of other roles.

use std::collections::BTreeSet;

use super::exclusions::Exclusions;
use super::role_index::Index;
use crate::model::quota::{Amounts, Quota, counts};
use crate::model::state::State;
use crate::types::id::{Role, TaskKey};
use crate::types::resources::{Name, Quantities, Resource, Resources, Scalar, Value};

/// The state of all quotas during an allocation cycle. Unmet guarantees are summed per role, so the cost of an
/// allocation depends on the role's depth and not on the number of quotas.
#[derive(Debug)]
pub struct Headroom<'a> {
    /// Maps each role with a quota to its account. Descendants come after their ancestors.
    index: Index<'a>,
    /// For each account, the account of the nearest ancestor with a quota.
    above: Vec<Option<usize>>,
    /// One pool for each resource that any quota names.
    pools: Vec<Pool<'a>>,
    /// One cell for each account and pool, grouped by account.
    cells: Vec<Cell>,
    /// Whether any role with a quota is nested.
    has_nested: bool,
}

/// One resource in one account.
#[derive(Clone, Copy, Debug, Default)]
struct Cell {
    guaranteed: Option<i64>,
    limit: Option<i64>,
    consumed: i64,
    /// The part of `consumed` that borrowers use, which does not count towards the guarantee.
    borrowed: i64,
    /// The unmet guarantee of the subtree: the larger of the role's own shortfall and the sum for its descendants.
    needed: i64,
    /// The sum of the descendants' unmet guarantees.
    needed_below: i64,
}

#[derive(Debug)]
struct Pool<'a> {
    name: &'a Name,
    /// The total of all unmet guarantees.
    required: i64,
    /// The quantity that is free and can be offered.
    available: i64,
}

/// The reason that a role cannot be allocated more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// The limit of the role or an ancestor.
    Limit,
    /// The unmet guarantees of other roles.
    Guarantees,
}

impl<'a> Headroom<'a> {
    /// Computes the headroom of the current state.
    pub fn new(state: &'a State) -> Self {
        Self::with_borrowers(state, &Exclusions::default())
    }

    /// Computes the headroom, with the resources of [borrowers](Exclusions::lend) available for guarantees.
    pub fn with_borrowers(state: &'a State, exclusions: &Exclusions) -> Self {
        let mut headroom = Self::accounts_of(state);
        headroom.consume(state);
        headroom.credit_borrowers(state, exclusions);
        headroom.sum_up();
        if !headroom.is_met() {
            headroom.find_free(state);
        }
        headroom
    }

    /// Computes the headroom as if nothing were allocated.
    pub(crate) fn empty(state: &'a State) -> Self {
        let mut headroom = Self::accounts_of(state);
        headroom.sum_up();
        headroom
    }

    fn accounts_of(state: &'a State) -> Self {
        let quotas = &state.quotas;
        let limited = |quota: &'a Quota| quota.guarantees.keys().chain(quota.limits.keys());
        let names: BTreeSet<&'a Name> = quotas.values().flat_map(limited).collect();
        let pool = |name| Pool { name, required: 0, available: 0 };
        let mut headroom = Self {
            index: Index::with_capacity(quotas.len()),
            above: Vec::with_capacity(quotas.len()),
            cells: Vec::with_capacity(quotas.len() * names.len()),
            pools: names.into_iter().map(pool).collect(),
            has_nested: false,
        };
        for (account, (role, quota)) in quotas.iter().enumerate() {
            headroom.has_nested |= role.contains('/');
            headroom.above.push(headroom.index.above(role));
            headroom.index.push(role, account);
            headroom.cells.extend(headroom.pools.iter().map(|pool| Cell::new(quota, pool.name)));
        }
        headroom
    }

    /// Adds each quota's consumption; see [`State::consumption`].
    fn consume(&mut self, state: &State) {
        if self.is_empty() {
            return;
        }
        let index = std::mem::take(&mut self.index);
        let mut find = index.cursor();
        let mut closest = |role: &Role| find.get(role).or_else(|| index.above(role));
        for (role, holding) in state.book.held.by_role() {
            self.add(closest(role), &holding.counted());
        }
        for (role, reserved) in &state.book.reserved {
            self.add(index.get(role).or_else(|| index.above(role)), reserved);
        }
        self.index = index;
    }

    fn credit_borrowers(&mut self, state: &State, exclusions: &Exclusions) {
        let has_guarantees = || self.cells.iter().any(|cell| cell.guaranteed.is_some());
        let Some((framework, ids)) = exclusions.borrowers.as_ref().filter(|_| has_guarantees())
        else {
            return;
        };
        for id in ids {
            let key = TaskKey { framework: *framework, task: id.clone() };
            let Some(task) = state.tasks.get(&key).filter(|task| task.holds()) else { continue };
            let counted = Quantities::of(task.resources.iter().filter(|it| counts(it)));
            let is_active = state.agents.get(&task.agent).is_some_and(|agent| agent.is_active());
            for slot in 0..self.pools.len() {
                let amount = self.pools[slot].of(&counted);
                if is_active {
                    self.pools[slot].available += amount;
                }
                let mut account = self.account(&task.role);
                while let Some(at) = account {
                    if let Some(cell) = self.cell_mut(at, slot) {
                        cell.borrowed += amount;
                    }
                    account = self.above(at);
                }
            }
        }
    }

    /// Adds consumption to an account and its ancestors.
    fn add(&mut self, mut account: Option<usize>, more: &Quantities) {
        while let Some(at) = account {
            for slot in 0..self.pools.len() {
                let more = self.pools[slot].of(more);
                if let Some(cell) = self.cell_mut(at, slot) {
                    cell.consumed += more;
                }
            }
            account = self.above(at);
        }
    }

    /// Computes the unmet guarantees, from the leaves up.
    fn sum_up(&mut self) {
        for at in (0..self.above.len()).rev() {
            self.update_needs(at);
        }
    }

    /// Recomputes an account's unmet guarantees, and propagates the difference to its parent account or to the pool.
    fn update_needs(&mut self, at: usize) {
        let above = self.above(at);
        for slot in 0..self.pools.len() {
            let Some(cell) = self.cell_mut(at, slot) else { continue };
            let grown = cell.shortfall().max(cell.needed_below) - cell.needed;
            cell.needed += grown;
            match above.and_then(|above| self.cell_mut(above, slot)) {
                Some(cell) => cell.needed_below += grown,
                None => self.pools[slot].required += grown,
            }
        }
    }

    fn find_free(&mut self, state: &State) {
        let free = state.free_for_quotas();
        for pool in &mut self.pools {
            pool.available += free.get(pool.name).0;
        }
    }

    /// Returns whether no role has a quota.
    pub fn is_empty(&self) -> bool {
        self.index.is_empty()
    }

    /// Returns whether every guarantee is met.
    pub fn is_met(&self) -> bool {
        self.pools.iter().all(|pool| pool.required == 0)
    }

    /// Returns, for each resource, how far the unmet guarantees exceed the free quantity.
    pub(crate) fn shortfall(&self) -> impl Iterator<Item = (&Name, Scalar)> {
        let lacks = |pool: &Pool<'a>| pool.required - pool.available;
        let shortfall = self.pools.iter().filter(move |pool| lacks(pool) > 0);
        shortfall.map(move |pool| (pool.name, Scalar(lacks(pool))))
    }

    /// Returns a role's account: its own, or that of the nearest ancestor with a quota.
    pub fn account(&self, role: &str) -> Option<usize> {
        self.index.get(role).or_else(|| self.index.above(role))
    }

    /// Returns a faster form of [`Self::account`] for roles that are looked up in name order.
    pub(crate) fn accounts(&self) -> impl FnMut(&str) -> Option<usize> {
        let mut find = self.index.cursor();
        move |role| find.get(role).or_else(|| self.index.above(role))
    }

    /// Returns whether any of the resources is needed for an unmet guarantee.
    pub fn requires(&self, resources: &Resources) -> bool {
        let is_required = |pool: &Pool<'a>| {
            pool.required > 0 && resources.iter().any(|it| it.name == *pool.name && counts(it))
        };
        self.pools.iter().any(is_required)
    }

    /// Returns whether the account has an unmet guarantee for any of the resources.
    pub fn is_due(&self, account: Option<usize>, resources: &Resources) -> bool {
        let mut counted = resources.iter().filter(|it| counts(it));
        counted.any(|it| self.slot(&it.name).is_some_and(|slot| self.due(account, slot) > 0))
    }

    /// Returns whether a top-level role with this account, or any descendant, has an unmet guarantee.
    pub fn may_be_due(&self, account: Option<usize>, role: &str) -> bool {
        let needs = |at: usize| self.cells_of(at).iter().any(|cell| cell.needed > 0);
        match account {
            Some(at) => needs(at), // The account includes its descendants.
            None => self.has_nested && self.index.below(role).any(needs),
        }
    }

    /// Reduces `free` to what the account may be offered, and returns the result with the bound that applied; none if
    /// nothing is removed. `counted` is the part that counts against quota. Reserved, revocable and non-scalar
    /// resources are never reduced, and indivisible ones are kept or removed whole.
    pub fn cut(
        &self,
        account: Option<usize>,
        free: &Resources,
        counted: &Quantities,
    ) -> Option<(Resources, Bound)> {
        let fits = |(slot, pool): (usize, &Pool<'a>)| {
            let (requested, allowance) = (pool.of(counted), self.allowance_of(account, slot));
            requested == 0 || allowance.is_none_or(|(allowance, _)| allowance.0 >= requested)
        };
        if self.pools.iter().enumerate().all(fits) {
            return None;
        }
        let mut taken = Quantities::default();
        let mut bound = None;
        let given = free.cut(|resource| {
            let Value::Scalar(amount) = resource.value else { return Some(resource.clone()) };
            let allowance = self.allowance(account, &resource.name).filter(|_| counts(resource));
            let Some((allowance, limiting_bound)) = allowance else {
                return Some(resource.clone());
            };
            let left = Scalar(allowance.0 - taken.get(&resource.name).0);
            let part = if left >= amount {
                resource.clone()
            } else {
                bound = Some(limiting_bound);
                if resource.is_indivisible() || left <= Scalar(0) {
                    return None;
                }
                Resource { value: Value::Scalar(left), ..resource.clone() }
            };
            taken.add(&part);
            Some(part)
        });
        bound.map(|bound| (given, bound))
    }

    /// Returns the resources that the account has exhausted. They stay exhausted for the rest of the cycle, because
    /// headroom only decreases.
    pub fn spent(&self, account: Option<usize>) -> impl Iterator<Item = &Name> {
        let is_exhausted = move |name: &&Name| {
            self.allowance(account, name).is_some_and(|(allowance, _)| allowance <= Scalar(0))
        };
        self.pools.iter().map(|pool| pool.name).filter(is_exhausted)
    }

    /// Records an allocation to an account.
    pub fn charge(&mut self, account: Option<usize>, counted: &Quantities) {
        if self.is_empty() {
            return;
        }
        for pool in &mut self.pools {
            pool.available -= pool.of(counted);
        }
        self.add(account, counted);
        let mut next = account;
        while let Some(at) = next {
            self.update_needs(at);
            next = self.above(at);
        }
    }

    /// Returns how much more of a resource the account may be allocated, and the bound; none if it is unbounded.
    pub fn allowance(&self, account: Option<usize>, name: &Name) -> Option<(Scalar, Bound)> {
        self.allowance_of(account, self.slot(name)?)
    }

    fn allowance_of(&self, account: Option<usize>, slot: usize) -> Option<(Scalar, Bound)> {
        let pool = self.pools.get(slot)?;
        let limits = self.self_and_ancestors(account, slot).filter_map(|cell| {
            let limit = cell.limit?;
            Some((Scalar(limit - cell.consumed), Bound::Limit))
        });
        let spare = (pool.required > 0).then(|| {
            let spare = (pool.available - pool.required).max(0);
            (Scalar(self.due(account, slot) + spare), Bound::Guarantees)
        });
        limits.chain(spare).min_by_key(|(allowance, _)| *allowance)
    }

    /// Returns a resource's cells for an account and its ancestors, innermost first.
    fn self_and_ancestors(
        &self,
        account: Option<usize>,
        slot: usize,
    ) -> impl Iterator<Item = &Cell> {
        let accounts = std::iter::successors(account, |at| self.above(*at));
        accounts.filter_map(move |at| self.cells_of(at).get(slot))
    }

    fn above(&self, account: usize) -> Option<usize> {
        self.above.get(account).copied()?
    }

    fn cells_of(&self, account: usize) -> &[Cell] {
        let slots = self.pools.len();
        self.cells.get(account * slots..(account + 1) * slots).unwrap_or_default()
    }

    fn cell_mut(&mut self, account: usize, slot: usize) -> Option<&mut Cell> {
        self.cells.get_mut(account * self.pools.len() + slot)
    }

    fn slot(&self, name: &Name) -> Option<usize> {
        self.pools.iter().position(|pool| pool.name == name)
    }

    /// Returns how much of a resource the account can be allocated while still reducing the unmet guarantees. A
    /// guarantee includes those of its descendants, so each level adds only what it needs beyond them.
    fn due(&self, account: Option<usize>, slot: usize) -> i64 {
        self.self_and_ancestors(account, slot).map(|cell| cell.needed - cell.needed_below).sum()
    }

    /// Returns the total of all unmet guarantees for a resource, in thousandths.
    pub(crate) fn needed(&self, name: &Name) -> i64 {
        self.slot(name).and_then(|slot| self.pools.get(slot)).map_or(0, |pool| pool.required)
    }

    /// Returns the unmet guarantee of a role's subtree for a resource.
    pub(crate) fn needs(&self, role: &str, name: &Name) -> i64 {
        let cell = self.index.get(role).zip(self.slot(name));
        let cell = cell.and_then(|(account, slot)| self.cells_of(account).get(slot));
        cell.map_or(0, |cell| cell.needed)
    }
}

impl Cell {
    fn new(quota: &Quota, name: &Name) -> Self {
        let amount = |amounts: &Amounts| amounts.get(name).map(|amount| amount.0);
        let (guaranteed, limit) = (amount(&quota.guarantees), amount(&quota.limits));
        Self { guaranteed, limit, ..Self::default() }
    }

    /// Returns the shortfall of the account's own guarantee.
    fn shortfall(&self) -> i64 {
        self.guaranteed.map_or(0, |it| (it - (self.consumed - self.borrowed)).max(0))
    }
}

impl Pool<'_> {
    /// Returns this pool's resource from `quantities`.
    fn of(&self, quantities: &Quantities) -> i64 {
        quantities.get(self.name).0
    }
}
