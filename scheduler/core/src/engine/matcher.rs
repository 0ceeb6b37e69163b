//! Matches offers with the queue, one task or one gang at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::agent::Agent;
use statemachine::offer::Offer;
use statemachine::quota::counts;
use statemachine::resources::{Quantities, Resources};
use statemachine::{AgentId, Role};

use super::launch::Placement;
use super::queue::{ClassId, DEPTH_MAX, Position, Queue, Waiting};
use super::ranking::Ranking;
use super::search::Gate;
use crate::model::{Amounts, Criterion, Operator, Urgency, Uuid, Workload};
use crate::placement::{Demand, Score, Scorer, assign, consumption, quota_allowance};
use crate::queue::Shares;

/// The maximum number of instances that one round places.
pub(super) const LAUNCHES_MAX: usize = 2000;
/// The maximum number of instances in one ACCEPT, which must fit into a journal record. A gang has its own limit.
const LAUNCHES_PER_OFFER_MAX: usize = 64;
/// The number of next best offers with which the chosen one is compared to explain the choice.
pub(super) const RIVALS_MAX: usize = 4;

/// An offer, and what is left of it.
pub(super) struct Match {
    pub(super) offer: Arc<Offer>,
    pool: Resources,
    quantities: Quantities,
    pub(super) placements: Vec<Placement>,
}

impl Match {
    /// Returns the resources of the placements.
    pub(super) fn used(&self) -> Resources {
        self.offer.resources.without(&self.pool)
    }
}

/// How far a pass may go in a role that has offers.
#[derive(Clone, Copy, Default)]
pub(super) struct Scope {
    /// The first class that must get a hold before it is overtaken.
    pub(super) frontier: Option<Position>,
    /// Work that is more urgent than this gets a hold if it does not fit.
    pub(super) protected: Option<Urgency>,
    /// The placements that it may still make whatever its share: one for each offer.
    pub(super) turns: usize,
    /// What is left of the unreserved amounts that it was offered, if it may [use them elsewhere](super::relocation).
    pub(super) budget: Option<Amounts>,
}

/// Sums the resources that count against quota.
pub(super) fn counted(resources: &Resources) -> Amounts {
    Amounts::of(&Quantities::of(resources.iter().filter(|it| counts(it))))
}

/// Why a pass over the queue ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// Nothing else fits.
    Complete,
    /// More may fit once the placements are launched.
    Interrupted,
    /// The next work would overtake this class, for which no capacity is held.
    Overtaking(ClassId),
}

/// The result of a pass.
pub(super) struct Matched {
    pub(super) matches: Vec<Match>,
    pub(super) placed: usize,
    /// The classes that are not blocked, but fit on no offer.
    pub(super) unplaced: Vec<ClassId>,
}

pub(super) struct Matcher<'a> {
    gate: Gate<'a>,
    seed: u64,
    result: Matched,
    /// The round-robin position in the matches.
    next: usize,
    rankings: BTreeMap<Workload, Ranking>,
    scorer: Scorer,
    /// What the placements use in each role.
    charged: BTreeMap<Role, Amounts>,
    consumption: BTreeMap<&'a str, Quantities>,
    scopes: BTreeMap<Role, Scope>,
    /// The shares before the pass. They are computed on first use.
    shares: Option<Shares<'a>>,
}

impl<'a> Matcher<'a> {
    pub(super) fn new(gate: Gate<'a>, offers: impl Iterator<Item = Arc<Offer>>, seed: u64) -> Self {
        let new_match = |offer: Arc<Offer>| Match {
            pool: offer.resources.clone(),
            quantities: Quantities::of(&offer.resources),
            placements: Vec::new(),
            offer,
        };
        let matches = offers.map(new_match).collect();
        let has_holds = !gate.state.holds.is_empty();
        Self {
            gate,
            seed,
            result: Matched { matches, placed: 0, unplaced: Vec::new() },
            next: 0,
            rankings: BTreeMap::new(),
            scorer: Scorer::new(gate.state),
            charged: BTreeMap::new(),
            scopes: BTreeMap::new(),
            shares: None,
            consumption: if has_holds || !gate.state.platform.usage.memory.is_empty() {
                consumption(gate.state, gate.view)
            } else {
                BTreeMap::new()
            },
        }
    }

    pub(super) fn finish(self) -> Matched {
        self.result
    }

    /// Places work in the order of the queue, within the scopes of its roles.
    pub(super) fn run(&mut self, queue: &mut Queue, scopes: BTreeMap<Role, Scope>) -> End {
        if scopes.values().any(|scope| scope.budget.is_some()) {
            // The first offers need no exchange.
            self.next = self.result.matches.len().saturating_sub(1);
        }
        self.scopes = scopes;
        let (mut cursor, mut may_be_blocked) = (None, false);
        loop {
            let Some(position) = queue.ready(cursor).next() else { return End::Complete };
            cursor = Some(position);
            let Some((id, waiting)) = queue.head(position.class) else { continue };
            let (id, role) = (id.clone(), waiting.demand.needs.role.clone());
            let scope = self.scopes.get(&role).copied().unwrap_or_default();
            if let Some(frontier) = scope.frontier.filter(|it| *it < position) {
                return End::Overtaking(frontier.class);
            }
            if may_be_blocked || self.result.placed >= LAUNCHES_MAX {
                return End::Interrupted;
            }
            let is_open = scope.turns > 0 || self.may_continue(queue, &role);
            if is_open && self.place(queue, &id) {
                // Its hold no longer binds the others, and the next work may need one.
                if self.gate.state.holds.contains_key(&id) {
                    return End::Interrupted;
                }
                continue;
            }
            self.result.unplaced.push(position.class);
            if self.result.unplaced.len() >= DEPTH_MAX {
                return End::Complete;
            }
            may_be_blocked =
                is_open && self.result.placed > 0 && Some(position.urgency.0) > scope.protected;
        }
    }

    /// Returns whether a role may use more of its offers. The rest returns to the allocator once a role with a smaller
    /// share has work that fits.
    fn may_continue(&mut self, queue: &Queue, role: &Role) -> bool {
        let Some(more) = self.charged.get(role).copied() else { return false };
        let Gate { state, view, .. } = self.gate;
        let mut rivals =
            queue.roles().filter(|other| *other != role && queue.first_ready(other).is_some());
        rivals.all(|other| {
            self.shares
                .get_or_insert_with(|| Shares::new(state, view))
                .compare(role, more, other)
                .is_le()
        })
    }

    /// Places the next instance of a workload, or its whole gang. Returns whether that fits.
    pub(super) fn place(&mut self, queue: &mut Queue, id: &Workload) -> bool {
        let Some(waiting) = queue.get(id) else { return false };
        let demand = &waiting.demand;
        if demand.pinned.is_empty() && self.quota_allowance(demand) < demand.together() {
            return false;
        }
        // Offers are exchanged one at a time, so a gang collects its own once it is the first of its role.
        if demand.is_gang
            && self.scopes.get(&demand.needs.role).is_some_and(|it| it.budget.is_some())
        {
            return false;
        }
        let is_gang = demand.is_gang && !crate::planted("GangLaunchedInPart");
        let chosen =
            if is_gang { self.place_gang(id, waiting) } else { self.place_one(id, waiting) };
        let Some(chosen) = chosen else { return false };
        let view = self.gate.view;
        queue.launch(id, |demand| {
            for (agent, pinned) in chosen {
                demand.place(view, agent, pinned);
            }
        });
        true
    }

    fn quota_allowance(&self, demand: &Demand) -> usize {
        if self.consumption.is_empty() {
            return usize::MAX;
        }
        let root = demand.needs.role.split('/').next();
        let related = self.charged.iter().filter(|(it, _)| it.split('/').next() == root);
        let taken = related.fold(Amounts::default(), |sum, (_, it)| sum.plus(1, *it));
        quota_allowance((self.gate.state, self.gate.view), &self.consumption, demand, taken)
    }

    fn taken(&self, agent: AgentId) -> Amounts {
        self.scorer.taken(agent)
    }

    /// Scores the agent of an offer, unless the offer cannot take an instance.
    fn score(&self, position: usize, demand: &Demand) -> Option<Score> {
        let offered = &self.result.matches[position];
        let is_open = offered.offer.role == demand.needs.role
            && offered.placements.len() < LAUNCHES_PER_OFFER_MAX
            && demand.concerns(offered.offer.agent)
            && demand.may_fit(&offered.quantities);
        let agent = is_open.then(|| self.agent(position))??;
        Some(self.scorer.score((self.gate.state, self.gate.view), demand, agent))
    }

    fn agent(&self, position: usize) -> Option<&'a Agent> {
        self.gate
            .view
            .cluster
            .agents
            .get(&self.result.matches[position].offer.agent)
            .map(AsRef::as_ref)
    }

    /// Places one instance on the offer with the best score that suits it.
    fn place_one(&mut self, id: &Workload, waiting: &Waiting) -> Option<Vec<Chosen>> {
        let (demand, view) = (&waiting.demand, self.gate.view);
        let mut ranking = self
            .rankings
            .remove(id)
            .unwrap_or_else(|| Ranking::new(self.next + 1, self.result.matches.len()));
        let mut skipped = Vec::new();
        loop {
            let (score, distance) = ranking.pop(demand, |position| self.score(position, demand))?;
            let position = ranking.position(distance);
            let agent = self.agent(position)?;
            let grounds = |matcher: &Self| {
                let is_admitted = |other: usize| {
                    matcher.agent(other).is_some_and(|rival| demand.admits(view, rival).is_ok())
                };
                let rivals = ranking.rest().take(RIVALS_MAX).filter(|(_, other)| {
                    demand.needs.constraints.is_empty() || is_admitted(*other)
                });
                score.grounds(rivals.map(|(rival, _)| rival))
            };
            if self.gate.allowance(demand, agent, self.taken(agent.id)) > 0
                && let Some(chosen) = self.take(position, (id, waiting), grounds)
            {
                self.next = position;
                for entry in skipped.into_iter().chain([(score, distance)]) {
                    ranking.push(entry);
                }
                // The agent of the latest failure ranks last only for one launch.
                if demand.avoidance.latest.is_none() {
                    self.rankings.insert(id.clone(), ranking);
                }
                return Some(vec![chosen]);
            }
            // GROUP_BY admits an agent again once the other values have caught up.
            if demand
                .needs
                .constraints
                .iter()
                .any(|rule| matches!(rule.operator, Operator::GroupBy(_)))
            {
                skipped.push((score, distance));
            }
        }
    }

    /// Places all tasks of a gang, on as few agents as the score allows.
    fn place_gang(&mut self, id: &Workload, waiting: &Waiting) -> Option<Vec<Chosen>> {
        let (gate, demand) = (self.gate, &waiting.demand);
        let (mut places, mut allowances) = (Vec::new(), BTreeMap::new());
        for (position, it) in self.result.matches.iter().enumerate() {
            let is_open = it.offer.role == demand.needs.role && demand.may_fit(&it.quantities);
            let agent = gate.view.cluster.agents.get(&it.offer.agent).filter(|_| is_open);
            let Some(agent) = agent else { continue };
            let allowed: &mut usize = allowances
                .entry(agent.id)
                .or_insert_with(|| gate.allowance(demand, agent, self.taken(agent.id)));
            let copies = demand.copies(gate.view, agent, &it.pool).min(*allowed);
            *allowed -= copies;
            places.push((
                (self.scorer.score((gate.state, gate.view), demand, agent), position),
                (&**agent, copies),
            ));
        }
        places.sort_by(|first, second| first.0.cmp(&second.0));
        let (ranks, places): (Vec<(Score, usize)>, Vec<_>) =
            places.into_iter().filter(|(_, (_, copies))| *copies > 0).unzip();
        let chosen = assign(gate.view, demand, &places)?;
        let unused = &ranks[chosen.iter().max()? + 1..];
        let take = |place: usize| {
            let (score, position) = &ranks[place];
            let rivals = unused.iter().take(RIVALS_MAX).map(|(rival, _)| rival);
            self.take(*position, (id, waiting), |_| {
                if unused.is_empty() { vec![Criterion::Gang] } else { score.grounds(rivals) }
            })
        };
        Some(chosen.into_iter().filter_map(take).collect())
    }

    /// Takes the resources of one instance from an offer.
    fn take(
        &mut self,
        position: usize,
        (id, waiting): (&Workload, &Waiting),
        grounds: impl FnOnce(&Self) -> Vec<Criterion>,
    ) -> Option<Chosen> {
        let (view, demand) = (self.gate.view, &waiting.demand);
        let offset = (self.result.placed as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let it = &mut self.result.matches[position];
        let agent = view.cluster.agents.get(&it.offer.agent)?;
        let seed = self.seed.wrapping_add(offset);
        let (allocation, rest, pinned) = demand.fit(view, agent, &it.pool, seed).ok()?;
        if let Some(scope) = self.scopes.get_mut(&demand.needs.role) {
            if let Some(budget) = &mut scope.budget {
                let needed = counted(&it.pool).plus(-1, counted(&rest));
                *budget = (budget.copies(needed) > 0).then_some(budget.plus(-1, needed))?;
            }
            scope.turns = scope.turns.saturating_sub(1);
        }
        (it.quantities, it.pool) = (Quantities::of(&rest), rest);
        let (workload, version) = (id.clone(), waiting.version.clone());
        let grounds =
            demand.binding_ground(agent.id).map_or_else(|| grounds(self), |ground| vec![ground]);
        self.result.matches[position].placements.push(Placement {
            workload,
            version,
            allocation,
            pinned,
            grounds,
        });
        self.result.placed += 1;
        let role = self.charged.entry(demand.needs.role.clone()).or_default();
        *role = role.plus(1, demand.needs.total());
        self.scorer.place(agent.id, &demand.needs);
        Some((agent.id, pinned))
    }
}

/// The agent of an instance, and the instance itself if it is a stateful one that returns.
type Chosen = (AgentId, Option<Uuid>);
