//! Coalesces freed resources for frameworks that need larger offers (`docs/internals/decisions/allocation.md#coalescing`).

use std::collections::{BTreeMap, BTreeSet};

use statemachine::resources::Quantities;
use statemachine::{AgentId, State, Time};

/// The length of an agent's coalescing window, and the period at which it recurs.
const WINDOW_MS: u64 = 5_000;
const PERIOD_MS: u64 = 40_000;

/// The offset between the windows of consecutive agents, so that few overlap.
const STEP_MS: u64 = 7_000;

/// Tracks the agents whose freed resources are being coalesced.
#[derive(Debug)]
pub(super) struct Coalescer {
    /// Agents that were busy during their window, with the window's number.
    busy: BTreeMap<AgentId, u64>,
    /// Set if the allocation interval is so long that resources would be withheld beyond a window.
    is_off: bool,
}

impl Coalescer {
    /// Creates a coalescer for this interval between full allocation cycles.
    pub(super) fn new(interval_ms: u64) -> Self {
        Self { busy: BTreeMap::new(), is_off: interval_ms > WINDOW_MS / 2 }
    }

    /// Checks whether an agent's free resources wait for the interval, so that more can accumulate. Once more than half
    /// of the agent was in use, this lasts for the rest of its window, except while the whole agent is free.
    pub(super) fn is_coalescing(&mut self, state: &State, agent: AgentId) -> bool {
        let Some(window) = self.window(state.cluster.now, agent) else { return false };
        let Some(known) = state.agents.get(&agent) else { return false };
        if Quantities::of(&known.used)
            .share_of(&Quantities::of(known.total.iter().filter(|it| !it.revocable)))
            > 0.5
        {
            self.busy.insert(agent, window);
        }
        let is_free = known.used.is_empty() && known.offers.is_empty();
        !is_free && self.busy.get(&agent) == Some(&window)
    }

    /// Returns the agents that are being coalesced.
    pub(super) fn busy(&mut self, now: Time) -> BTreeSet<AgentId> {
        let busy = std::mem::take(&mut self.busy).into_iter();
        self.busy =
            busy.filter(|(agent, window)| self.window(now, *agent) == Some(*window)).collect();
        self.busy.keys().copied().collect()
    }

    /// Returns the number of the agent's window, if it is open.
    fn window(&self, now: Time, agent: AgentId) -> Option<u64> {
        let time = now.0 + STEP_MS * u64::from(agent.0);
        (!self.is_off && time % PERIOD_MS < WINDOW_MS).then_some(time / PERIOD_MS)
    }
}
