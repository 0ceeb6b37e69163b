//! The agents' side of backups and restores. The contents of volumes are left to [`crate::volumes`].

use std::collections::BTreeMap;

use controllers::backups::{AgentOrder, AgentStatus, Assignments};
use statemachine::AgentId;

use super::repository::Repository;
use crate::environment::Environment;

type Statuses = BTreeMap<AgentId, BTreeMap<String, AgentStatus>>;

#[derive(Debug, Default)]
pub(super) struct Hosts {
    /// What a leader has published last.
    pub(super) assignments: Assignments,
    statuses: Statuses,
}

impl Hosts {
    pub(super) fn reports(&self) -> Statuses {
        self.statuses.clone()
    }

    /// Advances the orders of the connected agents. The others lose their progress. Returns whether a report has changed.
    pub(super) fn work(
        &mut self,
        connected: &[AgentId],
        repository: &mut Repository,
        env: &mut Environment,
    ) -> bool {
        let before = std::mem::take(&mut self.statuses);
        let Some(policy) = &self.assignments.policy else { return false };
        for (agent, orders) in
            self.assignments.orders.iter().filter(|(agent, _)| connected.contains(agent))
        {
            for (name, order) in orders {
                let status = match (before.get(agent).and_then(|all| all.get(name)), order) {
                    (Some(ended @ (AgentStatus::Done(_) | AgentStatus::Failed(_))), _) => {
                        ended.clone()
                    }
                    _ if env.now < repository.stalled_until || env.rng.chance(400) => {
                        AgentStatus::Running("copying".into())
                    }
                    (
                        _,
                        AgentOrder::Backup { .. }
                        | AgentOrder::Restore { .. }
                        | AgentOrder::Drill { .. },
                    ) if env.now < repository.failing_until => {
                        AgentStatus::Failed("the storage is unavailable".into())
                    }
                    (_, AgentOrder::Backup { description, .. }) => AgentStatus::Done(Some(
                        repository.store(&policy.repository, Some(description)),
                    )),
                    (
                        _,
                        AgentOrder::Restore { snapshot, .. } | AgentOrder::Drill { snapshot, .. },
                    ) if !repository.has(&snapshot.id) => {
                        AgentStatus::Failed("no such snapshot".into())
                    }
                    _ => AgentStatus::Done(None),
                };
                self.statuses.entry(*agent).or_default().insert(name.clone(), status);
            }
        }
        before != self.statuses
    }
}
