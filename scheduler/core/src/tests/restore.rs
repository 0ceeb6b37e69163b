//! The scheduler after its masters are restored from a backup.

use statemachine::testing::Restore;
use statemachine::{AgentId, TaskId, TaskState};

use super::AGENT;
use super::data::{assert_reason, ids, states};
use super::stateful::{database, running};
use crate::jobs::parse_interval;
use crate::model::{JobSpec, Missed, RunOutcome, Scale, Spec, Trigger, Workload};
use crate::testing::{Harness, job_spec, path, spec};
use crate::volumes::{VolumeState, stray_tasks};

fn reconnect(harness: &mut Harness, restore: &Restore, agents: impl IntoIterator<Item = u32>) {
    for id in agents {
        let hello = restore.hello(&mut harness.host.world, AgentId(id));
        harness.call(hello);
    }
}

fn tasks(harness: &Harness) -> Vec<TaskId> {
    harness.cluster().tasks.keys().map(|it| it.task.clone()).collect()
}

#[test]
fn tasks_that_restarted_after_the_backup_are_adopted() {
    let exclusive = |it| Spec { is_exclusive: true, ..spec(it) };
    for version in [|it| database(it, 100), exclusive] {
        let mut harness = Harness::new(&[AGENT; 3]);
        harness.deploy("db", version(1), Scale::Count(1));
        harness.run(1, |_| ());
        let backup = harness.backup();
        harness.deploy("db", version(2), Scale::Count(1));
        harness.run(5, |_| ());
        let (before, volumes) = (tasks(&harness), ids(&harness));
        let restore = harness.restore(&backup, true);
        reconnect(&mut harness, &restore, 0..3);
        harness.run(15, |it| assert_eq!((it.serving("db"), &tasks(it)), (1, &before)));
        // What the tasks run is unknown, so even the backup's definition replaces them.
        harness.deploy("db", version(1), Scale::Count(1));
        harness.run(5, |it| assert!(it.cluster().tasks.len() <= 1));
        assert_eq!((harness.serving("db"), ids(&harness)), (1, volumes));
        assert_ne!(tasks(&harness), before);
    }
}

#[test]
fn a_service_that_the_backup_lacks_is_listed_and_gets_its_data_back() {
    for has_framework in [true, false] {
        let mut harness = Harness::new(&[AGENT; 3]);
        if has_framework {
            harness.deploy("other", spec(1), Scale::Count(0));
        }
        let backup = harness.backup();
        harness.deploy("db", database(1, 100), Scale::Count(3));
        harness.run(2, |_| ());
        let (before, volumes) = (tasks(&harness), ids(&harness));
        let restore = harness.restore(&backup, true);
        reconnect(&mut harness, &restore, 0..2);
        let strays = stray_tasks(harness.state(), harness.cluster());
        let named: Vec<_> = strays.into_iter().filter_map(|it| it.workload).collect();
        assert_eq!(named, vec![Workload::Service(path("db")); 2]);

        harness.deploy("db", database(1, 100), Scale::Count(3));
        harness.run(20, |it| assert_eq!(ids(it).len(), 2));
        assert_reason(&harness, "db", "(node-2) has not reconnected since the restore");
        reconnect(&mut harness, &restore, [2]);
        harness.run(15, |_| ());
        assert_eq!((harness.serving("db"), ids(&harness)), (3, volumes));
        assert_eq!(tasks(&harness).len(), before.len());
    }
}

#[test]
fn instances_beyond_the_backups_scale_keep_running_until_the_next_change() {
    for (scale, expected) in [(3, VolumeState::InUse), (2, VolumeState::Retained)] {
        let mut harness = running(1);
        let backup = harness.backup();
        harness.deploy("db", database(1, 100), Scale::Count(3));
        harness.run(2, |_| ());
        let (before, volumes) = (tasks(&harness), ids(&harness));
        let restore = harness.restore(&backup, false);
        reconnect(&mut harness, &restore, 0..3);
        harness.run(15, |it| assert_eq!(tasks(it), before));
        harness.deploy("db", database(1, 100), Scale::Count(scale));
        harness.run(15, |_| ());
        assert_eq!((harness.serving("db"), ids(&harness)), (scale as usize, volumes));
        assert_eq!(states(&harness)[2], expected);
    }
}

#[test]
fn slots_and_indexes_that_may_have_run_are_not_repeated() {
    for is_announced in [true, false] {
        let mut harness = Harness::new(&[AGENT]);
        harness.start_job("array", JobSpec { count: 3, ..job_spec() });
        let schedule = parse_interval("R//PT10S", None, harness.host.world.now.after_ms(1000));
        let trigger = Trigger::Schedule(schedule.expect("valid"));
        harness.define_job("report", JobSpec { trigger, missed: Missed::All, ..job_spec() });
        let backup = harness.backup();
        for _ in 0..35 {
            for task in tasks(&harness) {
                harness.report(&task, TaskState::Finished, None);
            }
            harness.pass_ms(1000);
        }
        assert_eq!(harness.state().jobs["array"].totals.successes, 1);
        assert!(harness.state().jobs["report"].totals.successes >= 3);
        let restore = harness.restore(&backup, is_announced);
        reconnect(&mut harness, &restore, [0]);
        harness.run(2, |it| assert_eq!(tasks(it), []));
        let outcome = harness.state().jobs["array"].history[0].outcome;
        assert_eq!(outcome.map(|it| it.1), Some(RunOutcome::Cancelled));
        harness.run(5, |_| ());
        assert_eq!(harness.job_tasks("report").len(), 1, "the next slot runs");
    }
}

#[test]
fn a_job_that_is_defined_after_a_restore_gets_its_overdue_slot() {
    let mut harness = Harness::new(&[AGENT]);
    harness.define_job("other", job_spec());
    let (backup, start) = (harness.backup(), harness.host.world.now);
    harness.run(5, |_| ());
    let restore = harness.restore(&backup, true);
    reconnect(&mut harness, &restore, [0]);
    harness.run(2, |_| ());
    let trigger = Trigger::Schedule(parse_interval("R1//P1D", None, start).expect("valid"));
    harness.define_job("new", JobSpec { trigger, missed: Missed::Latest, ..job_spec() });
    let totals = &harness.state().jobs["new"].totals;
    assert_eq!((totals.runs, totals.missed), (1, 0));
}
