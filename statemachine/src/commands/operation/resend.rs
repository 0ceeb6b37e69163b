//! Resends unacknowledged terminal statuses: those of operations with backoff, and those of tasks every minute.

use crate::commands::draft::{Decide, Draft, Reply};
use crate::model::effect::FrameworkMessage;
use crate::model::task::Task;
use crate::types::rejection::Rejection;
use crate::types::time::Time;

/// The first retry interval. Each later one doubles.
const FIRST_WAIT_MS: u64 = 10_000;

/// The maximum retry interval.
const LAST_WAIT_MS: u64 = 600_000;

/// The number of intervals below the maximum: 10, 20, 40, … 320 s.
const DOUBLINGS: u64 = 6;

/// The retry interval of a task. Its agent normally retries much earlier.
const TASK_WAIT_MS: u64 = 60_000;

/// Resends the terminal statuses whose retry became due after `since`. The schedule derives from each status's
/// time, so it needs no state and a new leader continues it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retell {
    /// When this command last ran.
    pub since: Time,
}

impl Decide for Retell {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let now = draft.context().now;
        let tracked = draft.state().operations.values();
        let due = tracked.filter(|tracked| {
            let received = |by: Time| tracked.finished_at.map(|at| times_due(by.since_ms(at)));
            received(now) > received(self.since)
        });
        let due = due.map(|it| (it.key.framework, FrameworkMessage::OperationUpdated(it.status())));
        let tasks = draft.state().tasks.values();
        let tasks = tasks.filter_map(|it| Some((it.key.framework, self.task_retry(it, now)?)));
        for (framework, message) in due.chain(tasks).collect::<Vec<_>>() {
            draft.tell(framework, message);
        }
        Ok(Reply::Done)
    }
}

impl Retell {
    /// Returns a task's terminal update if its retry is due. Its agent does not retry it if it had no space to store it,
    /// or if a restore has lost the acknowledgement.
    fn task_retry(self, task: &Task, now: Time) -> Option<FrameworkMessage> {
        let status = task.pending.as_ref().filter(|it| it.state.is_terminal())?;
        // The sender's clock may be ahead.
        let retries = |by: Time| by.0.abs_diff(status.at.0) / TASK_WAIT_MS;
        (retries(now) != retries(self.since)).then(|| task.message(status))
    }
}

/// Returns the number of retries due at this age.
fn times_due(age_ms: u64) -> u64 {
    let doubling_ms = FIRST_WAIT_MS * ((1 << DOUBLINGS) - 1);
    match age_ms.checked_sub(doubling_ms) {
        Some(beyond_ms) => DOUBLINGS + beyond_ms / LAST_WAIT_MS,
        None => u64::from((age_ms / FIRST_WAIT_MS + 1).ilog2()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Request;
    use super::*;
    use crate::TaskState;
    use crate::commands::operation::testing::{ROLE, confirm, world};
    use crate::offer::Operation;
    use crate::operation::{Acknowledge, OperationState};
    use crate::testing::{World, reserved, resources};

    #[test]
    fn waits_double_up_to_the_longest() {
        let retry_times = [10, 30, 70, 150, 310, 630, 1230, 1830];
        for (number, seconds) in (1..).zip(retry_times) {
            assert_eq!(times_due(seconds * 1000 - 1), number - 1, "{seconds} s");
            assert_eq!(times_due(seconds * 1000), number, "{seconds} s");
        }
    }

    #[test]
    fn a_terminal_task_update_is_retried_without_its_agent() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        for (task, state) in [("ended", TaskState::Finished), ("running", TaskState::Running)] {
            world.launch(framework, task, "cpus:1;mem:64");
            world.update(framework, task, state, 1).expect("accepted");
        }
        world.sent();
        let resent_after = |world: &mut World, ms: u64| {
            let since = world.now;
            world.pass_ms(ms);
            world.must(Retell { since });
            world.received(framework).len()
        };
        assert_eq!(
            [55_000, 10_000, 50_000, 10_000].map(|ms| resent_after(&mut world, ms)),
            [0, 1, 0, 1]
        );
        world.acknowledge(framework, "ended", 1);
        assert_eq!(resent_after(&mut world, 100_000), 0);
    }

    #[test]
    fn a_terminal_status_is_retried_until_acknowledged() {
        let (mut world, framework) = world();
        let reserve = Request::Reserve(Ok(reserved(&resources("cpus:1"), ROLE)));
        world.operate(framework, vec![Operation::Convert(reserve, Some("o".into()))]);
        confirm(&mut world, u64::MAX);
        world.sent();
        let mut resent_after = |ms: u64| {
            let since = world.now;
            world.pass_ms(ms);
            world.must(Retell { since });
            let received = world.received(framework);
            let received = received.into_iter().filter_map(|message| match message {
                FrameworkMessage::OperationUpdated(it) if it.state == OperationState::Finished => {
                    it.update
                }
                _ => None,
            });
            received.last()
        };
        assert_eq!(resent_after(9_999), None);
        let update = resent_after(1).expect("resent with a UUID");
        assert_eq!(resent_after(19_999), None);
        assert_eq!(resent_after(1), Some(update));
        let operation = "o".into();
        world.must(Acknowledge { framework, operation, update });
        world.must(Retell { since: Time(0) });
        assert!(world.received(framework).is_empty());
    }
}
