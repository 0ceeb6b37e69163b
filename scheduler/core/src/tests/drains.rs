//! The order in which a drain stops work, and its report.

use statemachine::agent::{DrainAgent, Reactivate};
use statemachine::{AgentId, TaskState};

use super::{AGENT, with_needs};
use crate::drain::{Treatment, departures};
use crate::model::{Constraint, Field, Operator, Scale};
use crate::testing::{Harness, job_spec, spec};

const FIRST: AgentId = AgentId(0);

#[test]
fn a_drain_names_what_it_waits_for_and_stops_per_agent_instances_last() {
    let mut harness = Harness::new(&[AGENT]);
    let unique = Constraint { field: Field::Hostname, operator: Operator::MaxPer(1) };
    harness.deploy("web", with_needs(spec(1), |it| it.constraints = vec![unique]), Scale::Count(1));
    harness.deploy("shipper", spec(1), Scale::PerAgent);
    harness.start_job("report", job_spec());
    harness.run(1, |_| ());
    harness.call(DrainAgent { agent: FIRST, max_grace_ns: None, mark_gone: false });
    let report = departures(harness.state(), crate::Host::view(&harness.host), FIRST);
    let treatments: Vec<_> =
        report.iter().map(|it| (it.workload.to_string(), it.treatment)).collect();
    assert_eq!(
        treatments,
        [
            ("service /web".to_owned(), Treatment::Replace),
            ("job report".to_owned(), Treatment::Finish),
            ("service /shipper".to_owned(), Treatment::StopLast)
        ]
    );
    assert!(
        report[0].reason.as_ref().is_some_and(|it| it.to_string().contains("none of 1 agents"))
    );

    let ships = |it: &Harness| {
        it.instances("shipper").iter().any(|it| it.agent == FIRST && it.stopping.is_none())
    };
    harness.add_agent(AGENT, &[]);
    harness.run(10, |it| assert!(ships(it)));
    assert_eq!(harness.cluster().agents[&FIRST].tasks.len(), 2);
    let task = harness.job_tasks("report").remove(0);
    harness.report(&task, TaskState::Finished, None);
    assert!(!ships(&harness));
    harness.run(4, |_| ());
    assert!(!harness.cluster().agents[&FIRST].is_draining());
}

#[test]
fn a_job_that_a_cancelled_drain_killed_runs_again() {
    let mut harness = Harness::new(&[AGENT]);
    harness.start_job("a", job_spec());
    harness.run(1, |_| ());
    let task = harness.job_tasks("a").remove(0);
    harness.call(DrainAgent { agent: FIRST, max_grace_ns: Some(3_000_000_000), mark_gone: false });
    harness.pass_ms(3000);
    harness.call(Reactivate { agent: FIRST });
    harness.restart_scheduler();
    harness.report(&task, TaskState::Killed, None);
    assert!(matches!(&harness.job_tasks("a")[..], [again] if *again != task));
}

#[test]
fn an_update_without_surge_replaces_an_old_instance_on_a_draining_agent() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("web", spec(1), Scale::Count(2));
    harness.run(1, |_| ());
    harness.add_agent(AGENT, &[]);
    let mut updated = spec(2);
    (updated.update.minimum_healthy_ppm, updated.update.maximum_surge_ppm) = (500_000, 0);
    harness.deploy("web", updated, Scale::Count(2));
    harness.call(DrainAgent { agent: FIRST, max_grace_ns: None, mark_gone: false });
    harness.run(15, |it| assert!(it.serving("web") >= 1 && it.instances("web").len() <= 2));
    assert_eq!(super::fingerprints(&harness, "web"), [2, 2]);
}

#[test]
fn a_drain_beside_canaries_starts_one_replacement_at_a_time() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("web", spec(1), Scale::Count(3));
    harness.run(1, |_| ());
    let mut updated = spec(2);
    (updated.update.canaries, updated.update.maximum_surge_ppm) = (1, 0);
    harness.deploy("web", updated, Scale::Count(3));
    harness.run(1, |_| ());
    harness.add_agent(AGENT, &[]);
    harness.call(DrainAgent { agent: FIRST, max_grace_ns: None, mark_gone: false });
    harness.run(30, |it| assert!(it.serving("web") >= 3 && it.instances("web").len() <= 5));
    assert_eq!(super::fingerprints(&harness, "web"), [1, 1, 1, 2]);
    assert!(harness.instances("web").iter().all(|it| it.agent != FIRST));
}
