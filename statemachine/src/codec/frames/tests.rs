//! Tests of framed snapshots. `crate::tests` also round-trips them after random histories.

use std::sync::Arc;

use crate::framework::Teardown;
use crate::offer::Operation;
use crate::testing::{World, command_task, framed_snapshot, volume};
use crate::types::resources::{Resource, Resources};
use crate::{State, TaskState};

/// Returns a state with live tasks, a completed task and a completed framework.
fn state(payload_bytes: usize) -> State {
    let mut world = World::new();
    let agent = world.agent("cpus:100;mem:10000");
    for role in ["removed", "current"] {
        let framework = world.framework(&[role]);
        world.allocate();
        let tasks = (0..6).map(|number| {
            let mut task = command_task(&format!("t{number}"), agent, "cpus:1;mem:32");
            task.payload = vec![number; payload_bytes].into();
            task
        });
        world.accept(framework, &world.offers(framework), vec![Operation::Launch(tasks.collect())]);
        world.update(framework, "t0", TaskState::Running, 1).expect("accepted");
        world.update(framework, "t5", TaskState::Finished, 2).expect("accepted");
        world.acknowledge(framework, "t5", 2);
        if role == "removed" {
            world.must(Teardown { framework });
        }
    }
    world.replica
}

#[test]
fn lists_that_span_several_blocks_round_trip() {
    let state = state(100_000);
    assert_eq!(State::decode(&framed_snapshot(&state)), Ok(state));
}

#[test]
fn equal_resources_are_stored_once_before_and_after_a_restore() {
    let state = state(1);
    for state in [State::decode(&framed_snapshot(&state)).expect("valid"), state] {
        let tasks: Vec<_> = state.tasks.values().collect();
        assert_eq!(tasks.len(), 5);
        assert!(tasks.iter().all(|it| it.resources.is_same(&tasks[0].resources)));
        assert!(tasks.iter().all(|it| Arc::ptr_eq(&it.role.0, &tasks[0].role.0)));
    }
}

#[test]
fn a_volume_with_another_mount_point_is_not_shared() {
    let first = volume("v", "a", 1);
    let remount = |mut resource: Resource| {
        Arc::make_mut(resource.disk.as_mut().expect("a volume")).volume = "elsewhere".into();
        resource
    };
    let second: Resources = first.iter().cloned().map(remount).collect();
    assert_eq!(first, second);
    assert!(!first.is_identical(&second));
}

#[test]
fn truncation_is_detected() {
    let bytes = framed_snapshot(&state(1));
    for length in 0..bytes.len() {
        assert!(State::decode(&bytes[..length]).is_err(), "{length} bytes");
    }
}
