//! A scheduler's durable record of its tasks and their status updates.

use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::task::{Acknowledge, Question, Reconcile};
use statemachine::{AgentId, FrameworkId, NamedAgent, Reason, TaskId, TaskState, TaskUpdate};

use super::{Habit, Scheduler};
use crate::nature::Nature;

/// A task that is not heard of for this long is asked about.
const DOUBT_MS: u64 = 5_000;
/// An unreachable task is written off and replaced after this long.
const WRITE_OFF_MS: u64 = 20_000;
/// A service is killed once it has run for this long.
const SERVES_MS: u64 = 1_500;

/// What it keeps on its disk.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) framework: Option<(FrameworkId, Arc<str>)>,
    pub(super) under_way: BTreeMap<TaskId, Mine>,
    pub(super) launched: u64,
    pub(super) finished: u32,
}

/// A task in the ledger.
#[derive(Clone, Debug)]
pub(super) struct Mine {
    pub(super) agent: AgentId,
    pub(super) executor: Option<Arc<str>>,
    pub(super) heard_at: u64,
    pub(super) unreachable_at: Option<u64>,
    /// A service that runs, until the master has taken the call that ends it: when to call.
    pub(super) kill_at: Option<u64>,
    /// The master has taken that call: it is not made again.
    pub(super) killed: bool,
}

impl Mine {
    pub(super) fn new(agent: AgentId, executor: Option<Arc<str>>, now: u64) -> Self {
        Self { agent, executor, heard_at: now, unreachable_at: None, kill_at: None, killed: false }
    }
}

impl Scheduler {
    pub(super) fn updated(&mut self, update: &TaskUpdate, nature: &mut Nature) {
        let status = &update.status;
        if let (Some(id), Some(framework)) = (status.update, self.framework()) {
            if !nature.calm && self.habit == Habit::Silent && nature.dice.chance(500) {
                return;
            }
            nature.oracle.updates.confirmed(id);
            let agent = update.agent.as_ref().and_then(NamedAgent::ours);
            let task = update.task.clone();
            self.call(Acknowledge { framework, agent, task, update: id }.into(), None, nature);
        }
        let Some(mine) = self.disk.under_way.get_mut(&update.task) else { return };
        mine.heard_at = nature.now;
        match status.state {
            TaskState::Unreachable => {
                mine.unreachable_at.get_or_insert(nature.now);
            }
            // the second of two equal calls finds its offer gone; the first may have launched it
            _ if status.reason == Some(Reason::INVALID_OFFERS) => {
                mine.heard_at = nature.now.saturating_sub(DOUBT_MS);
            }
            state if state.is_terminal() || state == TaskState::Unknown => {
                self.disk.under_way.remove(&update.task);
                let served = self.habit == Habit::Serving && state == TaskState::Killed;
                self.disk.finished += u32::from(state == TaskState::Finished || served);
            }
            TaskState::Running if self.habit == Habit::Serving && !mine.killed => {
                mine.unreachable_at = None;
                mine.kill_at.get_or_insert(nature.now + SERVES_MS);
            }
            _ => mine.unreachable_at = None,
        }
    }

    /// Tasks out of reach for long are replaced by others. A service would run on when it is back.
    pub(super) fn write_off(&mut self, nature: &Nature) {
        if self.habit != Habit::Serving {
            self.disk.under_way.retain(|_, mine| {
                mine.unreachable_at.is_none_or(|since| nature.now < since + WRITE_OFF_MS)
            });
        }
    }

    /// Asks about tasks that it has not heard of for long.
    pub(super) fn doubt(&mut self, nature: &mut Nature) {
        let Some(framework) = self.framework().filter(|_| self.connection.ready().is_some()) else {
            return;
        };
        let mut tasks = Vec::new();
        for (id, mine) in &mut self.disk.under_way {
            if nature.now >= mine.heard_at + DOUBT_MS {
                mine.heard_at = nature.now;
                tasks.push(Question { task: id.clone(), agent: Some(mine.agent.into()) });
            }
        }
        if !tasks.is_empty() {
            self.call(Reconcile { framework, tasks }.into(), None, nature);
        }
    }
}
