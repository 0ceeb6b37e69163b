//! Coalesces freed resources for frameworks that need larger offers (decision 0041).

use std::collections::{BTreeMap, BTreeSet};

use statemachine::resources::Quantities;
use statemachine::{AgentId, State, Time};

/// How long an agent's turn is, and how often it comes.
const TURN_MS: u64 = 5_000;
const ROUND_MS: u64 = 40_000;

/// How much sooner the next agent's turn is: few are at it at the same time.
const STEP_MS: u64 = 7_000;

/// Whose pieces add up.
#[derive(Debug)]
pub(super) struct Pieces {
    /// Agents that were busy in their turn, and in which.
    busy: BTreeMap<AgentId, u64>,
    /// Whether that would keep resources for longer than a turn.
    is_off: bool,
}

impl Pieces {
    /// With so much time between two allocations of everything.
    pub(super) fn new(interval_ms: u64) -> Self {
        Self { busy: BTreeMap::new(), is_off: interval_ms > TURN_MS / 2 }
    }

    /// Whether what is free of an agent waits for the interval, and for more to come. Once more than half of it was in
    /// use, that goes on for the rest of its turn, however much ends meanwhile.
    pub(super) fn add_up(&mut self, state: &State, agent: AgentId) -> bool {
        let Some(turn) = self.turn(state.cluster.now, agent) else { return false };
        let is_busy = state.agents.get(&agent).is_some_and(|agent| {
            Quantities::of(&agent.used).share_of(&Quantities::of(&agent.total)) > 0.5
        });
        if is_busy {
            self.busy.insert(agent, turn);
        }
        self.busy.get(&agent) == Some(&turn)
    }

    /// The agents whose pieces add up now.
    pub(super) fn busy(&mut self, now: Time) -> BTreeSet<AgentId> {
        let busy = std::mem::take(&mut self.busy).into_iter();
        self.busy = busy.filter(|(agent, turn)| self.turn(now, *agent) == Some(*turn)).collect();
        self.busy.keys().copied().collect()
    }

    /// Which turn of an agent it is, if it is its turn.
    fn turn(&self, now: Time, agent: AgentId) -> Option<u64> {
        let time = now.0 + STEP_MS * u64::from(agent.0);
        (!self.is_off && time % ROUND_MS < TURN_MS).then_some(time / ROUND_MS)
    }
}
