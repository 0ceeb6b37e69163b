//! The placement score, maintenance, the moves that restore a spread, and the reservations of a role.

use std::sync::Arc;

use platform_state::conditions::{self, Code, Problem};
use platform_state::usage;
use statemachine::agent::{Deactivate, Reactivate};
use statemachine::agent_capability::RELOCATES;
use statemachine::maintenance::{
    Machine, StartMaintenance, StopMaintenance, Unavailability, UpdateSchedule, Window,
};
use statemachine::{AgentId, TaskState, Time};

use super::stateful::{database, reserved};
use super::{AGENT, fingerprints, with_needs};
use crate::Event;
use crate::model::{Constraint, Criterion, Field, JobSpec, Operator, Scale};
use crate::services::Command;
use crate::testing::{Harness, job_spec, path, spec};

const HOST: &str = "cpus:4;mem:4096";

fn array(count: u32, millicpus: i64) -> JobSpec {
    let task = Arc::new(with_needs(spec(0), |needs| needs.tasks[0].cpus.0 = millicpus));
    JobSpec { task, count, parallelism: count, ..job_spec() }
}

/// Counts the tasks of each agent.
fn layout(harness: &Harness) -> Vec<usize> {
    harness.cluster().agents.values().map(|agent| agent.tasks.len()).collect()
}

fn latest_grounds(harness: &Harness) -> &[Criterion] {
    let found = harness.host.events.iter().rev().find_map(|event| match event {
        Event::AttemptLaunched { grounds, .. } => Some(grounds),
        Event::InstanceLaunched { instance, .. } => Some(&instance.grounds),
        _ => None,
    });
    found.expect("a launch")
}

fn pass_minutes(harness: &mut Harness, minutes: u32) {
    for _ in 0..minutes * 4 {
        harness.pass_ms(14_000);
        harness.run(1, |_| ());
    }
}

/// Schedules a window for the first agent, in 20 minutes.
fn schedule(harness: &mut Harness) -> Vec<Machine> {
    let machines = vec![harness.cluster().agents[&AgentId(0)].machine()];
    let start_ns = (harness.host.world.now.0 as i64 + 20 * 60_000) * 1_000_000;
    let unavailability = Unavailability { start_ns, duration_ns: None };
    harness.call(UpdateSchedule {
        windows: vec![Window { machines: machines.clone(), unavailability }],
    });
    machines
}

#[test]
fn jobs_pack_and_leave_whole_hosts_free() {
    let mut harness = Harness::new(&[HOST; 3]);
    harness.start_job("small", array(3, 1000));
    assert_eq!(latest_grounds(&harness), [Criterion::Fit]);
    harness.start_job("large", array(2, 4000));
    assert_eq!(harness.job_tasks("large").len(), 2);
}

#[test]
fn equal_fits_go_to_the_least_busy_host() {
    let mut harness = Harness::new(&[HOST; 3]);
    harness.start_job("small", array(6, 100));
    assert_eq!(layout(&harness), [2, 2, 2]);
}

#[test]
fn a_job_avoids_a_window_that_it_would_overrun_but_does_not_wait() {
    let mut harness = Harness::new(&["cpus:2;mem:4096", HOST]);
    schedule(&mut harness);
    let limited = |minutes: u64, count| JobSpec {
        time_limit_ms: Some(minutes * 60_000),
        ..array(count, 1000)
    };
    harness.start_job("short", limited(5, 1));
    harness.start_job("long", limited(480, 4));
    assert_eq!(
        (layout(&harness), latest_grounds(&harness)),
        (vec![1, 4], &[Criterion::Maintenance][..])
    );
    harness.start_job("last", limited(480, 1));
    assert_eq!(layout(&harness), [2, 4]);
}

#[test]
fn maintenance_requeues_without_a_retry_and_a_node_keeps_its_id() {
    for is_node in [false, true] {
        let mut harness = Harness::new(&[]);
        let mut register = harness.host.world.hello(None, HOST);
        if is_node {
            register.description.capabilities = register.description.capabilities.with(RELOCATES);
        }
        harness.call(register);
        harness.start_job("work", array(1, 1000));
        harness.run(1, |_| ());
        let (agent, other, machines) =
            (AgentId(0), harness.add_agent(HOST, &[]), schedule(&mut harness));
        harness.call(StartMaintenance { machines: machines.clone() });
        harness.run(2, |_| ());
        assert_eq!(harness.cluster().agents[&other].tasks.len(), 1);
        assert!(harness.host.world.ask(Reactivate { agent }).is_err());
        harness.call(StopMaintenance { machines });
        assert_eq!(
            harness.cluster().agents.get(&agent).is_some_and(|known| known.is_active()),
            is_node
        );
    }
}

#[test]
fn replicas_avoid_an_isolated_host_but_not_its_peers() {
    let mut harness = Harness::new(&[HOST; 3]);
    for host in ["node-0", "node-2"] {
        let problem =
            Problem { peers: vec!["node-1".into()], ..Code::LINK_FAILING.of(host, "no reply") };
        let raise = conditions::Command::RaiseCondition { problem, start: Time(0) };
        harness
            .request(&Command::Platform(platform_state::Command::Conditions(raise)))
            .expect("accepted");
    }
    harness.deploy("web", spec(1), Scale::Count(4));
    pass_minutes(&mut harness, 2);
    assert_eq!(layout(&harness), [2, 0, 2]);
    harness.deploy("web", spec(1), Scale::Count(9));
    assert_eq!(layout(&harness), [4, 1, 4]);
}

#[test]
fn a_preference_never_blocks_and_replaces_its_constraint_without_a_restart() {
    for field in [Field::Hostname, Field::Attribute("absent".into())] {
        let mut harness = Harness::new(&[AGENT; 2]);
        let preferring = with_needs(spec(1), |needs| needs.preferences.push(field.clone()));
        harness.deploy("web", preferring.clone(), Scale::Count(2));
        harness.call(Deactivate { agent: AgentId(0) });
        harness.deploy("web", preferring.clone(), Scale::Count(6));
        assert_eq!(layout(&harness), [1, 5]);
        let grouping = with_needs(spec(1), |needs| {
            needs.constraints.push(Constraint { field, operator: Operator::GroupBy(0) });
        });
        assert!(
            grouping.needs.runs_like(&preferring.needs)
                && !grouping.needs.runs_like(&spec(1).needs)
        );
    }
}

#[test]
fn instances_with_data_or_without_a_surge_never_move() {
    let mut capped = spec(1);
    capped.update.maximum_surge_ppm = 0;
    for (definition, expected) in [(spec(1), [1, 1]), (database(1, 100), [2, 0]), (capped, [2, 0])]
    {
        let mut harness = Harness::new(&[AGENT]);
        harness.deploy("web", definition, Scale::Count(2));
        harness.add_agent(AGENT, &[]);
        pass_minutes(&mut harness, 2);
        assert_eq!(layout(&harness), expected);
    }
}

#[test]
fn a_move_needs_room_for_the_memory_that_the_instance_really_uses() {
    for (other, expected) in [("cpus:4;mem:1024", [2, 0]), (HOST, [1, 1])] {
        let mut harness = Harness::new(&[HOST]);
        harness.deploy("web", spec(1), Scale::Count(2));
        let (role, overuse) =
            (spec(1).needs.role.clone(), usage::Overuse { millicpus: 0, memory_mb: 3072 });
        let measured = usage::Command::RecordOveruse { agent: AgentId(0), role, overuse };
        harness.request(&Command::Platform(measured.into())).expect("accepted");
        harness.add_agent(other, &[]);
        pass_minutes(&mut harness, 2);
        assert_eq!(layout(&harness), expected);
    }
}

#[test]
fn instances_without_grounds_stay_until_a_host_joins() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("web", spec(1), Scale::Count(2));
    harness.add_agent(AGENT, &[]);
    harness.restart_with(|state| {
        let web = Arc::make_mut(state.services.get_mut(&path("web")).expect("it is deployed"));
        for id in web.instances.keys().copied().collect::<Vec<_>>() {
            Arc::make_mut(&mut web.instances[&id]).grounds.clear();
        }
    });
    pass_minutes(&mut harness, 2);
    assert_eq!(layout(&harness), [2, 0]);
    harness.add_agent(AGENT, &[]);
    pass_minutes(&mut harness, 2);
    assert_eq!(
        (layout(&harness), latest_grounds(&harness)),
        (vec![1, 0, 1], &[Criterion::Move][..])
    );
}

#[test]
fn an_instance_with_a_volume_uses_the_reservation_of_its_role() {
    let mut harness = Harness::new(&["cpus(svc):1.5;mem:4096;disk:1000;ports:[31000-31009]"]);
    harness.deploy("db", database(1, 100), Scale::Count(1));
    harness.run(1, |_| ());
    let before = reserved(&harness);
    harness.report(&harness.instances("db")[0].tasks[0].id, TaskState::Failed, None);
    harness.run(4, |_| ());
    assert_eq!(harness.serving("db"), 1);
    // The second update does not fit, so it stops nothing.
    for (fingerprint, millicpus) in [(2, 1500), (3, 2000)] {
        harness.deploy(
            "db",
            with_needs(database(fingerprint, 100), |needs| needs.tasks[0].cpus.0 = millicpus),
            Scale::Count(1),
        );
        harness.run(6, |_| ());
        assert_eq!((harness.serving("db"), fingerprints(&harness, "db")), (1, vec![2]));
    }
    assert_eq!(reserved(&harness), before);
}
