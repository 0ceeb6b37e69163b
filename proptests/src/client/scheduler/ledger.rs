//! A scheduler's durable record of its tasks and their status updates.

use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::task::{Acknowledge, Question, Reconcile};
use statemachine::{AgentId, FrameworkId, NamedAgent, Reason, TaskId, TaskState, TaskUpdate};

use super::{Behavior, Scheduler};
use crate::environment::Environment;

/// A task without an update for this long is reconciled.
const RECONCILE_AFTER_MS: u64 = 5_000;
/// An unreachable task is written off and replaced after this long.
const WRITE_OFF_MS: u64 = 20_000;
/// A service is killed once it has run for this long.
const SERVICE_LIFETIME_MS: u64 = 1_500;

/// A scheduler's durable state.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) framework: Option<(FrameworkId, Arc<str>)>,
    pub(super) active: BTreeMap<TaskId, TrackedTask>,
    pub(super) launched: u64,
    pub(super) finished: u32,
}

/// A task in the ledger.
#[derive(Clone, Debug)]
pub(super) struct TrackedTask {
    pub(super) agent: AgentId,
    pub(super) executor: Option<Arc<str>>,
    pub(super) updated_at: u64,
    pub(super) unreachable_at: Option<u64>,
    /// When to kill a running service, until the master accepts the kill.
    pub(super) kill_at: Option<u64>,
    /// The number of restores before the master accepted the kill. Only a later one can lose it.
    pub(super) killed_after: Option<u32>,
}

impl TrackedTask {
    pub(super) fn new(agent: AgentId, executor: Option<Arc<str>>, now: u64) -> Self {
        Self {
            agent,
            executor,
            updated_at: now,
            unreachable_at: None,
            kill_at: None,
            killed_after: None,
        }
    }
}

impl Scheduler {
    pub(super) fn updated(&mut self, update: &TaskUpdate, env: &mut Environment) {
        let status = &update.status;
        if let (Some(id), Some(framework)) = (status.update, self.framework()) {
            if !env.healed && self.behavior == Behavior::Silent && env.rng.chance(500) {
                return;
            }
            env.oracle.updates.confirmed(id);
            let agent = update.agent.as_ref().and_then(NamedAgent::ours);
            let task = update.task.clone();
            self.call(Acknowledge { framework, agent, task, update: id }.into(), None, env);
        }
        let Some(tracked) = self.disk.active.get_mut(&update.task) else { return };
        tracked.updated_at = env.now;
        let is_killed = tracked.killed_after == Some(env.oracle.workloads.restores);
        match status.state {
            TaskState::Unreachable => {
                tracked.unreachable_at.get_or_insert(env.now);
            }
            // The second of two identical calls finds its offer gone, but the first may have launched the task.
            _ if status.reason == Some(Reason::INVALID_OFFERS) => {
                tracked.updated_at = env.now.saturating_sub(RECONCILE_AFTER_MS);
            }
            state if state.is_terminal() || state == TaskState::Unknown => {
                self.disk.active.remove(&update.task);
                let served = self.behavior == Behavior::Serving && state == TaskState::Killed;
                self.disk.finished += u32::from(state == TaskState::Finished || served);
            }
            TaskState::Running if self.behavior == Behavior::Serving && !is_killed => {
                tracked.unreachable_at = None;
                tracked.kill_at.get_or_insert(env.now + SERVICE_LIFETIME_MS);
            }
            _ => tracked.unreachable_at = None,
        }
    }

    /// Replaces tasks that have been unreachable for long. Services are exempt, because they would keep running after
    /// their agent returns.
    pub(super) fn write_off(&mut self, env: &Environment) {
        if self.behavior != Behavior::Serving {
            self.disk.active.retain(|_, tracked| {
                tracked.unreachable_at.is_none_or(|since| env.now < since + WRITE_OFF_MS)
            });
        }
    }

    /// Reconciles the tasks without a recent update.
    pub(super) fn reconcile_stale(&mut self, env: &mut Environment) {
        let Some(framework) = self.framework().filter(|_| self.connection.ready().is_some()) else {
            return;
        };
        let mut tasks = Vec::new();
        for (id, tracked) in &mut self.disk.active {
            if env.now >= tracked.updated_at + RECONCILE_AFTER_MS {
                tracked.updated_at = env.now;
                tasks.push(Question { task: id.clone(), agent: Some(tracked.agent.into()) });
            }
        }
        if !tasks.is_empty() {
            self.call(Reconcile { framework, tasks }.into(), None, env);
        }
    }
}
