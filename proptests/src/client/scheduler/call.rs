//! Sends a scheduler's calls, one per connection, and handles the responses.

use std::sync::Arc;

use bytes::Bytes;
use statemachine::framework::{Revive, Suppress, Teardown};
use statemachine::offer::Offer;
use statemachine::task::{Kill, Reconcile, ShutdownExecutor};
use statemachine::{Command, TaskId, Time};

use super::{Habit, Scheduler};
use crate::happening::{Call, Request};
use crate::nature::Nature;

/// A call that ends a service is made again when no answer has come for this long.
const KILL_AGAIN_MS: u64 = 5_000;

/// A call whose answer is awaited.
#[derive(Clone, Debug)]
pub(super) enum Awaited {
    Launched(Vec<TaskId>),
    Declined(Arc<Offer>, Time),
    /// With how many events there were when it was asked.
    Suppressed(u64),
    Revived,
    Killed(TaskId),
}

impl Scheduler {
    /// Makes a call; twice, if that is its habit.
    pub(super) fn call(&mut self, command: Command, awaited: Option<Awaited>, nature: &mut Nature) {
        let (Some(session), Some(framework)) = (self.connection.ready(), self.framework()) else {
            return;
        };
        self.calls += 1;
        let (scheduler, life, number) = (self.number, self.life, self.calls);
        let known = nature.oracle.reads.known();
        let call = Call { scheduler, life, framework, number, known, is_late: false };
        if let Some(awaited) = awaited {
            self.awaited.insert(self.calls, awaited);
        }
        nature.note(format_args!("scheduler {} calls {}", self.number, command.name()));
        let request = Request { session, command, call: Some(call) };
        if self.habit == Habit::Duplicating {
            nature.call(request.clone());
        }
        nature.call(request);
    }

    /// A call was answered: 202, or else.
    pub fn answered(&mut self, call: u64, taken: bool, nature: &mut Nature) {
        let Some(awaited) = self.awaited.remove(&call).filter(|_| taken) else { return };
        let Some(framework) = self.framework() else { return };
        match awaited {
            Awaited::Launched(tasks) => {
                let finding = nature.oracle.accounted.promised(framework, &tasks);
                nature.oracle.judge(finding);
            }
            Awaited::Declined(offer, until) => nature.oracle.filters.refused(&offer, until),
            Awaited::Suppressed(since) => nature.oracle.quiet.suppressed(framework, since),
            Awaited::Revived => self.suppressed = false,
            Awaited::Killed(task) => {
                if let Some(mine) = self.disk.under_way.get_mut(&task) {
                    mine.killed = true;
                    mine.kill_at = None;
                }
            }
        }
    }

    /// Kills services that have served.
    pub(super) fn end_services(&mut self, nature: &mut Nature) {
        let Some(framework) = self.framework() else { return };
        let under_way = self.disk.under_way.iter_mut();
        let due = under_way.filter(|(_, mine)| mine.kill_at.is_some_and(|at| at <= nature.now));
        let due = due.map(|(task, mine)| {
            mine.kill_at = Some(nature.now + KILL_AGAIN_MS);
            task.clone()
        });
        for task in due.collect::<Vec<_>>() {
            let kill = Kill { framework, task: task.clone(), agent: None, policy: Bytes::new() };
            self.call(kill.into(), Some(Awaited::Killed(task)), nature);
        }
    }

    /// Kills one of its tasks.
    pub fn kill(&mut self, nature: &mut Nature) {
        let tasks: Vec<_> = self.disk.under_way.keys().cloned().collect();
        if let (Some(framework), Some(task)) = (self.framework(), nature.dice.pick(&tasks)) {
            let kill = Kill { framework, task: task.clone(), agent: None, policy: Bytes::new() };
            self.call(kill.into(), None, nature);
        }
    }

    /// Shuts one of its executors down.
    pub fn shutdown_executor(&mut self, nature: &mut Nature) {
        let executors: Vec<_> = self
            .disk
            .under_way
            .values()
            .filter_map(|mine| Some((mine.agent, mine.executor.clone()?)))
            .collect();
        if let (Some(framework), Some((agent, executor))) =
            (self.framework(), nature.dice.pick(&executors))
        {
            let (agent, executor) = (Some(*agent), (&**executor).into());
            self.call(ShutdownExecutor { framework, agent, executor }.into(), None, nature);
        }
    }

    /// Asks about all its tasks.
    pub fn reconcile(&mut self, nature: &mut Nature) {
        if let Some(framework) = self.framework() {
            self.call(Reconcile { framework, tasks: Vec::new() }.into(), None, nature);
        }
    }

    /// Wants no offers for now.
    pub fn suppress(&mut self, nature: &mut Nature) {
        if let Some(framework) = self.framework() {
            self.suppressed = true;
            let awaited = Awaited::Suppressed(nature.oracle.events);
            let suppress = Suppress { framework, roles: Vec::new() };
            self.call(suppress.into(), Some(awaited), nature);
        }
    }

    /// Wants offers again. It goes on wanting until the call is taken: it may be lost on the way.
    pub fn revive(&mut self, nature: &mut Nature) {
        if let Some(framework) = self.framework() {
            let revive = Revive { framework, roles: Vec::new() };
            self.call(revive.into(), Some(Awaited::Revived), nature);
        }
    }

    /// Ends its framework.
    pub fn teardown(&mut self, nature: &mut Nature) {
        if let Some(framework) = self.framework() {
            self.call(Teardown { framework }.into(), None, nature);
        }
    }
}
