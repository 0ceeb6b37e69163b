//! Evictions for priorities and quota guarantees.

use statemachine::allocator::{Allocate, OfferProposal, ProposeOffers, Recipient};
use statemachine::framework::Revive;
use statemachine::quota::{Amounts, Before, Quota, SetQuotas};
use statemachine::resources::{Name, Scalar};
use statemachine::task::Task;
use statemachine::{AgentId, FrameworkId, TaskState};

use super::contact::reconnect;
use super::with_needs;
use crate::Host;
use crate::model::{JobSpec, PREEMPTED, Scale, Spec, UpdatePolicy};
use crate::services::Command;
use crate::testing::{Harness, job_spec, spec};

const AGENT: &str = "cpus:4;mem:4096";

fn allow(harness: &mut Harness, role: &str) {
    let command = Command::SetPreemptible { role: role.into(), priority: Some(0) };
    harness.request(&command).expect("accepted");
}

fn urgent(priority: i32, cpus: i64) -> Spec {
    with_needs(Spec { priority, ..spec(1) }, |it| it.tasks[0].cpus = Scalar(cpus * 1000))
}

/// Fills the only agent with the tasks of a framework that keeps asking for offers.
fn fill(harness: &mut Harness) -> FrameworkId {
    let framework = harness.host.world.framework(&["batch"]);
    for (task, cpus) in [("small", 1), ("large", 2), ("young", 1)] {
        harness.host.world.launch(framework, task, &format!("cpus:{cpus};mem:100"));
    }
    framework
}

fn victims(harness: &Harness) -> Vec<Task> {
    harness
        .cluster()
        .tasks
        .values()
        .filter(|it| it.kill.is_some())
        .map(|it| Task::clone(it))
        .collect()
}

fn guarantee(harness: &mut Harness, role: &str, cpus: i64) {
    let quota =
        Quota { guarantees: [(Name::Cpus, Scalar(cpus * 1000))].into(), ..Quota::default() };
    harness.call(SetQuotas {
        quotas: vec![(role.into(), quota)],
        force: true,
        before: Before::Any,
    });
}

#[test]
fn urgent_work_evicts_few_tasks_and_gets_their_resources() {
    let mut harness = Harness::new(&[AGENT]);
    let framework = fill(&mut harness);
    harness.deploy("web", urgent(5, 3), Scale::Count(1));
    assert_eq!(victims(&harness).len(), 0, "preemption is opt-in");
    allow(&mut harness, "batch");
    let chosen = victims(&harness);
    assert_eq!(chosen.iter().map(|it| &*it.key.task).collect::<Vec<_>>(), ["large", "young"]);
    harness.report_task(&chosen[0], TaskState::Killed, None);
    harness.restart_scheduler();
    harness.pass_ms(1000);
    assert_eq!(harness.host.world.offers(framework), [], "the agent is claimed");
    harness.report_task(&chosen[1], TaskState::Killed, None);
    assert_eq!((harness.instances("web").len(), harness.state().claims.len()), (1, 0));
    let status = harness.cluster().tasks[&chosen[0].key].pending.clone().expect("an update");
    assert_eq!(status.reason, Some(PREEMPTED));
    assert!(
        status
            .message
            .as_deref()
            .is_some_and(|it| it.contains("service /web") && it.contains("0 is below 5"))
    );
}

#[test]
fn an_eviction_first_returns_the_schedulers_own_offer_of_its_agent() {
    let mut harness = Harness::new(&[AGENT]);
    let foreign = harness.host.world.framework(&["batch"]);
    let agent = harness.host.world.launch(foreign, "large", "cpus:3;mem:100");
    harness.deploy("web", urgent(5, 4), Scale::Count(1));
    let framework = harness.state().framework.expect("subscribed");
    let loans = harness.state().loans();
    let before = harness.commit(|scheduler, host| {
        let command = Command::SetPreemptible { role: "batch".into(), priority: Some(0) };
        scheduler.decide(host, &command).expect("accepted");
        host.call(Revive { framework, roles: vec!["svc".into()] }.into()).expect("revived");
        let recipients = vec![Recipient { framework, role: "svc".into(), at_most: Amounts::new() }];
        let proposals = vec![OfferProposal { agents: vec![agent], recipients }];
        host.propose(ProposeOffers { cycle: Allocate::of(vec![agent]), proposals }, loans);
        assert_eq!(host.world.offers(framework).len(), 1);
        host.world.events.len()
    });
    let events = harness.host.world.events[before..].iter();
    let mut earlier =
        events.take_while(|it| !matches!(it, statemachine::Event::TaskKillRequested(_)));
    assert!(earlier.any(|it| matches!(it, statemachine::Event::OffersDeclined(_))));
    let [victim] = victims(&harness).try_into().expect("one victim");
    harness.report_task(&victim, TaskState::Killed, None);
    assert_eq!(harness.instances("web").len(), 1);
}

#[test]
fn nothing_is_evicted_without_making_room_or_for_an_equal_priority() {
    for (priority, cpus) in [(5, 5), (0, 1)] {
        let mut harness = Harness::new(&[AGENT]);
        fill(&mut harness);
        allow(&mut harness, "batch");
        harness.deploy("web", urgent(priority, cpus), Scale::Count(1));
        assert_eq!(victims(&harness).len(), 0);
    }
}

#[test]
fn a_role_reclaims_its_guarantee_from_the_surplus_of_others() {
    for (others, expected) in [(0, 2), (3, 1), (4, 0)] {
        let mut harness = Harness::new(&[AGENT]);
        allow(&mut harness, "batch");
        let task = with_needs(spec(1), |it| it.role = "batch".into()).into();
        harness.start_job("a", JobSpec { task, count: 4, parallelism: 4, ..job_spec() });
        guarantee(&mut harness, "svc", 2);
        guarantee(&mut harness, "batch", others);
        harness.deploy("web", spec(1), Scale::Count(4));
        harness.run(30, |_| ());
        assert_eq!(
            (harness.serving("web"), harness.state().victims.len()),
            (expected, expected),
            "{others}"
        );
    }
}

#[test]
fn an_evicted_job_keeps_its_retries() {
    let mut harness = Harness::new(&[AGENT]);
    allow(&mut harness, "svc");
    harness.start_job("a", JobSpec { count: 4, parallelism: 4, ..job_spec() });
    harness.deploy("web", urgent(1, 2), Scale::Count(1));
    harness.run(3, |_| ());
    assert_eq!((harness.serving("web"), harness.job_tasks("a").len()), (1, 2));
    while let Some(task) = harness.job_tasks("a").pop() {
        harness.report(&task, TaskState::Finished, None);
    }
    assert_eq!(harness.state().jobs["a"].totals.successes, 1);
}

#[test]
fn a_service_keeps_its_minimum() {
    let mut harness = Harness::new(&[AGENT]);
    allow(&mut harness, "svc");
    let update = UpdatePolicy { minimum_healthy_ppm: 500_000, ..spec(1).update };
    harness.deploy("cache", Spec { update, ..spec(1) }, Scale::Count(4));
    harness.run(2, |_| ());
    harness.deploy("web", urgent(1, 1), Scale::Count(4));
    harness.run(30, |it| assert!(it.serving("cache") >= 2));
    assert_eq!((harness.serving("web"), harness.serving("cache")), (2, 2));
}

#[test]
fn an_eviction_waits_for_the_reports_of_an_agent_that_has_reconnected() {
    let mut harness = Harness::new(&[AGENT]);
    allow(&mut harness, "svc");
    let update = UpdatePolicy { minimum_healthy_ppm: 500_000, ..spec(1).update };
    harness.deploy("cache", Spec { update, ..spec(1) }, Scale::Count(4));
    harness.run(2, |_| ());
    harness.host.world.disconnect(AgentId(0));
    reconnect(&mut harness, AgentId(0));
    harness.deploy("web", urgent(1, 1), Scale::Count(1));
    assert_eq!(victims(&harness).len(), 0);
    harness.run(30, |_| ());
    assert_eq!(harness.serving("web"), 1);
}

#[test]
fn one_eviction_makes_room_for_as_many_instances_as_fit() {
    // Tenths of a CPU per instance, and the victims that four instances need.
    for (tenths, expected) in [(5, 1), (10, 3)] {
        let mut harness = Harness::new(&[AGENT]);
        fill(&mut harness);
        allow(&mut harness, "batch");
        let small = with_needs(urgent(5, 1), |it| it.tasks[0].cpus = Scalar(tenths * 100));
        harness.deploy("web", small, Scale::Count(4));
        let chosen = victims(&harness);
        assert_eq!(chosen.len(), expected);
        for task in &chosen {
            harness.report_task(task, TaskState::Killed, None);
        }
        assert_eq!((harness.instances("web").len(), harness.state().evictions.len()), (4, 1));
    }
}

#[test]
fn a_limit_or_an_unused_guarantee_does_not_prevent_eviction() {
    for has_limit in [true, false] {
        let mut harness = Harness::new(&[AGENT]);
        allow(&mut harness, "svc");
        if has_limit {
            let quota = Quota { limits: [(Name::Cpus, Scalar(2000))].into(), ..Quota::default() };
            harness.call(SetQuotas {
                quotas: vec![("svc".into(), quota)],
                force: true,
                before: Before::Any,
            });
        } else {
            guarantee(&mut harness, "idle", 2);
        }
        harness.start_job("a", JobSpec { count: 4, parallelism: 4, ..job_spec() });
        harness.deploy("web", urgent(1, 1), Scale::Count(1));
        harness.run(30, |_| ());
        let borrowers = if has_limit { 0 } else { 2 };
        assert_eq!(harness.state().borrowers.len(), borrowers, "they use the idle guarantee");
        assert_eq!(
            (harness.serving("web"), harness.job_tasks("a").len(), harness.state().evictions.len()),
            (1, 1 + borrowers, 1)
        );
    }
}

#[test]
fn priority_orders_waiting_work_before_that_of_a_preemptible_role() {
    for (low, high) in [("a", "z"), ("z", "a")] {
        let mut harness = Harness::new(&[AGENT]);
        allow(&mut harness, low);
        for (name, role, priority) in [("first", "svc", 0), ("low", low, -5), ("high", high, 10)] {
            let task = with_needs(urgent(priority, 4), |it| it.role = role.into()).into();
            harness.start_job(name, JobSpec { task, ..job_spec() });
        }
        let first = harness.job_tasks("first").remove(0);
        harness.report(&first, TaskState::Finished, None);
        assert_eq!((harness.job_tasks("high").len(), harness.job_tasks("low").len()), (1, 0));
    }
}

#[test]
fn a_kept_offer_is_rescinded_before_a_task_is_evicted() {
    for (priority, cpus, expected) in [(0, 1, (0, 0)), (5, 2, (1, 0)), (5, 3, (1, 1))] {
        let mut harness = Harness::new(&[AGENT]);
        let framework = harness.host.world.framework(&["batch"]);
        for task in ["a", "b"] {
            harness.host.world.launch(framework, task, "cpus:1;mem:100");
        }
        allow(&mut harness, "batch");
        harness.pass_ms(1000);
        harness.deploy("web", urgent(priority, cpus), Scale::Count(1));
        let chosen = victims(&harness);
        for task in &chosen {
            harness.report_task(task, TaskState::Killed, None);
        }
        assert_eq!((harness.instances("web").len(), chosen.len()), expected);
    }
}

#[test]
fn guarantees_are_compared_for_the_resources_that_are_short() {
    let both = [(Name::Cpus, Scalar(2000)), (Name::Mem, Scalar(2_048_000))];
    let set = |harness: &mut Harness, role: &str, guarantees: &[(Name, Scalar)]| {
        let quota = Quota { guarantees: guarantees.iter().cloned().collect(), ..Quota::default() };
        harness.call(SetQuotas {
            quotas: vec![(role.into(), quota)],
            force: true,
            before: Before::Any,
        });
    };
    let mut harness = Harness::new(&[AGENT]);
    fill(&mut harness);
    set(&mut harness, "batch", &both);
    set(&mut harness, "svc", &both);
    allow(&mut harness, "batch");
    harness.deploy("web", urgent(0, 2), Scale::Count(1));
    assert_eq!(victims(&harness).len(), 1, "unused memory does not protect borrowed CPUs");

    let mut harness = Harness::new(&[AGENT]);
    let framework = harness.host.world.framework(&["batch"]);
    harness.host.world.launch(framework, "large", "cpus:1;mem:4096");
    set(&mut harness, "svc", &both[..1]);
    allow(&mut harness, "batch");
    harness.deploy("web", urgent(-5, 1), Scale::Count(1));
    assert_eq!(victims(&harness).len(), 0, "a guarantee of CPUs reclaims no memory");
}
