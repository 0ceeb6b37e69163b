//! Limits how many agents are marked unreachable, and how fast: a mass disconnection usually means a network
//! fault, while the tasks keep running.
//!
//! A deferred agent stays disconnected and can re-register. Only marking an agent unreachable counts against the
//! limit.

#[cfg(test)]
mod tests;

use super::prune::{expire_unreachable, trim_unreachable};
use super::unreachable::mark_unreachable;
use crate::commands::cluster::suspension::agent_deadline;
use crate::commands::draft::Draft;
use crate::events::agent::removal::{AgentDisconnected, AgentsSpared};
use crate::model::agent::lifecycle::Spared;
use crate::model::settings::LeaderSettings;
use crate::model::state::State;
use crate::types::id::AgentId;
use crate::types::time::Time;

/// Handles agents whose deadline has passed: each is marked unreachable, deferred, or pruned if it is already
/// unreachable.
#[derive(Debug, Default)]
pub(crate) struct Expiry {
    /// Whether the recovery removal limit is exceeded; computed once.
    exceeds_limit: Option<bool>,
    missing: Vec<AgentId>,
    rate_limited: Vec<AgentId>,
    has_removed: bool,
}

impl Expiry {
    /// Handles one agent whose deadline has passed.
    pub(crate) fn of(&mut self, draft: &mut Draft<'_>, id: AgentId) {
        let Some(agent) = draft.state().agents.get(&id) else { return };
        let (context, state) = (draft.context(), draft.state());
        if agent.unreachable_since.is_some() {
            expire_unreachable(draft, id);
        } else if agent.is_missing()
            && *self
                .exceeds_limit
                .get_or_insert_with(|| exceeds_recovery_limit(state, &context.settings))
        {
            self.missing.push(id);
        } else if let Some(until) = agent_deadline(draft, agent) {
            draft.record(AgentDisconnected { id, until });
        } else if allowance(state, &context.settings, context.now) == 0 {
            self.rate_limited.push(id);
        } else {
            self.has_removed = true;
            mark_unreachable(draft, id);
        }
    }

    /// Records the deferred agents. Call after all expired agents have been handled.
    pub(crate) fn finish(self, draft: &mut Draft<'_>) {
        let context = draft.context();
        if !self.missing.is_empty() {
            let pause_ms = context.settings.agent_reregister_timeout_ms.max(1);
            let until = context.now.after_ms(pause_ms);
            draft.record(AgentsSpared { agents: self.missing, until, why: Spared::Recovery });
        }
        let next_slot = next_allowance(draft.state(), &context.settings);
        if let (false, Some(until)) = (self.rate_limited.is_empty(), next_slot) {
            draft.record(AgentsSpared { agents: self.rate_limited, until, why: Spared::Rate });
        }
        if self.has_removed {
            trim_unreachable(draft);
        }
    }
}

/// Returns whether the share of agents that have not re-registered since the leader changed exceeds the limit.
fn exceeds_recovery_limit(state: &State, settings: &LeaderSettings) -> bool {
    let limit = u64::from(settings.recovery_removal_permille);
    if limit >= 1000 {
        return false;
    }
    let known = state.agents.values().filter(|agent| agent.unreachable_since.is_none());
    let (all, missing) = known.fold((0_u64, 0_u64), |(all, missing), agent| {
        (all + 1, missing + u64::from(agent.is_missing()))
    });
    missing * 1000 > limit * all
}

/// Returns how many more agents the rate limit allows to be marked unreachable now.
fn allowance(state: &State, settings: &LeaderSettings, now: Time) -> usize {
    let Some(limit) = settings.removal_limit else { return usize::MAX };
    let count = limit.count as usize;
    let is_recent = |at: &&Time| now < at.after_ms(limit.per_ms);
    count.saturating_sub(state.cluster.removals.iter().rev().take(count).filter(is_recent).count())
}

/// Returns when the rate limit allows the next removal, if it has been reached.
fn next_allowance(state: &State, settings: &LeaderSettings) -> Option<Time> {
    let limit = settings.removal_limit?;
    let first = state.cluster.removals.len().checked_sub(limit.count as usize)?;
    state.cluster.removals.get(first).map(|at| at.after_ms(limit.per_ms))
}
