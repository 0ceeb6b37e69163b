//! Evictions do not loop: workloads do not evict each other, and a workload uses the room that it makes.

use std::collections::{BTreeMap, BTreeSet};

use scheduler_core::model::{Eviction, Owner, Workload};
use scheduler_core::{Event, State};
use statemachine::AgentId;

use super::{Violation, require};

/// A fault can end a claim before its launch, but not this often in a row on one agent.
const UNUSED_MAX: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Evictions {
    /// Each claimant, with a workload that it has evicted.
    displaced: BTreeSet<(Workload, Workload)>,
    /// The evictions since each claimant's last launch.
    unused: BTreeMap<Workload, BTreeMap<AgentId, usize>>,
}

impl Evictions {
    /// Checks an event against the scheduler's state before it.
    pub(super) fn event(&mut self, state: &State, event: &Event) -> Result<(), Violation> {
        match (event, event.workload()) {
            (Event::TasksPreempted { eviction }, _) if eviction.framework.is_none() => {
                self.evicted(state, eviction)
            }
            (Event::InstanceLaunched { .. } | Event::AttemptLaunched { .. }, Some(workload)) => {
                self.unused.remove(&workload);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn evicted(&mut self, state: &State, eviction: &Eviction) -> Result<(), Violation> {
        let claimant = &eviction.claimant;
        let tasks = eviction.victims.iter().map(|it| &it.task);
        // Two jobs may evict each other's borrowers. `loans` checks that neither that nor a recall can repeat.
        let own =
            tasks.filter(|it| Some(it.framework) == state.framework && !state.is_borrower(it));
        let mut is_mutual = false;
        for victim in own.filter_map(|it| state.owners.get(&it.task)).map(Owner::workload) {
            self.displaced.insert((claimant.clone(), victim.clone()));
            is_mutual |= self.displaced.contains(&(victim, claimant.clone()));
        }
        let unused = self.unused.entry(claimant.clone()).or_default();
        let unused = unused.entry(eviction.agent).or_default();
        *unused += 1;
        require(!is_mutual && *unused <= UNUSED_MAX, "evictions do not loop", || {
            format!("{eviction:?}, with {unused} since its claimant's last launch")
        })
    }
}
