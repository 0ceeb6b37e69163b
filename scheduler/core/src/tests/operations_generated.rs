//! Properties of drains on generated clusters.

use std::collections::BTreeSet;

use proptest::prelude::*;
use statemachine::AgentId;

use super::operations::{advance_transfers, drain, plan, submit, verdict};
use super::stateful::database;
use super::transfers::add_host;
use super::with_needs;
use crate::Event;
use crate::model::operations::{Effect, Verdict};
use crate::model::{Constraint, Field, Operator, Path, Scale, Workload};
use crate::testing::{Harness, spec};
use crate::volumes::units::{Part, units};

/// One service: whether it has a volume, its instances, whether they need a host each, and whether half may be missing.
type Shape = (bool, u32, bool, bool);

fn cluster(hosts: usize, shapes: &[Shape]) -> Harness {
    let mut harness = Harness::new(&[]);
    harness.checks_snapshots = false;
    (0..hosts).for_each(|number| add_host(&mut harness, &format!("node-{number}")));
    for (index, &(is_stateful, count, is_unique, is_tolerant)) in shapes.iter().enumerate() {
        let unique = Constraint { field: Field::Hostname, operator: Operator::MaxPer(1) };
        let mut own = with_needs(if is_stateful { database(1, 10) } else { spec(1) }, |needs| {
            needs.constraints.extend(is_unique.then_some(unique));
        });
        own.update.minimum_healthy_ppm = if is_tolerant { 500_000 } else { 1_000_000 };
        let count = if is_unique { count.min(hosts as u32) } else { count };
        harness.deploy(&format!("s{index}"), own, Scale::Count(count));
    }
    harness.run(3, |_| ());
    harness
}

/// Lists the volumes on an agent.
fn volumes_on(harness: &Harness, agent: AgentId) -> BTreeSet<String> {
    let all = units(harness.state(), harness.cluster());
    let own = all.iter().filter(|unit| unit.agent() == Some(agent)).flat_map(|unit| &unit.parts);
    own.flat_map(Part::volumes).map(|volume| volume.describe()).collect()
}

/// Runs an operation to its end, with a new leader in the given seconds. Returns the services that were ever down.
fn complete(harness: &mut Harness, number: u64, elections: &BTreeSet<u64>) -> BTreeSet<Path> {
    let mut down = BTreeSet::new();
    for second in 0..200 {
        if verdict(harness, number).is_some() {
            break;
        } else if elections.contains(&second) {
            harness.restart_scheduler();
        }
        advance_transfers(harness);
        harness.run(1, |now| {
            let ids = now.state().services.keys();
            down.extend(ids.filter(|id| now.serving(id.as_str()) == 0).cloned());
            assert!(now.state().platform.backups.active().count() <= 1, "two moves at once");
        });
    }
    harness.run(3, |_| ());
    down
}

fn serving(harness: &Harness) -> Vec<usize> {
    harness.state().services.keys().map(|id| harness.serving(id.as_str())).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn a_drain_is_rejected_without_a_change_or_does_what_its_plan_said_under_any_leader(
        hosts in 1_usize..=3,
        shapes in prop::collection::vec((any::<bool>(), 1_u32..=3, any::<bool>(), any::<bool>()), 1..=3),
        stops_services: bool,
        elections in prop::collection::btree_set(0_u64..20, 1..6),
    ) {
        let (agent, mut harness) = (AgentId(0), cluster(hosts, &shapes));
        let (before, recorded) = (harness.backup(), harness.host.events.len());
        let (planned, volumes) = (plan(&harness, &drain(agent, stops_services)), volumes_on(&harness, agent));
        let Ok(number) = submit(&mut harness, drain(agent, stops_services)) else {
            let costs_quorum = shapes.iter().enumerate().any(|(index, &(is_stateful, ..))| {
                let members = harness.instances(&format!("s{index}"));
                is_stateful && (2..members.len()).contains(&members.iter().filter(|it| it.agent == agent).count())
            });
            prop_assert!(planned.is_err() && (!stops_services || costs_quorum) && harness.backup() == before);
            return Ok(());
        };
        let effects = planned.expect("the dry run agrees").effects;
        let down = complete(&mut harness, number, &BTreeSet::new());
        prop_assert_eq!(verdict(&harness, number), Some(Verdict::Succeeded), "{:?}", effects);

        let withdrawn = harness.host.events[recorded..].iter().filter(|it| matches!(it, Event::InstanceWithdrawn { .. }));
        let stopped: BTreeSet<Workload> = withdrawn.filter_map(Event::workload).collect();
        prop_assert_eq!(stopped, effects.iter().filter_map(Effect::workload).collect::<BTreeSet<_>>());
        for id in down {
            prop_assert!(effects.contains(&Effect::Offline(id.clone())) || effects.contains(&Effect::Restarted(id)));
        }
        let moved = effects.iter().filter(|it| matches!(it, Effect::VolumeMoved(_))).filter_map(Effect::volume);
        let moved: BTreeSet<String> = moved.map(str::to_owned).collect();
        prop_assert_eq!(&volumes - &volumes_on(&harness, agent), moved);

        let mut other = cluster(hosts, &shapes);
        submit(&mut other, drain(agent, stops_services)).expect("admitted");
        complete(&mut other, number, &elections);
        prop_assert_eq!(verdict(&other, number), Some(Verdict::Succeeded));
        prop_assert_eq!(volumes_on(&other, agent), volumes_on(&harness, agent));
        prop_assert_eq!(serving(&other), serving(&harness));
    }
}
