//! Constraints, ports, per-agent services, and the reasons for waiting.

use std::collections::BTreeSet;

use crate::pattern::Pattern;
use statemachine::AgentId;

use super::{AGENT, fingerprints, reason, with_needs};
use crate::model::{Constraint, Field, Operator, Port, Scale, Spec};
use crate::testing::{Harness, spec};

fn constrained(field: Field, operator: Operator) -> Spec {
    with_needs(spec(1), |it| it.constraints.push(Constraint { field, operator }))
}

fn racks(racks: &[&str]) -> Harness {
    let mut harness = Harness::new(&[]);
    for rack in racks {
        harness.add_agent(AGENT, &[("rack", rack)]);
    }
    harness
}

fn agents(harness: &Harness) -> Vec<u32> {
    let mut agents: Vec<u32> = harness.instances("web").iter().map(|it| it.agent.0).collect();
    agents.sort_unstable();
    agents
}

#[test]
fn unique_instances_wait_for_a_new_agent() {
    let mut harness = Harness::new(&[AGENT; 2]);
    harness.deploy("web", constrained(Field::Hostname, Operator::MaxPer(1)), Scale::Count(3));
    assert_eq!(agents(&harness), [0, 1]);
    let expected =
        "none of 2 agents is suitable: 2 excluded by constraint hostname:UNIQUE (such as node-0)";
    assert_eq!(reason(&harness, "web").as_deref(), Some(expected));
    harness.add_agent(AGENT, &[]);
    assert_eq!(agents(&harness), [0, 1, 2]);
}

#[test]
fn group_by_stays_balanced_when_scaling_up_and_down() {
    let mut harness = racks(&["a", "a", "a", "b"]);
    let spec = constrained(Field::Attribute("rack".into()), Operator::GroupBy(2));
    for count in [8, 4] {
        harness.deploy("web", spec.clone(), Scale::Count(count));
        harness.run(4, |_| ());
        assert_eq!(agents(&harness).iter().filter(|it| **it == 3).count(), count as usize / 2);
    }
}

#[test]
fn missing_attribute_satisfies_only_unlike() {
    let pattern = || Pattern::new("a|c").expect("valid");
    for (operator, expected) in
        [(Operator::Like(pattern()), vec![0]), (Operator::Unlike(pattern()), vec![1, 2])]
    {
        let mut harness = racks(&["a", "ab"]);
        harness.add_agent(AGENT, &[]);
        harness.deploy(
            "web",
            constrained(Field::Attribute("rack".into()), operator),
            Scale::PerAgent,
        );
        assert_eq!(agents(&harness), expected);
    }
}

#[test]
fn fixed_port_limits_a_service_to_one_instance_per_agent() {
    let mut harness = Harness::new(&[AGENT; 2]);
    let ports = vec![Port { task: 0, fixed: None }, Port { task: 0, fixed: Some(31005) }];
    harness.deploy("web", with_needs(spec(1), |it| it.ports = ports), Scale::Count(3));
    assert!(harness.instances("web").iter().all(|it| it.ports[1] == 31005 && it.ports[0] != 31005));
    assert!(reason(&harness, "web").is_some_and(|it| it.contains("2 without free port 31005")));
}

#[test]
fn per_agent_service_follows_new_agents_and_updates_one_at_a_time() {
    let mut harness = Harness::new(&[AGENT; 2]);
    harness.deploy("web", spec(1), Scale::PerAgent);
    harness.add_agent(AGENT, &[]);
    harness.run(1, |_| ());
    harness.deploy("web", spec(2), Scale::PerAgent);
    harness.run(12, |it| {
        let used: BTreeSet<AgentId> = it.cluster().tasks.values().map(|task| task.agent).collect();
        assert!(it.serving("web") >= 2 && used.len() == it.cluster().tasks.len());
    });
    assert_eq!(fingerprints(&harness, "web"), [2, 2, 2]);
    assert!(harness.state().deployments.is_empty());
}

#[test]
fn freed_resources_go_to_the_highest_priority() {
    let mut harness = Harness::new(&["cpus:1;mem:1000"]);
    for (id, priority) in [("first", 0), ("low", 1), ("urgent", 9)] {
        harness.deploy(id, Spec { priority, ..spec(1) }, Scale::Count(1));
    }
    assert!(
        reason(&harness, "low").is_some_and(|it| it.contains("cpus, with at most 0 free of 1"))
    );
    harness.deploy("first", spec(1), Scale::Count(0));
    harness.run(3, |_| ());
    assert_eq!((harness.serving("urgent"), harness.serving("low")), (1, 0));
}

#[test]
fn offers_held_by_another_framework_are_named_as_the_reason() {
    let mut harness = Harness::new(&[AGENT]);
    let other = harness.host.world.framework(&["*"]);
    harness.pass_ms(1);
    harness.deploy("web", spec(1), Scale::Count(1));
    assert!(
        reason(&harness, "web").is_some_and(|it| it.contains("1 of them are offered to other"))
    );
    let offers = harness.host.world.offers(other);
    harness.call(statemachine::offer::Decline { framework: other, offers, refuse_seconds: None });
    harness.run(2, |_| ());
    assert_eq!(harness.serving("web"), 1);
}

#[test]
fn update_is_advised_to_stop_first_only_if_that_makes_room() {
    for (cpus, advice) in [(1000, "order: stop-first"), (2000, "even on empty agents")] {
        let mut harness = Harness::new(&["cpus:1;mem:1000"]);
        harness.deploy("web", spec(1), Scale::Count(1));
        harness.run(3, |_| ());
        harness.deploy("web", with_needs(spec(2), |it| it.tasks[0].cpus.0 = cpus), Scale::Count(1));
        harness.run(3, |_| ());
        let reason = reason(&harness, "web").expect("the update waits");
        assert!(reason.contains(advice) && reason.matches(". ").count() == 1, "{reason}");
    }
}
