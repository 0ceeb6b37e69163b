//! Sends a scheduler's calls, one per connection, and handles the responses.

use std::sync::Arc;

use bytes::Bytes;
use statemachine::framework::{Revive, Suppress, Teardown};
use statemachine::offer::Offer;
use statemachine::task::{Kill, Reconcile, ShutdownExecutor};
use statemachine::{Command, TaskId, Time};

use super::{Behavior, Scheduler};
use crate::environment::Environment;
use crate::sim_event::{Call, Request};

/// The kill of a service is retried if no response arrives for this long.
const KILL_AGAIN_MS: u64 = 5_000;

/// A call that awaits its response.
#[derive(Clone, Debug)]
pub(super) enum Awaited {
    Launched(Vec<TaskId>),
    Declined(Arc<Offer>, Time),
    /// Holds the number of events at the time of the call.
    Suppressed(u64),
    Revived,
    Killed(TaskId),
}

impl Scheduler {
    /// Sends a call; twice, if that is this scheduler's behaviour.
    pub(super) fn call(
        &mut self,
        command: Command,
        awaited: Option<Awaited>,
        env: &mut Environment,
    ) {
        let (Some(session), Some(framework)) = (self.connection.ready(), self.framework()) else {
            return;
        };
        self.calls += 1;
        let (scheduler, generation, number) = (self.number, self.generation, self.calls);
        let known = env.oracle.reads.known();
        let call = Call { scheduler, generation, framework, number, known, is_late: false };
        if let Some(awaited) = awaited {
            self.awaited.insert(self.calls, awaited);
        }
        env.note(format_args!("scheduler {} calls {}", self.number, command.name()));
        let request = Request { session, command, call: Some(call) };
        if self.behavior == Behavior::Duplicating {
            env.call(request.clone());
        }
        env.call(request);
    }

    /// Handles the response to a call.
    pub fn answered(&mut self, call: u64, accepted: bool, env: &mut Environment) {
        let Some(awaited) = self.awaited.remove(&call).filter(|_| accepted) else { return };
        let Some(framework) = self.framework() else { return };
        match awaited {
            Awaited::Launched(tasks) => {
                let finding = env.oracle.accounted.promised(framework, &tasks);
                env.oracle.record(finding);
            }
            Awaited::Declined(offer, until) => env.oracle.filters.refused(&offer, until),
            Awaited::Suppressed(since) => env.oracle.suppression.suppressed(framework, since),
            Awaited::Revived => self.suppressed = false,
            Awaited::Killed(task) => {
                if let Some(tracked) = self.disk.active.get_mut(&task) {
                    tracked.killed_after = Some(env.oracle.workloads.restores);
                    tracked.kill_at = None;
                }
            }
        }
    }

    /// Kills the services that have run long enough.
    pub(super) fn end_services(&mut self, env: &mut Environment) {
        let Some(framework) = self.framework() else { return };
        let active = self.disk.active.iter_mut();
        let due = active.filter(|(_, tracked)| tracked.kill_at.is_some_and(|at| at <= env.now));
        let due = due.map(|(task, tracked)| {
            tracked.kill_at = Some(env.now + KILL_AGAIN_MS);
            task.clone()
        });
        for task in due.collect::<Vec<_>>() {
            let kill = Kill { framework, task: task.clone(), agent: None, policy: Bytes::new() };
            self.call(kill.into(), Some(Awaited::Killed(task)), env);
        }
    }

    /// Kills one of its tasks.
    pub fn kill(&mut self, env: &mut Environment) {
        let tasks: Vec<_> = self.disk.active.keys().cloned().collect();
        if let (Some(framework), Some(task)) = (self.framework(), env.rng.pick(&tasks)) {
            let kill = Kill { framework, task: task.clone(), agent: None, policy: Bytes::new() };
            self.call(kill.into(), None, env);
        }
    }

    /// Shuts one of its executors down.
    pub fn shutdown_executor(&mut self, env: &mut Environment) {
        let executors: Vec<_> = self
            .disk
            .active
            .values()
            .filter_map(|tracked| Some((tracked.agent, tracked.executor.clone()?)))
            .collect();
        if let (Some(framework), Some((agent, executor))) =
            (self.framework(), env.rng.pick(&executors))
        {
            let (agent, executor) = (Some(*agent), (&**executor).into());
            self.call(ShutdownExecutor { framework, agent, executor }.into(), None, env);
        }
    }

    /// Reconciles all its tasks.
    pub fn reconcile(&mut self, env: &mut Environment) {
        if let Some(framework) = self.framework() {
            self.call(Reconcile { framework, tasks: Vec::new() }.into(), None, env);
        }
    }

    /// Suppresses offers.
    pub fn suppress(&mut self, env: &mut Environment) {
        if let Some(framework) = self.framework() {
            self.suppressed = true;
            let awaited = Awaited::Suppressed(env.oracle.events);
            let suppress = Suppress { framework, roles: Vec::new() };
            self.call(suppress.into(), Some(awaited), env);
        }
    }

    /// Revives offers. It counts as suppressed until the call is accepted, because the call may be lost.
    pub fn revive(&mut self, env: &mut Environment) {
        if let Some(framework) = self.framework() {
            let revive = Revive { framework, roles: Vec::new() };
            self.call(revive.into(), Some(Awaited::Revived), env);
        }
    }

    /// Tears down its framework.
    pub fn teardown(&mut self, env: &mut Environment) {
        if let Some(framework) = self.framework() {
            self.call(Teardown { framework }.into(), None, env);
        }
    }
}
