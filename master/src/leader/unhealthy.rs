//! The latest reports of the agents that cannot run tasks.
//!
//! A report belongs to a session, and an agent repeats it to each new leader. The leader journals their changes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use protocol::agents::HealthFault;
use query::UnhealthyAgent;
use scheduler_core::model::Fault;
use statemachine::allocator::Exclusion;
use statemachine::{AgentId, Session, State, Time};

/// The current fault of each agent session that has one. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct AgentFaults {
    reports: Arc<Mutex<BTreeMap<Session, HealthFault>>>,
    has_changed: Arc<AtomicBool>,
}

impl AgentFaults {
    /// Replaces a session's fault, and drops those of sessions that are not open.
    pub(crate) fn set(
        &self,
        session: Session,
        fault: Option<HealthFault>,
        is_open: impl Fn(Session) -> bool,
    ) {
        let mut faults = self.lock();
        if faults.remove(&session) != fault {
            self.has_changed.store(true, Ordering::Relaxed);
        }
        faults.extend(fault.map(|fault| (session, fault)));
        faults.retain(|session, _| is_open(*session));
    }

    /// Returns whether a report has changed since the last call of [`Self::take_change`].
    pub(super) fn has_changed(&self) -> bool {
        self.has_changed.load(Ordering::Relaxed)
    }

    pub(super) fn take_change(&self) -> bool {
        self.has_changed.swap(false, Ordering::Relaxed)
    }

    /// Returns the faults of the connected agents, dated `at`.
    pub(super) fn by_agent(&self, state: &State, at: Time) -> BTreeMap<AgentId, Arc<Fault>> {
        let faults = self.lock().clone();
        if faults.is_empty() {
            return BTreeMap::new();
        }
        let unhealthy = state.agents.values().filter_map(|agent| {
            let HealthFault { cause, message } = faults.get(&agent.session()?)?.clone();
            Some((agent.id, Arc::new(Fault { cause: cause.into(), message: message.into(), at })))
        });
        unhealthy.collect()
    }

    /// Lists the connected agents that have a fault.
    pub(crate) fn list(&self, state: &State) -> Vec<UnhealthyAgent> {
        UnhealthyAgent::list(state, &self.by_agent(state, state.cluster.now))
    }

    /// Returns the exclusions of those agents.
    pub(crate) fn exclusions(&self, state: &State) -> Vec<(AgentId, Exclusion)> {
        let faults = self.by_agent(state, state.cluster.now);
        faults.iter().map(|(agent, fault)| (*agent, fault.exclusion())).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Session, HealthFault>> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
