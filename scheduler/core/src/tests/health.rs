//! The faults of agents.

use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::agent::MarkGone;
use statemachine::{AgentId, Time};

use super::AGENT;
use crate::Event;
use crate::model::{Fault, Scale};
use crate::testing::{Harness, spec};

/// Passes the reports of agent 0 to the scheduler, and returns the number of recorded changes so far.
fn report(harness: &mut Harness, fault: Option<(&str, &str)>) -> usize {
    let at = harness.host.world.now;
    let fault =
        fault.map(|(cause, message)| Fault { cause: cause.into(), message: message.into(), at });
    let reported: BTreeMap<_, _> = fault.map(|it| (AgentId(0), Arc::new(it))).into_iter().collect();
    harness.commit(|scheduler, host| scheduler.record_health(host, &reported));
    harness.host.events.iter().filter(|it| matches!(it, Event::AgentHealthChanged { .. })).count()
}

#[test]
fn an_unhealthy_agent_takes_no_instance_until_it_recovers() {
    let mut harness = Harness::new(&[AGENT]);
    // The harness also checks that a snapshot of the unused scheduler keeps the fault.
    report(&mut harness, Some(("DISK_FULL", "full")));
    assert!(harness.state().is_unused() && harness.state().is_excluded(AgentId(0)));
    harness.deploy("web", spec(1), Scale::Count(1));
    harness.pass_ms(2000);
    assert_eq!(harness.instances("web").len(), 0);
    let expected = "none of 1 agents is suitable: 1 unhealthy with DISK_FULL (such as node-0)";
    assert_eq!(super::reason(&harness, "web").as_deref(), Some(expected));
    report(&mut harness, None);
    assert_eq!(harness.instances("web").len(), 1);
}

#[test]
fn a_changing_message_is_recorded_once_a_minute() {
    let mut harness = Harness::new(&[AGENT]);
    assert_eq!(report(&mut harness, Some(("DISK_FULL", "9 MB"))), 1);
    assert_eq!(report(&mut harness, Some(("DISK_FULL", "8 MB"))), 1);
    assert_eq!(report(&mut harness, Some(("DISK_READ_ONLY", "8 MB"))), 2);
    harness.host.world.now = Time(harness.host.world.now.0 + 60_000);
    assert_eq!(report(&mut harness, Some(("DISK_READ_ONLY", "8 MB"))), 2);
    assert_eq!(report(&mut harness, Some(("DISK_READ_ONLY", "7 MB"))), 3);
}

#[test]
fn a_fault_outlasts_a_failover_but_not_its_agent() {
    let mut harness = Harness::new(&[AGENT]);
    report(&mut harness, Some(("DISK_FULL", "full")));
    harness.host.world.lead(2);
    harness.restart_scheduler();
    assert_eq!(report(&mut harness, None), 1, "the agent has not reconnected");
    harness.call(MarkGone { agent: AgentId(0) });
    assert_eq!(report(&mut harness, None), 2);
    assert!(harness.state().encode().is_empty(), "the snapshot is that of an unused scheduler");
}
