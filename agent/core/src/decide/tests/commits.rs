//! Counts the commits of a command task, and crashes the agent while some of its events are deferred.

use protocol::v1::TaskState::{TaskFinished, TaskRunning, TaskStarting};
use protocol::v1::{TaskState, TaskStatus};

use super::Step::{self, Acknowledge, Exited, Launch, Restart, Started};
use super::world::World;

const LAUNCH: Step = Launch { executor: None };

fn after(steps: &[Step]) -> World {
    let mut world = World::new();
    (world.frozen_at, world.commits) = (Some(world.now), 0);
    for step in steps {
        world.run(step);
        world.check();
    }
    world
}

fn reported(world: &World) -> Vec<TaskState> {
    world.reported.values().flatten().map(TaskStatus::state).collect()
}

/// Returns each order in which a task's start and exit can interleave with its acknowledgements.
fn histories() -> [[Step; 6]; 5] {
    let (started, exited, ack) = (|| Started(0), || Exited(0, 0), || Acknowledge(0));
    [
        [LAUNCH, started(), exited(), ack(), ack(), ack()],
        [LAUNCH, started(), ack(), exited(), ack(), ack()],
        [LAUNCH, started(), ack(), ack(), exited(), ack()],
        [LAUNCH, ack(), started(), exited(), ack(), ack()],
        [LAUNCH, ack(), started(), ack(), exited(), ack()],
    ]
}

#[test]
fn a_task_takes_one_commit_for_each_update() {
    for steps in histories() {
        let world = after(&steps);
        assert_eq!(reported(&world), [TaskStarting, TaskRunning, TaskFinished], "{steps:?}");
        assert_eq!(world.commits, 3, "{steps:?}");
    }
}

#[test]
fn a_crash_at_any_step_leaves_the_same_updates() {
    for steps in histories() {
        for position in 1..=steps.len() {
            let (before, rest) = steps.split_at(position);
            // The restart may have replaced a starting container, or lost an acknowledgement.
            let end = [Started(0), Exited(0, 0), Acknowledge(0), Acknowledge(0), Acknowledge(0)];
            let steps = [before, &[Restart], rest, &end].concat();
            let world = after(&steps);
            assert_eq!(reported(&world), [TaskStarting, TaskRunning, TaskFinished], "{steps:?}");
            assert!(world.state.tasks.is_empty(), "{steps:?}");
        }
    }
}

#[test]
fn an_exit_record_is_deleted_only_after_the_commit_that_ends_the_delay() {
    let mut world = after(&[LAUNCH, Started(0), Exited(0, 0)]);
    assert_eq!((world.commits, world.removing.len()), (1, 0));
    world.frozen_at = world.deferral.due();
    world.decide(|_| ());
    assert_eq!((world.commits, world.removing.len(), world.deferral.due()), (2, 1, None));
}
