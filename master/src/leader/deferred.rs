//! Defers the reconciliation of unknown tasks after an election until their agent reconnects or times out.
//!
//! If the journal was restored from a backup, such a task may be running on an agent that is about to
//! reconnect. Reporting it as gone would make its framework replace it.

use std::collections::BTreeMap;

use statemachine::cluster::Tick;
use statemachine::task::{Question, Reconcile};
use statemachine::{
    Command, Connection, FrameworkId, LeaderSettings, NamedAgent, State, TaskId, TaskKey, Time,
};

use super::grace_period::GracePeriod;

/// The interval between scans of the deferred tasks.
const SCAN_INTERVAL_MS: u64 = 500;
/// The maximum number of deferred tasks per framework. Further ones are reconciled immediately.
const TASKS_MAX: usize = 20_000;

/// The tasks whose reconciliation is deferred. They are dropped with leadership, as the streams are.
#[derive(Debug)]
pub(super) struct DeferredReconciliations {
    /// How long after the election a response may wait for an agent.
    window_ms: u64,
    next_scan: Time,
    /// Keyed by task id, because schedulers repeat a request until it has a response.
    tasks: BTreeMap<FrameworkId, BTreeMap<TaskId, Question>>,
    /// Takes precedence, because it defers more.
    grace_period: GracePeriod,
}

impl DeferredReconciliations {
    pub(super) fn new(settings: &LeaderSettings, accepts_mesos_agents: bool) -> Self {
        Self {
            window_ms: settings.agent_reregister_timeout_ms,
            next_scan: Time(0),
            tasks: BTreeMap::new(),
            grace_period: GracePeriod::new(accepts_mesos_agents, settings),
        }
    }

    /// Notes the latest switch. Mesos may have launched tasks on new agents before it.
    pub(super) fn note_switch(&mut self, at: Time) {
        self.grace_period.switched_at = at;
    }

    /// Removes from a RECONCILE the tasks that an adoption could still recover.
    pub(super) fn defer(&mut self, state: &State, now: Time, command: &mut Command) {
        self.grace_period.defer(state, now, command);
        let Command::Reconcile(Reconcile { framework, tasks }) = command else { return };
        if tasks.is_empty()
            || !self.is_open(state, now)
            || !state.frameworks.contains_key(framework)
        {
            return;
        }
        let deferred = self.tasks.entry(*framework).or_default();
        let may_appear = may_appear(state, *framework);
        for query in std::mem::take(tasks) {
            let fits = deferred.len() < TASKS_MAX || deferred.contains_key(&query.task);
            if fits && may_appear(&query) {
                deferred.insert(query.task.clone(), query);
            } else {
                tasks.push(query);
            }
        }
        if tasks.is_empty() {
            // An empty list would request all tasks.
            *command = Tick.into();
        }
    }

    /// Returns the reconciliations that need not wait any longer.
    pub(super) fn take_due(&mut self, state: &State, now: Time) -> Vec<Command> {
        let mut due = self.grace_period.take_due(state, now);
        if now < self.next_scan {
            return due;
        }
        self.next_scan = now.after_ms(SCAN_INTERVAL_MS);
        let is_open = self.is_open(state, now);
        self.tasks.retain(|&framework, deferred| {
            let may_appear = may_appear(state, framework);
            let tasks: Vec<_> =
                deferred.values().filter(|it| !is_open || !may_appear(it)).cloned().collect();
            for query in &tasks {
                deferred.remove(&query.task);
            }
            if !tasks.is_empty() {
                due.push(Reconcile { framework, tasks }.into());
            }
            !deferred.is_empty()
        });
        due
    }

    fn is_open(&self, state: &State, now: Time) -> bool {
        !state.cluster.epochs.is_empty() && now < state.cluster.elected_at.after_ms(self.window_ms)
    }
}

/// Returns a test for unknown tasks whose agent has not reconnected, or is itself missing from the journal.
fn may_appear(state: &State, framework: FrameworkId) -> impl Fn(&Question) -> bool + '_ {
    let is_awaited = |connection: Connection| matches!(connection, Connection::Awaited { .. });
    let any_awaited = state.agents.values().any(|agent| is_awaited(agent.connection));
    move |query| {
        let is_agent_expected = match &query.agent {
            None => any_awaited,
            Some(NamedAgent::Stranger(id)) => id.starts_with(&*state.cluster.id),
            Some(NamedAgent::Ours(id)) => state
                .agents
                .get(id)
                .map_or(id.0 >= state.cluster.agents, |it| is_awaited(it.connection)),
        };
        is_agent_expected
            && !state.tasks.contains_key(&TaskKey { framework, task: query.task.clone() })
    }
}

#[cfg(test)]
mod tests {
    use statemachine::testing::World;

    use super::*;

    #[test]
    fn an_unknown_task_waits_for_its_agent_or_the_end_of_the_window() {
        for agent_returns in [true, false] {
            let mut world = World::at_latest_level();
            let (agent, framework) = (world.agent("cpus:2"), world.framework(&["a"]));
            world.launch(framework, "old", "cpus:1");
            let backup = world.state.clone();
            world.pass_ms(2000);
            world.launch(framework, "new", "cpus:1");
            let restore = world.restore(&backup);
            let reconcile = |tasks: &[&str]| {
                let ask =
                    |task: &&str| Question { task: (*task).into(), agent: Some(agent.into()) };
                Command::from(Reconcile { framework, tasks: tasks.iter().map(ask).collect() })
            };
            let (mut deferred, mut command) =
                (DeferredReconciliations::new(&world.settings, false), reconcile(&["old", "new"]));
            deferred.defer(&world.state, world.now, &mut command);
            assert_eq!(command, reconcile(&["old"]));
            world.pass_ms(60_000);
            deferred.defer(&world.state, world.now, &mut reconcile(&["new"]));
            assert!(deferred.take_due(&world.state, world.now).is_empty());
            if agent_returns {
                let hello = restore.hello(&mut world, agent);
                world.must(hello);
                world.pass_ms(SCAN_INTERVAL_MS);
            } else {
                world.pass_ms(world.settings.agent_reregister_timeout_ms);
            }
            assert_eq!(deferred.take_due(&world.state, world.now), [reconcile(&["new"])]);
        }
    }
}
