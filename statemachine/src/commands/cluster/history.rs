//! Prunes completed tasks and frameworks from the state according to the retention settings. The journal keeps
//! their events.

use crate::commands::draft::Draft;
use crate::events::cluster::HistoryForgotten;
use crate::types::time::Time;

/// Prunes the history that exceeds the retention periods.
pub(super) fn prune_history(draft: &mut Draft<'_>) {
    let (now, retention) = (draft.context().now, draft.state().cluster.retention);
    let before = |age_ms: Option<u64>| age_ms.map(|age_ms| Time(now.0.saturating_sub(age_ms)));
    draft.record(HistoryForgotten {
        tasks_before: before(retention.completed_task_age_ms),
        frameworks_before: before(retention.completed_framework_age_ms),
    });
}

#[cfg(test)]
mod tests {
    use crate::framework::Teardown;
    use crate::testing::World;
    use crate::{FrameworkId, Retention, TaskState};

    const HOUR_MS: u64 = 3_600_000;

    /// Creates a cluster that retains tasks for one hour and frameworks for two.
    fn world() -> World {
        let mut world = World::new();
        world.settings.retention = Retention {
            completed_task_age_ms: Some(HOUR_MS),
            completed_framework_age_ms: Some(2 * HOUR_MS),
            ..Retention::default()
        };
        world.lead(2);
        world.agent("cpus:4;mem:4096");
        world
    }

    fn finish(world: &mut World, framework: FrameworkId, task: &str) {
        world.launch(framework, task, "cpus:1;mem:64");
        world.update(framework, task, TaskState::Finished, 1).expect("accepted");
        world.acknowledge(framework, task, 1);
    }

    fn tasks(world: &World, framework: FrameworkId) -> Vec<String> {
        let completed = &world.state.frameworks[&framework].completed;
        completed.iter().map(|task| task.key.task.to_string()).collect()
    }

    #[test]
    fn completed_tasks_are_pruned_by_age() {
        let mut world = world();
        let framework = world.framework(&["*"]);
        finish(&mut world, framework, "a");
        world.pass_ms(HOUR_MS / 2);
        finish(&mut world, framework, "b");
        world.pass_ms(HOUR_MS / 2 - 1);
        assert_eq!(tasks(&world, framework), ["a", "b"], "not early");
        world.pass_ms(1);
        assert_eq!(tasks(&world, framework), ["b"]);
        world.pass_ms(HOUR_MS / 2);
        assert_eq!(tasks(&world, framework), [""; 0]);
        let events = world.events.len();
        world.pass_ms(10 * HOUR_MS);
        assert_eq!(world.events.len(), events, "there is nothing left to prune");
        finish(&mut world, framework, "c");
        world.pass_ms(HOUR_MS);
        assert_eq!(tasks(&world, framework), [""; 0]);
    }

    #[test]
    fn pruned_frameworks_still_cannot_resubscribe() {
        let mut world = world();
        let framework = world.framework(&["*"]);
        finish(&mut world, framework, "a");
        let id = world.state.frameworks[&framework].wire_id.clone();
        world.must(Teardown { framework });
        world.pass_ms(2 * HOUR_MS - 1);
        assert_eq!(world.state.completed_frameworks.len(), 1, "not early");
        assert_eq!(world.state.completed_frameworks[0].framework.completed.len(), 1);
        world.pass_ms(HOUR_MS / 16);
        assert!(world.state.completed_frameworks.is_empty());
        let again = world.subscription(Some(&id), &["*"]);
        world.ask(again).expect_err("the framework stays removed");
    }

    #[test]
    fn pruning_is_batched() {
        let mut world = world();
        let framework = world.framework(&["*"]);
        for number in 0..100 {
            finish(&mut world, framework, &format!("t{number}"));
            world.pass_ms(HOUR_MS / 100);
        }
        let events = world.events.len();
        for _ in 0..100 {
            world.pass_ms(HOUR_MS / 100);
        }
        let rounds = world.events.len() - events;
        assert!((32..=64).contains(&rounds), "{rounds} rounds");
        assert!(tasks(&world, framework).len() <= 2);
    }

    #[test]
    fn a_new_leader_applies_its_own_retention() {
        let mut world = world();
        let framework = world.framework(&["*"]);
        finish(&mut world, framework, "a");
        let id = world.state.frameworks[&framework].wire_id.clone();
        world.settings.retention = Retention::default();
        world.lead(3);
        let again = world.subscription(Some(&id), &["*"]);
        world.subscribe(again);
        world.pass_ms(10 * HOUR_MS);
        assert_eq!(tasks(&world, framework), ["a"]);
        world.settings.retention.completed_task_age_ms = Some(HOUR_MS);
        world.lead(4);
        let again = world.subscription(Some(&id), &["*"]);
        world.subscribe(again);
        world.pass_ms(HOUR_MS / 16);
        assert_eq!(tasks(&world, framework), [""; 0]);
    }
}
