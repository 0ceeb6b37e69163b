//! Protects the resources of containers that are stopping while restored masters adopt this agent.
//!
//! Masters count the containers of a removed framework until those have stopped, but only if their journal has the tasks.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use agent_model::keys::ExecutorKey;

use super::Transition;

/// A container that does not stop keeps new tasks away for at most this long.
const PROTECTION: Duration = Duration::from_secs(60);

/// The executors whose resources the masters may offer too early.
#[derive(Debug)]
pub(super) struct Uncounted {
    executors: BTreeSet<ExecutorKey>,
    until: Instant,
    /// The shutdowns that an adoption causes precede every launch.
    last_launch_index: u64,
}

impl Transition<'_> {
    /// Notes the executors that an inventory omits.
    pub(super) fn note_inventory(&mut self) {
        let all = self.state.executors.iter();
        let omitted = all.filter(|(_, it)| it.is_shut_down && it.tasks.is_empty());
        self.live.uncounted = Some(Uncounted {
            executors: omitted.map(|(key, _)| key.clone()).collect(),
            until: self.now + PROTECTION,
            last_launch_index: self.state.last_launch_index,
        });
    }

    /// Notes the executors of a framework that the masters may have removed before the adoption.
    pub(super) fn note_shutdown(&mut self, executors: &[ExecutorKey]) {
        if let Some(uncounted) = &mut self.live.uncounted
            && uncounted.last_launch_index == self.state.last_launch_index
        {
            uncounted.executors.extend(executors.iter().cloned());
        }
    }

    pub(super) fn has_uncounted_containers(&self) -> bool {
        let is_stopping = |key| self.running(key).is_some_and(|it| it.is_shut_down);
        let current = self.live.uncounted.as_ref().filter(|it| self.now < it.until);
        current.is_some_and(|it| it.executors.iter().any(is_stopping))
    }
}
