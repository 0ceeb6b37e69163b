//! The scheduler after its masters are restored from a backup.

use std::sync::Arc;

use statemachine::agent::MarkGone;
use statemachine::task::Update;
use statemachine::testing::Restore;
use statemachine::{AgentId, Reason, Status, TaskId, TaskState, UpdateId};

use super::AGENT;
use super::data::{assert_reason, ids, states};
use super::runs::start;
use super::stateful::{database, reserved, running};
use crate::jobs::{Command, parse_interval};
use crate::model::{JobSpec, Missed, RetryPolicy, RunOutcome, Scale, Spec, Trigger, Workload};
use crate::testing::{Harness, job_spec, path, spec};
use crate::volumes::{VolumeState, stray_tasks};

pub(super) fn reconnect(
    harness: &mut Harness,
    restore: &Restore,
    agents: impl IntoIterator<Item = u32>,
) {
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
        let strays = stray_tasks(harness.state(), crate::Host::view(&harness.host));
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
fn a_reservation_without_a_volume_or_an_instance_is_released() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("other", spec(1), Scale::Count(0));
    let backup = harness.backup();
    harness.deploy("db", database(1, 100), Scale::Count(1));
    harness.run(2, |_| ());
    let restore = harness.restore(&backup, true);
    let mut hello = restore.hello(&mut harness.host.world, AgentId(0));
    hello.register.tasks.clear();
    let inventory = hello.inventory.as_mut().expect("an inventory");
    inventory.frameworks.clear();
    inventory.resources = inventory.resources.filtered(|it| it.volume_id().is_none());
    assert!(inventory.resources.converted().next().is_some());
    harness.call(hello);
    harness.run(2, |_| ());
    assert!(reserved(&harness).is_empty(), "{:?}", reserved(&harness));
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
fn an_index_that_replaced_an_absent_one_after_the_backup_is_not_repeated() {
    for has_finished in [false, true] {
        let mut harness = Harness::new(&[AGENT, AGENT]);
        harness.start_job("array", JobSpec { count: 2, unreachable_ms: 3_600_000, ..job_spec() });
        let first = harness.job_tasks("array").remove(0);
        harness.report(&first, TaskState::Running, None);
        let absent = harness.state().task(harness.cluster(), &first).expect("launched").agent;
        harness.run(2, |_| ());
        let backup = harness.backup();
        harness.call(MarkGone { agent: absent });
        harness.run(2, |_| ());
        while has_finished && let Some(task) = harness.job_tasks("array").pop() {
            harness.report(&task, TaskState::Finished, None);
        }
        let restore = harness.restore(&backup, true);
        reconnect(&mut harness, &restore, [1 - absent.0]);
        harness.pass_ms(if has_finished { 600_000 } else { 1000 });
        super::contact::reconnect(&mut harness, absent);
        harness.report(&first, TaskState::Finished, None);
        let outcome = harness.state().jobs["array"].history[0].outcome;
        assert_eq!(outcome.map(|it| it.1), Some(RunOutcome::Cancelled), "{has_finished}");
    }
}

#[test]
fn no_instance_is_stopped_while_the_others_may_have_ended_since_the_backup() {
    for reconnects_after_s in [0, 15] {
        let mut harness = Harness::new(&[AGENT]);
        harness.deploy("web", spec(1), Scale::Count(2));
        harness.run(1, |_| ());
        let restore = harness.restore(&harness.backup(), true);
        harness.run(reconnects_after_s, |_| ());
        reconnect(&mut harness, &restore, [0]);
        harness.deploy("web", spec(1), Scale::Count(1));
        harness.run(1, |it| assert_eq!((it.serving("web"), it.state().deployments.len()), (2, 1)));
        harness.run(15, |_| ());
        assert_eq!((tasks(&harness).len(), harness.state().deployments.len()), (1, 0));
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

#[test]
fn a_task_that_ended_before_the_restore_has_no_successor() {
    for state in [TaskState::Dropped, TaskState::Failed, TaskState::Finished] {
        let mut harness = Harness::new(&[AGENT]);
        let retry = RetryPolicy { retries: 3, delay_ms: Some(0), factor_permille: 1000 };
        harness.start_job("array", JobSpec { count: 2, retry, ..job_spec() });
        harness.run(1, |_| ());
        let (backup, task) = (harness.backup(), tasks(&harness).remove(0));
        let ended_at = harness.host.world.now;
        let restore = harness.restore(&backup, true);
        reconnect(&mut harness, &restore, [0]);
        // The agent reports a task that it has already pruned with the current time.
        let at = if state == TaskState::Dropped { harness.host.world.now } else { ended_at };
        let known = harness.state().task(harness.cluster(), &task).expect("a task").clone();
        let status = Status::by_master(state, Reason::RECONCILIATION, "", at);
        harness.call(Update {
            agent: known.agent,
            session: harness.cluster().agents[&known.agent].session().expect("connected"),
            framework: harness.cluster().frameworks[&known.key.framework].wire_id.clone(),
            task,
            executor: None,
            status: Arc::new(Status { update: Some(UpdateId([7; 16])), ..status }),
            latest: state,
        });
        harness.run(5, |it| assert_eq!(it.job_tasks("array"), [], "{state:?}"));
        assert!(harness.state().jobs["array"].active.is_empty());
    }
}

#[test]
fn a_task_that_fails_after_the_restore_is_retried() {
    let mut harness = Harness::new(&[AGENT]);
    let retry = RetryPolicy { retries: 1, delay_ms: Some(0), factor_permille: 1000 };
    harness.start_job("report", JobSpec { retry, ..job_spec() });
    harness.run(1, |_| ());
    let (backup, task) = (harness.backup(), tasks(&harness).remove(0));
    let restore = harness.restore(&backup, true);
    reconnect(&mut harness, &restore, [0]);
    harness.run(1, |_| ());
    harness.report(&task, TaskState::Failed, None);
    harness.run(15, |_| ());
    assert!(matches!(&harness.job_tasks("report")[..], [again] if *again != task));
}

#[test]
fn a_task_of_a_lost_run_counts_against_the_concurrency_until_it_ends_or_is_stopped() {
    let (stop, remove) = (Command::Stop("a".into()), vec!["a".into()]);
    for request in
        [None, Some(stop), Some(Command::Change { defined: Vec::new(), deleted: remove })]
    {
        let mut harness = Harness::new(&[AGENT]);
        harness.define_job("a", job_spec());
        harness.start_job("other", job_spec());
        super::jobs::end_all(&mut harness, "other", TaskState::Finished);
        let backup = harness.backup();
        harness.request_jobs(&start("a", &[]));
        let stray = harness.job_tasks("a").remove(0);
        harness.report(&stray, TaskState::Running, None);
        harness.run(2, |_| ());
        let restore = harness.restore(&backup, true);
        reconnect(&mut harness, &restore, [0]);
        harness.request_jobs(&start("a", &[]));
        harness.run(3, |it| assert_eq!(tasks(it), std::slice::from_ref(&stray)));
        if let Some(request) = request {
            harness.request_jobs(&request);
            assert!(
                harness.state().task(harness.cluster(), &stray).is_some_and(|it| it.kill.is_some())
            );
        } else {
            harness.report(&stray, TaskState::Finished, None);
            harness.run(2, |_| ());
            assert_eq!(harness.job_tasks("a").len(), 1);
        }
    }
}

#[test]
fn a_slot_that_a_wrong_clock_started_before_the_restore_is_not_repeated() {
    for is_stopped in [false, true] {
        let mut harness = Harness::new(&[AGENT]);
        harness.start_job("other", job_spec());
        super::jobs::end_all(&mut harness, "other", TaskState::Finished);
        let schedule = parse_interval("R//PT1M", None, harness.host.world.now.after_ms(30_000));
        let trigger = Trigger::Schedule(schedule.expect("valid"));
        harness.define_job("a", JobSpec { trigger, ..job_spec() });
        let (backup, now) = (harness.backup(), harness.host.world.now);
        harness.pass_ms(30_000);
        let early = harness.job_tasks("a").remove(0);
        harness.report(&early, TaskState::Running, None);
        harness.host.world.now = now.after_ms(1000);
        let restore = harness.restore(&backup, true);
        reconnect(&mut harness, &restore, [0]);
        harness.request_jobs(&start("a", &[]));
        harness.run(3, |it| assert_eq!(tasks(it), std::slice::from_ref(&early)));
        harness.request_jobs(&Command::StopRun { job: "a".into(), run: 1 });
        let task = harness.state().task(harness.cluster(), &early);
        assert!(task.is_some_and(|it| it.kill.is_some()));
        let end = if is_stopped { TaskState::Killed } else { TaskState::Finished };
        harness.report(&early, end, None);
        harness.restart_scheduler();
        harness.run(60, |it| assert_eq!(it.job_tasks("a"), []));
        harness.run(30, |_| ());
        assert_eq!(harness.job_tasks("a").len(), 1, "the next slot runs");
    }
}

#[test]
fn an_exclusive_writer_is_replaced_when_its_pruned_agent_returns_without_it() {
    let (mut harness, exclusive) = (Harness::new(&[AGENT]), Spec { is_exclusive: true, ..spec(1) });
    harness.deploy("db", exclusive.clone(), Scale::Count(1));
    harness.run(1, |_| ());
    let backup = harness.backup();
    harness.deploy("db", exclusive, Scale::Count(0));
    harness.run(5, |_| ());
    let restore = harness.restore(&backup, true);
    harness.host.world.settings.agents_remembered = 0;
    harness.pass_ms(600_000);
    assert!(harness.cluster().agents.is_empty());
    reconnect(&mut harness, &restore, [0]);
    harness.run(5, |_| ());
    assert_eq!((harness.serving("db"), tasks(&harness).len()), (1, 1));
}

fn checked(fingerprint: u64) -> Spec {
    let mut checked = spec(fingerprint);
    checked.tasks[0].max_health_failures = Some(3);
    checked
}

#[test]
fn updates_that_a_restore_may_have_lost_are_requested_again() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("ready", spec(1), Scale::Count(1));
    harness.deploy("web", checked(1), Scale::Count(1));
    harness.run(1, |_| ());
    harness.start_job("staging", job_spec());
    let backup = harness.backup();
    harness.run(1, |_| ());
    let restore = harness.restore(&backup, true);
    let hello = restore.hello(&mut harness.host.world, AgentId(0));
    let doubtful = harness.scheduler.doubtful_tasks(harness.cluster(), &hello.register.tasks);
    let named: Vec<_> = doubtful.into_values().flatten().map(|it| it.0).collect();
    let web = harness.instances("web")[0].tasks[0].id.clone();
    assert_eq!(named, [harness.job_tasks("staging").remove(0), web]);
}

#[test]
fn an_adopted_instance_is_judged_by_the_checks_that_it_has() {
    let adopted = |in_backup: Spec| {
        let mut harness = Harness::new(&[AGENT]);
        harness.deploy("web", in_backup, Scale::Count(1));
        harness.run(1, |_| ());
        let backup = harness.backup();
        harness.deploy("web", spec(2), Scale::Count(1));
        harness.run(5, |_| ());
        let (task, restore) = (tasks(&harness).remove(0), harness.restore(&backup, true));
        reconnect(&mut harness, &restore, [0]);
        harness.run(1, |_| ());
        assert_eq!((harness.serving("web"), &tasks(&harness)[0]), (1, &task));
        (harness, task)
    };
    adopted(checked(1));
    let (mut harness, task) = adopted(spec(1));
    for _ in 0..3 {
        harness.report(&task, TaskState::Running, Some(false));
    }
    harness.run(10, |_| ());
    assert_eq!(harness.serving("web"), 1);
    assert!(!tasks(&harness).contains(&task));
}

#[test]
fn tasks_of_a_framework_that_the_restore_lost_are_listed_and_replaced() {
    let mut harness = Harness::new(&[AGENT]);
    let backup = harness.backup();
    let exclusive = Spec { is_exclusive: true, ..spec(1) };
    harness.deploy("web", spec(1), Scale::Count(1));
    harness.deploy("db", exclusive.clone(), Scale::Count(1));
    harness.run(1, |_| ());
    let (earlier, restore) = (tasks(&harness), harness.restore(&backup, true));
    harness.add_agent(AGENT, &[]);
    harness.deploy("web", spec(1), Scale::Count(1));
    harness.run(15, |_| ());
    reconnect(&mut harness, &restore, [0]);
    assert_eq!(harness.cluster().frameworks.len(), 2);
    let strays = stray_tasks(harness.state(), crate::Host::view(&harness.host));
    let named: Vec<_> = strays.into_iter().filter_map(|it| it.workload).collect();
    assert_eq!(named, [Workload::Service(path("db"))]);

    harness.deploy("db", exclusive, Scale::Count(1));
    harness.run(3, |it| assert_eq!(it.instances("db"), [], "the earlier task still writes"));
    let killed = harness.cluster().tasks.values().filter(|it| it.kill.is_some());
    for task in killed.cloned().collect::<Vec<_>>() {
        harness.report_task(&task, TaskState::Killed, None);
    }
    harness.run(3, |_| ());
    assert_eq!((harness.serving("web"), harness.serving("db")), (1, 1));
    assert!(tasks(&harness).iter().all(|it| !earlier.contains(it)));
}
