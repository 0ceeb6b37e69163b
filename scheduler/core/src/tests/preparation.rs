//! What agents allow, and the preparation of a replacement before its instance stops.

use std::sync::Arc;

use statemachine::agent::Cause;
use statemachine::{AgentId, TaskId};
use task_orders::{Notice, Order};
use task_preparation::{Permission, Policy, Verdict};

use super::contact::{disconnect, reconnect};
use super::group_volumes::{mounting, on_host};
use super::stateful::database;
use super::{AGENT, fingerprints, outcome, reason, with_needs};
use crate::Host;
use crate::model::{Constraint, Field, Operator, Outcome, Reply, Scale, Spec, Uuid};
use crate::placement::prohibition;
use crate::services::{Change, Command, prepared_on};
use crate::template::{
    Container, Image, Ipc, IpcMode, Linux, Parameter, Runtime, Template, Variable,
};
use crate::testing::{Harness, definition, job_spec, path, spec};

const ONE: Scale = Scale::Count(1);

fn add_agent(harness: &mut Harness, policy: Policy) {
    let mut hello = harness.host.world.hello(None, AGENT);
    hello.description.hostname = format!("node-{}", harness.cluster().agents.len()).into();
    hello.description.capabilities.0 |= policy.0;
    harness.call(hello);
}

fn running(spec: Spec, scale: Scale) -> Harness {
    let mut harness = Harness::new(&[]);
    (0..3).for_each(|_| add_agent(&mut harness, Policy::denying([])));
    harness.deploy("db", spec, scale);
    harness.run(1, |_| ());
    harness
}

fn stop_first(fingerprint: u64) -> Spec {
    let mut spec = spec(fingerprint);
    (spec.update.minimum_healthy_ppm, spec.update.maximum_surge_ppm) = (0, 0);
    spec
}

fn with_parameter(spec: Spec, key: &str, value: &str) -> Spec {
    let parameters = vec![Parameter::new(key, value)];
    let image =
        Image { name: "db".into(), runtime: Runtime::Docker, parameters, ..Image::default() };
    let containers = vec![Container { image: Some(Box::new(image)), ..Container::default() }];
    Spec { template: Arc::new(Template { containers, ..Template::default() }), ..spec }
}

/// Lets time pass, and returns the tasks that then serve.
fn settle(harness: &mut Harness) -> Vec<TaskId> {
    harness.run(10, |_| ());
    let serving = harness.instances("db").into_iter().filter(|instance| instance.is_ready());
    serving.map(|instance| instance.tasks[0].id.clone()).collect()
}

fn request(harness: &mut Harness) -> (AgentId, Order) {
    std::mem::take(&mut harness.host.orders).pop().expect("a request was sent")
}

fn acceptance(order: &Order) -> Verdict {
    let Order::Prepare { launch } = order else { panic!("{order:?} is no preparation") };
    rmp_serde::from_slice(launch).expect("it decodes")
}

fn respond(harness: &mut Harness, (agent, order): &(AgentId, Order), error: Option<&str>) {
    let verdict = Verdict { error: error.map(str::to_owned), ..acceptance(order) };
    harness.notify(*agent, |framework| Notice::Prepared { framework, verdict });
}

#[test]
fn a_rejected_update_fails_and_stops_nothing() {
    let exclusive = Spec { is_exclusive: true, ..spec(1) };
    let cases = [
        (database(1, 100), ONE),
        (exclusive, ONE),
        (stop_first(1), ONE),
        (spec(1), Scale::PerAgent),
    ];
    for ((old, scale), rolls_back) in cases.iter().flat_map(|case| [(case, false), (case, true)]) {
        let mut harness = running(old.clone(), *scale);
        let (before, mut new) = (settle(&mut harness), Spec { fingerprint: 2, ..old.clone() });
        new.update.rolls_back = rolls_back;
        let update = harness.deploy("db", new, *scale);
        assert_eq!(settle(&mut harness), before);
        let request = request(&mut harness);
        respond(&mut harness, &request, Some("no such image"));
        let Some(Outcome::Failed { cause, rollback, .. }) = outcome(&harness, update) else {
            panic!("the update has not failed");
        };
        assert!(cause.ends_with("cannot start the new version: no such image"), "{cause}");
        assert_eq!(rollback.is_some(), rolls_back);
        assert_eq!(settle(&mut harness), before);
        assert!(harness.state().deployments.is_empty());
    }
}

#[test]
fn the_replacement_starts_where_it_was_prepared_after_a_failover_and_a_reconnection() {
    for old in [database(1, 100), stop_first(1)] {
        let mut harness = running(old.clone(), ONE);
        let (before, agent) = (settle(&mut harness), harness.instances("db")[0].agent);
        let update = harness.deploy("db", Spec { fingerprint: 2, ..old }, ONE);
        let first = request(&mut harness);
        harness.restart_scheduler();
        assert_eq!(request(&mut harness), first);
        disconnect(&mut harness, agent, Cause::Closed);
        harness.restart_scheduler();
        reconnect(&mut harness, agent);
        harness.pass_ms(2000);
        assert_eq!(request(&mut harness), first);
        assert_eq!(settle(&mut harness), before);
        assert_eq!(request(&mut harness), first, "a lost request is repeated");
        respond(&mut harness, &first, None);
        settle(&mut harness);
        assert_eq!(outcome(&harness, update), Some(Outcome::Succeeded));
        assert_eq!(harness.instances("db")[0].agent, agent);
    }
}

#[test]
fn a_superseded_verdict_is_ignored_and_the_deadline_names_the_agent() {
    let mut harness = running(database(1, 100), ONE);
    let before = settle(&mut harness);
    harness.deploy("db", database(2, 100), ONE);
    let (stale, mut new) = (request(&mut harness), database(3, 100));
    new.update.deadline_ms = Some(5000);
    harness.deploy("db", new, ONE);
    respond(&mut harness, &stale, None);
    assert_eq!(settle(&mut harness), before);
    let reason = reason(&harness, "db").expect("it has failed");
    assert!(reason.contains("without progress: waiting for agent node-"), "{reason}");
}

#[test]
fn surges_and_older_or_unreachable_agents_need_no_verdict() {
    let mut lost = running(Spec { unreachable: None, ..stop_first(1) }, ONE);
    let agent = lost.instances("db")[0].agent;
    disconnect(&mut lost, agent, Cause::Silent);
    let check = |mut harness: Harness, new: Spec| {
        harness.deploy("db", new, ONE);
        settle(&mut harness);
        assert_eq!(fingerprints(&harness, "db"), [2]);
        assert_eq!(harness.host.orders, []);
    };
    check(running(spec(1), ONE), spec(2));
    check(super::stateful::running(1), database(2, 100));
    check(lost, Spec { unreachable: None, ..stop_first(2) });
}

#[test]
fn only_the_agent_that_suits_the_new_version_prepares_it_and_reads_its_secrets() {
    let mut harness = running(stop_first(1), ONE);
    let before = settle(&mut harness);
    let constraint = Constraint { field: Field::Hostname, operator: Operator::Is("node-3".into()) };
    let moved = with_needs(stop_first(2), |needs| needs.constraints.push(constraint));
    harness.deploy("db", with_parameter(moved, "init", "true"), ONE);
    assert_eq!(settle(&mut harness), before);
    assert!(reason(&harness, "db").is_some_and(|text| text.starts_with("no agent satisfies")));
    add_agent(&mut harness, Policy::denying([]));
    settle(&mut harness);
    let request = request(&mut harness);
    let task = acceptance(&request.1).task;
    let readers = |harness: &Harness| {
        let states = (harness.state(), harness.host.view());
        (0..4).filter(|id| prepared_on(states, AgentId(*id), &task).is_some()).collect::<Vec<_>>()
    };
    assert_eq!((request.0, readers(&harness)), (AgentId(3), vec![3]));
    respond(&mut harness, &request, Some("no"));
    assert!(readers(&harness).is_empty());
}

#[test]
fn services_and_jobs_wait_for_an_agent_that_allows_them() {
    let with = |key, value| with_parameter(spec(1), key, value);
    let mut other = with("sysctl", "kernel.shmmax=1");
    let container = &mut Arc::make_mut(&mut other.template).containers[0];
    container.user = Some("app".into());
    container.environment.insert("KEY".into(), Variable::Secret { secret: "key".into() });
    let mut sharing = with("init", "true");
    let ipc = Some(Ipc { mode: IpcMode::ShareParent, shm_size: None });
    Arc::make_mut(&mut sharing.template).containers[0].linux = Some(Linux { seccomp: None, ipc });
    for (spec, denied, text) in [
        (sharing, Permission::HostIpc, "IPC namespace"),
        (with("init", "true"), Permission::Images, "--isolation"),
        (with("privileged", "true"), Permission::Privileged, "--docker-allow-privileged"),
        (with("pid", "host"), Permission::HostPid, "PID namespace"),
        (with("ipc", "host"), Permission::HostIpc, "IPC namespace"),
        (with("cap-add", "net_admin"), Permission::Capability(12), "NET_ADMIN"),
        (with("cap-add", "ALL"), Permission::Capability(21), "SYS_ADMIN"),
        (Spec { is_confined: true, ..spec(1) }, Permission::Confinement, "seccomp"),
        (other.clone(), Permission::RootParameters, "--docker-user"),
        (other, Permission::SecretResolver, "--secret-resolver"),
    ] {
        for allowing in [Policy::default(), Policy::denying([Permission::Capability(0)])] {
            let (mut harness, mut job) = (Harness::new(&[]), job_spec());
            assert_eq!(prohibition(harness.host.view(), &spec, None), None);
            add_agent(&mut harness, Policy::denying([denied]));
            job.task = Arc::new(spec.clone());
            harness.start_job("job", job);
            harness.deploy("db", spec.clone(), ONE);
            for found in [reason(&harness, "db"), prohibition(harness.host.view(), &spec, None)] {
                assert!(found.as_ref().is_some_and(|found| found.contains(text)), "{found:?}");
            }
            add_agent(&mut harness, allowing);
            settle(&mut harness);
            let agents: Vec<_> = harness.cluster().tasks.values().map(|task| task.agent).collect();
            assert_eq!(agents, [AgentId(1); 2], "{denied:?}");
            assert_eq!(prohibition(harness.host.view(), &spec, None), None);
        }
    }
}

#[test]
fn no_instance_stops_for_a_replacement_that_is_too_large_for_every_agent() {
    let mut harness = running(stop_first(1), ONE);
    let before = settle(&mut harness);
    harness.deploy("db", with_needs(stop_first(2), |needs| needs.tasks[0].mem.0 = 1 << 40), ONE);
    assert_eq!(settle(&mut harness), before);
    assert!(
        reason(&harness, "db").is_some_and(|text| text.contains("the size of the new version"))
    );
}

#[test]
fn a_constraint_that_no_agent_satisfies_stops_no_instance_of_a_per_agent_service() {
    let mut harness = running(spec(1), Scale::PerAgent);
    let before = settle(&mut harness);
    let constraint = Constraint { field: Field::Hostname, operator: Operator::Is("typo".into()) };
    harness.deploy(
        "db",
        with_needs(spec(2), |needs| needs.constraints.push(constraint)),
        Scale::PerAgent,
    );
    assert_eq!((settle(&mut harness), before.len()), (before.clone(), 3));
    let reason = reason(&harness, "db").expect("it waits");
    assert!(reason.contains("no agent satisfies"), "{reason}");
}

/// Renames a running `a/db` to `a/new`. Returns the deployment and the old task.
fn rename(new: Spec) -> (Harness, Uuid, TaskId) {
    let mut harness = Harness::new(&[]);
    (0..2).for_each(|_| add_agent(&mut harness, Policy::denying([])));
    harness.deploy("a/db", on_host("node-0", mounting(1, &["data"], true)), ONE);
    harness.run(5, |_| ());
    let old = harness.instances("a/db")[0].tasks[0].id.clone();
    let (services, deleted) = (vec![definition("a/new", new, ONE)], vec![path("a/db")]);
    let change = Change { services, deleted, keeps_volumes: true, ..Change::default() };
    let Ok(Reply::Deployment { id, .. }) = harness.request(&Command::Change(change)) else {
        panic!("the rename was rejected");
    };
    (harness, id, old)
}

#[test]
fn a_rename_stops_its_instance_only_for_a_prepared_successor() {
    let (mut harness, deployment, _) = rename(mounting(2, &["data"], true));
    harness.run(10, |harness| assert!(harness.instances("a/db")[0].stopping.is_none()));
    let request = request(&mut harness);
    let task = acceptance(&request.1).task;
    let prepared = prepared_on((harness.state(), harness.host.view()), AgentId(0), &task);
    assert_eq!(prepared.map(|(spec, _)| spec.fingerprint), Some(2));
    respond(&mut harness, &request, None);
    harness.run(10, |_| ());
    assert_eq!(outcome(&harness, deployment), Some(Outcome::Succeeded));
    assert_eq!(harness.serving("a/new"), 1);
}

#[test]
fn a_rename_whose_successor_cannot_start_is_rolled_back_with_the_same_task() {
    let new = mounting(2, &["data"], true);
    let oversized = with_needs(new.clone(), |needs| needs.tasks[0].mem.0 = 1 << 40);
    for (spec, expected) in [
        (new.clone(), "no such image"),
        (on_host("node-1", new), "which the constraints exclude"),
        (oversized, "too small"),
    ] {
        let (mut harness, deployment, old) = rename(spec);
        if let Some(request) = harness.host.orders.pop() {
            respond(&mut harness, &request, Some("no such image"));
        }
        harness.run(20, |harness| assert_eq!(harness.serving("a/db"), 1));
        let Some(Outcome::Failed { service, cause, rollback: Some(rollback) }) =
            outcome(&harness, deployment)
        else {
            panic!("the rename was not rolled back");
        };
        assert!(service == path("a/new") && cause.contains(expected), "{service}: {cause}");
        assert_eq!(outcome(&harness, rollback), Some(Outcome::Succeeded));
        assert_eq!(harness.instances("a/db")[0].tasks[0].id, old);
        assert!(!harness.state().services.contains_key(&path("a/new")));
    }
}
