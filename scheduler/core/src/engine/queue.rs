//! The leader's order of waiting work.
//!
//! Entries that fit on the same agents form a class. A decision visits classes, so it does not get slower with the
//! number of entries.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use statemachine::{Role, Time};

use crate::model::{Amounts, Urgency, Version, Workload};
use crate::placement::Demand;

/// The number of classes that one decision considers. The periodic search reaches the rest.
pub(super) const DEPTH_MAX: usize = 1000;
/// The number of classes with equal amounts among which a new entry seeks its own.
const SIMILAR_CLASSES_MAX: usize = 8;
/// The number of classes that search again although they are not blocked.
const READY_SEARCHES_MAX: usize = 16;

pub(super) type ClassId = u64;

/// Orders the entries of one urgency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    /// The dominant share of the workload's tasks. It is zero for a promoted entry.
    usage: u64,
    /// Counts submissions and launches. It is negative for a promoted entry.
    sequence: i64,
}

/// The position of a class, which is that of its first entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) urgency: Reverse<Urgency>,
    turn: Turn,
    pub(super) class: ClassId,
}

const FRONT: Position = Position {
    urgency: Reverse(Urgency { priority: i32::MAX, is_replacement: true }),
    turn: Turn { usage: 0, sequence: i64::MIN },
    class: 0,
};

/// The waiting instances of one service, or tasks of one job.
#[derive(Debug)]
pub(super) struct Waiting {
    /// `None` for a job.
    pub(super) version: Option<Arc<Version>>,
    pub(super) demand: Demand,
    /// The earliest time at which it evicts tasks.
    pub(super) preempts_at: Time,
    /// The resources of the workload's tasks.
    pub(super) used: Amounts,
    turn: Turn,
    class: ClassId,
}

/// Entries with the same [`Demand::shape`].
#[derive(Debug)]
pub(super) struct Class {
    pub(super) shape: Demand,
    members: BTreeMap<Turn, Workload>,
    /// The number of waiting instances of all members.
    pub(super) instances: usize,
    /// Whether the last search found no agent.
    pub(super) is_blocked: bool,
    /// Whether the result of that search may have changed.
    pub(super) is_stale: bool,
    /// Whether offers that were declined earlier may suit it.
    pub(super) needs_revive: bool,
    /// The end of the pause after a search that found no victims.
    pub(super) preempts_at: Time,
}

/// What the entries of a class have in common, as far as it can be sorted.
type Key = (Urgency, Role, [i64; 5], Option<u64>, Option<Workload>);

/// All waiting work.
#[derive(Debug, Default)]
pub(super) struct Queue {
    entries: BTreeMap<Workload, Waiting>,
    classes: BTreeMap<ClassId, Class>,
    keys: BTreeSet<(Key, ClassId)>,
    ready: BTreeSet<Position>,
    blocked: BTreeSet<Position>,
    /// The classes of each role, with whether they are blocked.
    by_role: BTreeMap<Role, BTreeSet<(bool, Position)>>,
    /// The approximate size of the cluster, of which usages are shares.
    capacity: Amounts,
    /// The classes that must search for agents or victims.
    searches: BTreeSet<Position>,
    /// Numbers turns and classes.
    counter: i64,
}

impl Position {
    /// Compares the classes of two roles, between which urgency does not count.
    pub(super) fn cmp_turns(self, other: Self) -> std::cmp::Ordering {
        self.turn.cmp(&other.turn)
    }
}

impl Class {
    pub(super) fn position(&self, class: ClassId) -> Option<Position> {
        let (turn, _) = self.members.first_key_value()?;
        Some(Position { urgency: Reverse(self.shape.urgency()), turn: *turn, class })
    }

    /// Iterates over the members, in order.
    pub(super) fn members(&self) -> impl Iterator<Item = &Workload> {
        self.members.values()
    }
}

fn key(shape: &Demand) -> Key {
    let (role, amounts) = (shape.needs.role.clone(), shape.needs.total().all());
    (shape.urgency(), role, amounts, shape.duration_ms, shape.workload.clone())
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn get(&self, workload: &Workload) -> Option<&Waiting> {
        self.entries.get(workload)
    }

    pub(super) fn class(&self, class: ClassId) -> Option<&Class> {
        self.classes.get(&class)
    }

    pub(super) fn class_count(&self) -> usize {
        self.classes.len()
    }

    /// Returns the first entry of a class.
    pub(super) fn head(&self, class: ClassId) -> Option<(&Workload, &Waiting)> {
        self.entries.get_key_value(self.classes.get(&class)?.members().next()?)
    }

    /// Returns whether the last search found no agent for a workload.
    pub(super) fn is_blocked(&self, workload: &Workload) -> bool {
        self.get(workload).and_then(|it| self.class(it.class)).is_some_and(|it| it.is_blocked)
    }

    pub(super) fn services(&self) -> impl Iterator<Item = (&Workload, &Waiting)> {
        self.entries.iter().take_while(|(it, _)| matches!(it, Workload::Service(_)))
    }

    pub(super) fn classes(&self) -> impl Iterator<Item = &Class> {
        self.classes.values()
    }

    /// Iterates over the first classes that fit on no agent.
    pub(super) fn blocked(&self) -> impl Iterator<Item = Position> {
        self.blocked.iter().copied().take(DEPTH_MAX)
    }

    /// Iterates over the other classes behind a position.
    pub(super) fn ready(&self, after: Option<Position>) -> impl Iterator<Item = Position> {
        self.ready
            .range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
            .copied()
    }

    /// Returns the first class of a role that is not blocked.
    pub(super) fn first_ready(&self, role: &Role) -> Option<Position> {
        self.ready_in(role).next()
    }

    /// Iterates over the roles with waiting work.
    pub(super) fn roles(&self) -> impl Iterator<Item = &Role> {
        self.by_role.keys()
    }

    /// Iterates over the classes of a role that are not blocked.
    pub(super) fn ready_in(&self, role: &Role) -> impl Iterator<Item = Position> + use<'_> {
        let all = self.by_role.get(role).into_iter();
        all.flat_map(|classes| classes.range(..(true, FRONT))).map(|(_, position)| *position)
    }

    /// Iterates over the first classes of a role that fit on no agent.
    pub(super) fn blocked_in(&self, role: &Role) -> impl Iterator<Item = Position> + use<'_> {
        let all = self.by_role.get(role).into_iter();
        all.flat_map(|classes| classes.range((true, FRONT)..))
            .map(|(_, position)| *position)
            .take(DEPTH_MAX)
    }

    /// Orders an entry by the resources that its workload uses.
    pub(super) fn set_used(&mut self, id: &Workload, used: Amounts) {
        let Some(waiting) = self.entries.get_mut(id) else { return };
        waiting.used = used;
        let sequence = waiting.turn.sequence;
        self.set_turn(id, sequence);
    }

    /// Follows the size of the cluster. That reorders all entries, so a change of less than an eighth is ignored.
    pub(super) fn set_capacity(&mut self, capacity: Amounts) {
        let mut pairs = self.capacity.all().into_iter().zip(capacity.all());
        if pairs.any(|(known, new)| known.abs_diff(new) > known.unsigned_abs() / 8) {
            self.capacity = capacity;
            let all: Vec<(Workload, i64)> = self
                .entries
                .iter()
                .map(|(id, waiting)| (id.clone(), waiting.turn.sequence))
                .collect();
            for (id, sequence) in all {
                self.set_turn(&id, sequence);
            }
        }
    }

    /// Returns the dominant share of some resources, by which entries are ordered.
    pub(super) fn usage(&self, used: Amounts) -> u64 {
        if crate::planted("TurnsCountLaunches") { 0 } else { used.share_of(self.capacity) }
    }

    /// Adds or replaces the entry of a workload. A new one is the last of its urgency and usage.
    pub(super) fn set(&mut self, id: &Workload, version: Option<Arc<Version>>, demand: Demand) {
        if let Some(known) = self.entries.get_mut(id).filter(|it| it.demand == demand) {
            known.version = version;
            return;
        }
        let (was_blocked, shape) = (self.is_blocked(id), demand.shape());
        let earlier = self.entries.remove(id);
        let (turn, preempts_at, used) = match &earlier {
            Some(known) => (known.turn, known.preempts_at, known.used),
            None => (Turn { usage: 0, sequence: self.next() }, Time(0), Amounts::default()),
        };
        let class = self.find_class(&shape).unwrap_or_else(|| self.add_class(shape, was_blocked));
        let (kept, left) = match earlier {
            Some(it) if it.class == class => (it.demand.len(), None),
            other => (0, other),
        };
        self.change(class, |it| {
            it.members.insert(turn, id.clone());
            it.instances = it.instances + demand.len() - kept;
            it.needs_revive = true;
        });
        if let Some(earlier) = left {
            self.leave(&earlier);
        }
        self.entries
            .insert(id.clone(), Waiting { version, demand, preempts_at, used, turn, class });
        self.searches.extend(self.classes.get(&class).and_then(|it| it.position(class)));
    }

    /// Removes the entry of a workload. Returns whether it had one.
    pub(super) fn remove(&mut self, id: &Workload) -> bool {
        self.entries.remove(id).inspect(|it| self.leave(it)).is_some()
    }

    /// Counts instances as launched with `place`, and moves their workload behind the others that use as much.
    pub(super) fn launch(&mut self, id: &Workload, place: impl FnOnce(&mut Demand)) {
        let Some(waiting) = self.entries.get_mut(id) else { return };
        let (class, before) = (waiting.class, waiting.demand.len());
        place(&mut waiting.demand);
        let after = waiting.demand.len();
        waiting.used = waiting.used.plus((before - after) as i64, waiting.demand.needs.total());
        self.change(class, |it| it.instances -= before - after);
        self.refresh(class);
        if after == 0 {
            self.remove(id);
        } else {
            let turn = self.next();
            self.set_turn(id, turn);
        }
    }

    /// Moves a workload before the others of its urgency.
    pub(super) fn promote(&mut self, id: &Workload) {
        let turn = -self.next();
        self.set_turn(id, turn);
    }

    /// Gives all entries new turns, in the order of a key.
    pub(super) fn reorder<K: Ord>(&mut self, key: impl Fn(&Workload) -> K) {
        let mut all: Vec<Workload> = self.entries.keys().cloned().collect();
        all.sort_by_cached_key(key);
        for id in &all {
            let turn = self.next();
            self.set_turn(id, turn);
        }
    }

    pub(super) fn pause_preemption(&mut self, id: &Workload, until: Time) {
        if let Some(waiting) = self.entries.get_mut(id) {
            waiting.preempts_at = until;
        }
    }

    pub(super) fn resume_preemption(&mut self) {
        self.entries.values_mut().for_each(|it| it.preempts_at = Time(0));
        self.classes.values_mut().for_each(|it| it.preempts_at = Time(0));
    }

    /// Requests a search for a class.
    pub(super) fn search(&mut self, id: ClassId) {
        if let Some(class) = self.classes.get_mut(&id) {
            class.is_stale = true;
            self.searches.extend(class.position(id));
        }
    }

    /// Requests a search for a class, and new offers if it finds agents.
    pub(super) fn refresh(&mut self, id: ClassId) {
        if let Some(class) = self.classes.get_mut(&id) {
            class.needs_revive = true;
        }
        self.search(id);
    }

    /// Like [`Self::search`], for the class of a workload.
    pub(super) fn search_for(&mut self, id: &Workload) {
        if let Some(class) = self.get(id).map(|it| it.class) {
            self.search(class);
        }
    }

    /// Requests a search for the first classes that are not blocked, whose capacity other work may have taken.
    pub(super) fn search_ready(&mut self) {
        for position in self.ready(None).take(READY_SEARCHES_MAX).collect::<Vec<_>>() {
            self.search(position.class);
        }
    }

    /// Requests new offers for the first classes of a role that has returned its own.
    pub(super) fn refresh_role(&mut self, role: &Role) {
        for position in self.ready_in(role).take(READY_SEARCHES_MAX).collect::<Vec<_>>() {
            self.refresh(position.class);
        }
    }

    pub(super) fn search_all(&mut self) {
        self.classes.values_mut().for_each(|it| it.is_stale = true);
        self.searches = self.ready.union(&self.blocked).copied().collect();
    }

    pub(super) fn has_searches(&self) -> bool {
        !self.searches.is_empty()
    }

    /// Takes the first class that has requested a search.
    pub(super) fn next_search(&mut self) -> Option<ClassId> {
        self.searches.pop_first().map(|it| it.class)
    }

    /// Changes a class, and updates the indexes. A class without members is removed.
    pub(super) fn change(&mut self, id: ClassId, change: impl FnOnce(&mut Class)) {
        let Some(class) = self.classes.get_mut(&id) else { return };
        let before = (class.position(id), class.is_blocked);
        change(class);
        let after = (class.position(id), class.is_blocked);
        if before == after {
            return;
        }
        let (role, mut is_searching) = (&class.shape.needs.role, false);
        if let Some(position) = before.0 {
            self.blocked.remove(&position);
            self.ready.remove(&position);
            if let Some(classes) = self.by_role.get_mut(role) {
                classes.remove(&(before.1, position));
                if classes.is_empty() && after.0.is_none() {
                    self.by_role.remove(role);
                }
            }
            is_searching = self.searches.remove(&position);
        }
        let Some(position) = after.0 else {
            self.keys.remove(&(key(&class.shape), id));
            self.classes.remove(&id);
            return;
        };
        self.searches.extend(is_searching.then_some(position));
        self.by_role.entry(role.clone()).or_default().insert((class.is_blocked, position));
        if class.is_blocked {
            self.blocked.insert(position);
        } else {
            self.ready.insert(position);
        }
    }

    fn next(&mut self) -> i64 {
        self.counter += 1;
        self.counter
    }

    fn find_class(&self, shape: &Demand) -> Option<ClassId> {
        let similar = self.keys.range((key(shape), 0)..=(key(shape), ClassId::MAX));
        let mut similar = similar.take(SIMILAR_CLASSES_MAX).map(|(_, id)| *id);
        similar.find(|id| self.class(*id).is_some_and(|it| it.shape == *shape))
    }

    fn add_class(&mut self, shape: Demand, is_blocked: bool) -> ClassId {
        let (id, members) = (self.next() as ClassId, BTreeMap::new());
        self.keys.insert((key(&shape), id));
        let is_blocked = is_blocked || shape.is_preemptible;
        let (is_stale, needs_revive, preempts_at) = (true, true, Time(0));
        let class =
            Class { shape, members, instances: 0, is_blocked, is_stale, needs_revive, preempts_at };
        self.classes.insert(id, class);
        id
    }

    fn leave(&mut self, waiting: &Waiting) {
        self.change(waiting.class, |it| {
            it.members.remove(&waiting.turn);
            it.instances -= waiting.demand.len();
        });
    }

    fn set_turn(&mut self, id: &Workload, sequence: i64) {
        let usage =
            self.get(id).filter(|_| sequence > 0).map_or(0, |waiting| self.usage(waiting.used));
        let turn = Turn { usage, sequence };
        let Some(waiting) = self.entries.get_mut(id).filter(|waiting| waiting.turn != turn) else {
            return;
        };
        let (class, earlier) = (waiting.class, std::mem::replace(&mut waiting.turn, turn));
        self.change(class, |it| {
            it.members.remove(&earlier);
            it.members.insert(turn, id.clone());
        });
    }
}
