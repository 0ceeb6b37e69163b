//! A host whose loss would cost a set its majority is announced by a drain, and found afterwards.

use platform_state::backups::{Command as Backups, Transfer};
use statemachine::AgentId;
use statemachine::agent::Reactivate;
use statemachine::resources::Resource;

use super::members::{PEERS, deploy_peers, store};
use super::operations::{drain, plan, run, submit, verdict};
use super::transfers::{add_host, request};
use crate::Host;
use crate::members::costs_majority;
use crate::model::Scale;
use crate::model::operations::{Effect, Id, Verdict};
use crate::services::Command;
use crate::testing::{Harness, path};
use crate::volumes::driver::{Agents, Driver, Progress, Work};
use crate::volumes::majorities::avoidable;
use crate::volumes::transfers::former_copies;
use crate::volumes::units::units;

const FIRST: AgentId = AgentId(0);

/// Returns a cluster with a set of three replicas, or of three services.
fn cluster(hosts: usize, is_separate: bool) -> Harness {
    let mut harness = Harness::new(&[]);
    (0..hosts).for_each(|number| add_host(&mut harness, &format!("node-{number}")));
    if is_separate {
        deploy_peers(&mut harness, 1, |_, _| ());
    } else {
        harness.deploy(PEERS[0], store(1), Scale::Count(3));
    }
    harness.run(8, |_| ());
    harness
}

fn warnings(harness: &Harness, stops_services: bool) -> Vec<Effect> {
    let plan = plan(harness, &drain(FIRST, stops_services)).expect("a plan");
    let found = plan.disruptive().filter(|it| matches!(it, Effect::MembersColocated { .. }));
    found.cloned().collect()
}

#[test]
fn half_of_three_or_more_members_cost_the_majority() {
    let minimum = |size| (0..=size).find(|count| costs_majority(size, *count));
    assert_eq!([1, 2, 3, 4, 5].map(minimum), [None, None, Some(2), Some(2), Some(3)]);
}

#[test]
fn a_drain_announces_a_majority_on_one_host_and_a_cancelled_drain_spreads_it() {
    for is_separate in [false, true] {
        assert_eq!(warnings(&cluster(4, is_separate), false), []);
        let mut harness = cluster(3, is_separate);
        assert_eq!(warnings(&harness, true), []);
        let effects = warnings(&harness, false);
        let [Effect::MembersColocated { set, host, count: 2, size: 3 }] = &effects[..] else {
            panic!("{effects:?}")
        };
        assert_eq!(*set, path(PEERS[0]));
        let number = submit(&mut harness, drain(FIRST, false)).expect("admitted");
        run(&mut harness, 30);
        assert_eq!(verdict(&harness, number), Some(Verdict::Succeeded));
        for (agent, labels) in former_copies(harness.state(), harness.cluster()).into_keys() {
            let release = Backups::ReleaseFormerCopy { agent, labels: labels.to_vec() };
            request(&mut harness, release).expect("released");
        }
        assert!(avoidable(harness.state(), harness.host.view()).is_empty(), "no host is spare");

        harness.call(Reactivate { agent: FIRST });
        run(&mut harness, 3);
        let found = avoidable(harness.state(), harness.host.view());
        let [(found, FIRST)] = &found[..] else { panic!("{found:?}") };
        assert_eq!(harness.cluster().agents[&found.agent].description.hostname, *host);

        let number = submit(&mut harness, drain(found.agent, false)).expect("admitted");
        let agents = |harness: &Harness| {
            let all = units(harness.state(), harness.cluster());
            let mut agents: Vec<_> = all.iter().filter_map(|unit| Some(unit.agent()?.0)).collect();
            agents.sort_unstable();
            agents
        };
        for _ in 0..30 {
            if agents(&harness) != [0, 1, 2] {
                run(&mut harness, 1);
            }
        }
        harness.request(&Command::CancelOperation(Id::Number(number))).expect("cancelled");
        run(&mut harness, 30);
        assert_eq!(agents(&harness), [0, 1, 2]);
        assert!(avoidable(harness.state(), harness.host.view()).is_empty());
    }
}

#[test]
fn a_set_on_the_only_host_is_a_problem_once_another_host_joins() {
    let mut harness = cluster(1, false);
    assert!(avoidable(harness.state(), harness.host.view()).is_empty());
    add_host(&mut harness, "node-1");
    assert_eq!(avoidable(harness.state(), harness.host.view()).len(), 1);
}

#[test]
fn a_copied_move_names_both_causes_of_its_wait() {
    struct Finished;
    impl Agents for Finished {
        fn work(&mut self, _: AgentId, _: (u64, &Transfer), _: Work) -> Progress {
            Progress::Done
        }

        fn retire(&mut self, _: AgentId, _: &[Resource], _: bool) -> Progress {
            Progress::Done
        }
    }
    let mut harness = cluster(4, false);
    submit(&mut harness, drain(FIRST, false)).expect("admitted");
    let (state, view) = (harness.state(), harness.host.view());
    let all = units(state, view.cluster);
    let progress = Driver::default().advance((state, view), &all, &mut Finished).progress;
    assert!(progress[0].1.contains("images") && progress[0].1.contains("turn"), "{progress:?}");
}
