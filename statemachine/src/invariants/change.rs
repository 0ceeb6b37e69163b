//! The difference between two consecutive states.

use std::sync::Arc;

use crate::model::agent::Agent;
use crate::model::framework::Framework;
use crate::model::offer::Offer;
use crate::model::state::State;
use crate::model::task::Task;
use crate::types::changes::{Changed, changes};
use crate::types::id::{AgentId, FrameworkId, OfferId, TaskKey};

/// The differences that most invariants need, computed once.
pub(super) struct Change<'a> {
    pub(super) before: &'a State,
    pub(super) after: &'a State,
    pub(super) agents: Vec<Changed<'a, AgentId, Arc<Agent>>>,
    pub(super) frameworks: Vec<Changed<'a, FrameworkId, Arc<Framework>>>,
    pub(super) tasks: Vec<Changed<'a, TaskKey, Arc<Task>>>,
    pub(super) offers: Vec<Changed<'a, OfferId, Arc<Offer>>>,
}

impl<'a> Change<'a> {
    pub(super) fn new(before: &'a State, after: &'a State) -> Self {
        Self {
            before,
            after,
            agents: changes(&before.agents, &after.agents).collect(),
            frameworks: changes(&before.frameworks, &after.frameworks).collect(),
            tasks: changes(&before.tasks, &after.tasks).collect(),
            offers: changes(&before.offers, &after.offers).collect(),
        }
    }

    /// Returns the added and modified agents.
    pub(super) fn agents_after(&self) -> impl Iterator<Item = &'a Agent> {
        self.agents.iter().filter_map(|it| it.after).map(|agent| &**agent)
    }

    /// Returns the removed frameworks.
    pub(super) fn frameworks_gone(&self) -> impl Iterator<Item = FrameworkId> {
        self.frameworks.iter().filter(|it| it.after.is_none()).map(|it| *it.key)
    }
}
