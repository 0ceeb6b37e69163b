//! Agents that go out of contact, and outages of the masters.

use std::collections::BTreeMap;

use statemachine::agent::{Cause, Disconnect, TaskReport};
use statemachine::cluster::Lead;
use statemachine::{AgentId, TaskState};

use super::{AGENT, fingerprints, outcome, reason};
use crate::Event;
use crate::model::{JobSpec, Outcome, Scale, Spec, UnreachablePolicy, UpdatePolicy};
use crate::services::{RECONNECT_GRACE_MS, status};
use crate::testing::{Harness, job_spec, path, spec};

const AGENTS: [AgentId; 3] = [AgentId(0), AgentId(1), AgentId(2)];

fn running(spec: Spec, agents: usize, scale: Scale) -> Harness {
    let mut harness = Harness::new(&vec![AGENT; agents]);
    harness.deploy("web", spec, scale);
    harness.run(1, |_| ());
    harness
}

pub(super) fn disconnect(harness: &mut Harness, agent: AgentId, cause: Cause) {
    let session = harness.cluster().agents[&agent].session().expect("connected");
    harness.call(Disconnect { agent, session, cause });
}

/// Registers an agent again, with all its tasks running.
pub(super) fn reconnect(harness: &mut Harness, agent: AgentId) {
    let mut hello = harness.host.world.hello(Some(agent), AGENT);
    let cluster = harness.cluster();
    hello.description.clone_from(&cluster.agents[&agent].description);
    hello.last_launch = cluster.cluster.events;
    for key in &cluster.agents[&agent].tasks {
        let framework = cluster.frameworks[&key.framework].wire_id.clone();
        hello.running.insert(framework.clone());
        hello.tasks.push(TaskReport {
            framework,
            task: key.task.clone(),
            state: TaskState::Running,
        });
    }
    harness.call(hello);
}

/// Elects a leader after an outage. All agents must reconnect.
fn elect(harness: &mut Harness, outage_ms: u64) {
    let world = &mut harness.host.world;
    world.now = world.now.after_ms(outage_ms);
    let term = world.state.cluster.term + 1;
    world.must(Lead { term, leader: term, cluster: "c".into(), public: None });
    harness.restart_scheduler();
}

pub(super) fn report_silence(harness: &mut Harness, agents: &[AgentId]) {
    let session = |id: &AgentId| (*id, harness.cluster().agents[id].session().expect("connected"));
    let silent: BTreeMap<_, _> = agents.iter().map(session).collect();
    harness.commit(|scheduler, host| scheduler.report_silence(&host.world.state, silent));
}

/// Returns the agents whose instances are in discovery.
fn published(harness: &Harness) -> Vec<u32> {
    let instances = harness.instances("web");
    let mut agents: Vec<_> =
        instances.iter().filter(|it| it.accepts_traffic()).map(|it| it.agent.0).collect();
    agents.sort_unstable();
    agents
}

fn known_to_serve(harness: &Harness) -> usize {
    let (state, view) = (harness.state(), crate::Host::view(&harness.host));
    status(state, view, &state.services[&path("web")]).serving
}

fn is_any_stopped(harness: &Harness, instances: &[std::sync::Arc<crate::model::Instance>]) -> bool {
    instances.iter().any(|it| {
        let known = harness.state().services[&path("web")].instances.get(&it.id);
        known.is_none_or(|it| it.stopping.is_some())
    })
}

#[test]
fn instances_survive_when_all_agents_are_unreachable_and_return() {
    let mut harness = running(spec(1), 3, Scale::Count(6));
    let before = harness.instances("web");
    for agent in AGENTS {
        disconnect(&mut harness, agent, Cause::Closed);
    }
    for pause_ms in [RECONNECT_GRACE_MS, 3_600_000] {
        harness.pass_ms(pause_ms);
        assert_eq!((published(&harness).len(), known_to_serve(&harness)), (6, 0));
    }
    for agent in AGENTS {
        reconnect(&mut harness, agent);
    }
    harness.run(5, |it| assert_eq!(it.serving("web"), 6));
    assert_eq!(harness.instances("web"), before);
}

#[test]
fn an_unreachable_instance_is_kept_until_its_replacement_is_healthy() {
    let mut checked = spec(1);
    checked.tasks[0].max_health_failures = Some(3);
    let mut harness = running(checked, 2, Scale::Count(1));
    let first = harness.instances("web").remove(0);
    harness.report(&first.tasks[0].id, TaskState::Running, Some(true));
    disconnect(&mut harness, first.agent, Cause::Silent);
    harness.run(30, |it| assert_eq!(published(it), [first.agent.0]));
    let second =
        harness.instances("web").into_iter().find(|it| it.id != first.id).expect("launched");
    harness.report(&second.tasks[0].id, TaskState::Running, Some(true));
    assert_eq!((published(&harness), harness.instances("web").len()), (vec![second.agent.0], 1));
}

#[test]
fn all_unreachable_instances_are_kept_while_any_may_be_needed() {
    for survivor in AGENTS {
        let mut harness = running(spec(1), 3, Scale::Count(3));
        let before = harness.instances("web").into_iter().filter(|it| it.agent == survivor);
        let before: Vec<_> = before.collect();
        for agent in AGENTS {
            disconnect(&mut harness, agent, Cause::Silent);
        }
        harness.deploy("web", spec(1), Scale::Count(1));
        harness.run(3, |_| ());
        reconnect(&mut harness, survivor);
        harness.run(3, |_| ());
        assert_eq!(harness.instances("web"), before);
    }
}

#[test]
fn a_scale_down_does_not_guess_which_absent_instance_returns() {
    for survivor in [0, 1] {
        let mut harness = running(spec(1), 3, Scale::Count(3));
        report_silence(&mut harness, &AGENTS[..2]);
        harness.deploy("web", spec(1), Scale::Count(2));
        harness.run(3, |_| ());
        report_silence(&mut harness, &[AGENTS[1 - survivor]]);
        harness.run(3, |_| ());
        assert_eq!(published(&harness), [AGENTS[survivor].0, 2]);
    }
}

#[test]
fn an_update_does_not_rely_on_an_instance_whose_agent_has_only_just_reconnected() {
    let update =
        UpdatePolicy { minimum_healthy_ppm: 1_000_000, minimum_ready_ms: 3000, ..spec(1).update };
    let mut harness = running(Spec { update, ..spec(1) }, 2, Scale::Count(1));
    harness.run(4, |_| ());
    let old = harness.instances("web");
    harness.deploy("web", Spec { update, ..spec(2) }, Scale::Count(1));
    harness.run(1, |_| ());
    let new = harness.instances("web").into_iter().find(|it| it.id != old[0].id).expect("launched");
    disconnect(&mut harness, new.agent, Cause::Closed);
    harness.pass_ms(5000);
    reconnect(&mut harness, new.agent);
    harness.report(&new.tasks[0].id, TaskState::Failed, None);
    assert!(!is_any_stopped(&harness, &old));
}

#[test]
fn a_silent_agent_leaves_discovery_and_gets_no_launches_until_it_responds() {
    let mut harness = running(spec(1), 3, Scale::Count(3));
    report_silence(&mut harness, &AGENTS[..1]);
    assert_eq!((published(&harness), known_to_serve(&harness)), (vec![1, 2], 2));
    harness.deploy("other", spec(1), Scale::Count(3));
    assert!(harness.instances("other").iter().all(|it| it.agent != AGENTS[0]));
    report_silence(&mut harness, &AGENTS);
    assert_eq!((published(&harness), known_to_serve(&harness)), (vec![0, 1, 2], 0));
    report_silence(&mut harness, &[]);
    assert_eq!((published(&harness), known_to_serve(&harness)), (vec![0, 1, 2], 3));
}

#[test]
fn a_quick_reconnection_changes_nothing_in_discovery() {
    let mut harness = running(spec(1), 3, Scale::Count(3));
    disconnect(&mut harness, AGENTS[0], Cause::Closed);
    harness.pass_ms(RECONNECT_GRACE_MS - 1);
    reconnect(&mut harness, AGENTS[0]);
    disconnect(&mut harness, AGENTS[0], Cause::Closed);
    harness.pass_ms(RECONNECT_GRACE_MS - 1);
    assert!(
        !harness.host.events.iter().any(|it| matches!(it, Event::InstanceContactChanged { .. }))
    );
    harness.pass_ms(1);
    assert_eq!(published(&harness), [1, 2]);
}

#[test]
fn a_host_that_dies_with_the_leader_leaves_discovery_and_is_replaced() {
    let mut harness = running(spec(1), 3, Scale::Count(3));
    for _ in 0..2 {
        elect(&mut harness, 1000);
        assert!(published(&harness).ends_with(&[1, 2]));
        reconnect(&mut harness, AGENTS[1]);
        reconnect(&mut harness, AGENTS[2]);
        harness.pass_ms(RECONNECT_GRACE_MS);
        assert_eq!((published(&harness), harness.instances("web").len()), (vec![1, 2], 3));
    }
    harness.run(70, |it| assert!(!published(it).contains(&0)));
    assert_eq!(known_to_serve(&harness), 3);
    elect(&mut harness, 1000);
    assert!(!published(&harness).contains(&0));
}

#[test]
fn a_scale_down_after_an_election_stops_the_instance_on_the_dead_host() {
    for dead in [1, 2] {
        let mut harness = running(spec(1), 3, Scale::Count(3));
        elect(&mut harness, 1000);
        reconnect(&mut harness, AGENTS[0]);
        harness.deploy("web", spec(1), Scale::Count(2));
        reconnect(&mut harness, AGENTS[3 - dead]);
        harness.run(15, |it| assert_eq!(known_to_serve(it), 2));
    }
}

#[test]
fn an_update_does_not_count_an_instance_on_a_dead_host() {
    for dead in [AGENTS[0], AGENTS[1]] {
        let update =
            UpdatePolicy { minimum_healthy_ppm: 500_000, maximum_surge_ppm: 0, ..spec(1).update };
        let mut harness = running(Spec { update, ..spec(1) }, 2, Scale::Count(2));
        disconnect(&mut harness, dead, Cause::Closed);
        let deployment = harness.deploy("web", Spec { update, ..spec(2) }, Scale::Count(2));
        harness.run(620, |it| assert!(known_to_serve(it) >= 1));
        assert_eq!(outcome(&harness, deployment), Some(Outcome::Succeeded));
    }
}

#[test]
fn an_update_stops_nothing_while_no_agent_is_in_contact() {
    for scale in [Scale::Count(3), Scale::PerAgent] {
        let mut harness = running(spec(1), 3, scale);
        let before = harness.instances("web");
        elect(&mut harness, 1000);
        harness.deploy("web", spec(2), scale);
        for _ in 0..2 {
            harness.pass_ms(600_000);
            assert!(!is_any_stopped(&harness, &before), "{scale:?}");
        }
        for agent in AGENTS {
            reconnect(&mut harness, agent);
        }
        harness.run(20, |it| assert!(it.serving("web") >= 2));
        assert_eq!(fingerprints(&harness, "web"), [2, 2, 2]);
    }
}

#[test]
fn a_per_agent_update_passes_unreachable_agents() {
    let mut harness = running(spec(1), 4, Scale::PerAgent);
    for agent in &AGENTS[..2] {
        disconnect(&mut harness, *agent, Cause::Silent);
    }
    let deployment = harness.deploy("web", spec(2), Scale::PerAgent);
    harness.run(20, |it| assert!(known_to_serve(it) >= 1));
    assert_eq!(outcome(&harness, deployment), Some(Outcome::Succeeded));
}

#[test]
fn an_outage_does_not_count_against_the_deadline_of_an_update() {
    let mut harness = running(spec(1), 1, Scale::Count(1));
    let mut updated = spec(2);
    updated.tasks[0].max_health_failures = Some(3);
    (updated.update.deadline_ms, updated.update.rolls_back) = (Some(6000), true);
    let deployment = harness.deploy("web", updated, Scale::Count(1));
    let new =
        harness.instances("web").into_iter().find(|it| it.ready_at.is_none()).expect("launched");
    elect(&mut harness, 60_000);
    harness.pass_ms(RECONNECT_GRACE_MS);
    reconnect(&mut harness, AGENTS[0]);
    harness.report(&new.tasks[0].id, TaskState::Running, Some(true));
    harness.run(6, |_| ());
    assert_eq!(outcome(&harness, deployment), Some(Outcome::Succeeded));
}

#[test]
fn a_waiting_canary_does_not_miss_its_deadline_when_its_agent_disconnects() {
    let mut harness = running(spec(1), 1, Scale::Count(1));
    let mut updated = spec(2);
    (updated.update.canaries, updated.update.deadline_ms) = (1, Some(5000));
    let deployment = harness.deploy("web", updated, Scale::Count(1));
    harness.run(10, |_| ());
    disconnect(&mut harness, AGENTS[0], Cause::Closed);
    harness.run(30, |_| ());
    assert_eq!(outcome(&harness, deployment), None);
    assert!(reason(&harness, "web").is_some_and(|it| it.contains("promotion")));
}

#[test]
fn an_outage_does_not_count_against_the_timeouts_for_unreachable_agents() {
    let unreachable =
        Some(UnreachablePolicy { replace_after_ms: 60_000, expunge_after_ms: 60_000 });
    let mut harness = running(Spec { unreachable, ..spec(1) }, 1, Scale::Count(1));
    harness.start_job("a", JobSpec { unreachable_ms: 60_000, ..job_spec() });
    disconnect(&mut harness, AGENTS[0], Cause::Silent);
    elect(&mut harness, 120_000);
    harness.add_agent(AGENT, &[]);
    let counts = |it: &Harness| (it.instances("web").len(), it.job_tasks("a").len());
    harness.pass_ms(59_999);
    assert_eq!(counts(&harness), (1, 1));
    harness.pass_ms(1);
    assert_eq!(counts(&harness), (2, 0));
    // A further election does not take the decision back.
    elect(&mut harness, 1000);
    assert!(harness.instances("web").iter().all(|it| it.stopping.is_none()));
}

#[test]
fn a_surplus_instance_is_the_one_out_of_contact_rather_than_one_that_has_just_become_ready() {
    let update = UpdatePolicy { minimum_ready_ms: 5000, ..spec(1).update };
    let mut harness = running(Spec { update, ..spec(1) }, 1, Scale::Count(1));
    harness.run(6, |_| ());
    let other = harness.add_agent(AGENT, &[]);
    disconnect(&mut harness, AGENTS[0], Cause::Closed);
    harness.deploy("web", Spec { update, ..spec(1) }, Scale::Count(2));
    harness.run(1, |_| ());
    harness.deploy("web", Spec { update, ..spec(1) }, Scale::Count(1));
    let kept = harness.instances("web").into_iter().filter(|it| it.stopping.is_none());
    assert_eq!(kept.map(|it| it.agent).collect::<Vec<_>>(), [other]);
}

#[test]
fn reason_names_the_agent_that_is_out_of_contact() {
    let policy = Some(UnreachablePolicy { replace_after_ms: 600_000, expunge_after_ms: 600_000 });
    for (scale, outlook) in [(Scale::Count(1), "are replaced"), (Scale::PerAgent, "waits for it")] {
        let mut harness = running(Spec { unreachable: policy, ..spec(1) }, 1, scale);
        report_silence(&mut harness, &AGENTS[..1]);
        harness.run(1, |_| ());
        let text = reason(&harness, "web").expect("no instance serves");
        assert!(
            text.starts_with("agent node-0 is out of contact") && text.contains(outlook),
            "{text}"
        );
        report_silence(&mut harness, &[]);
        harness.run(1, |_| ());
        assert_eq!(reason(&harness, "web"), None);
    }
}

#[test]
fn the_time_to_reconnect_follows_the_monotonic_clock() {
    let mut harness = running(spec(1), 3, Scale::Count(3));
    let lag = |harness: &mut Harness, lag_ms| {
        harness.commit(|scheduler, host| scheduler.report_lag(&host.world.state, lag_ms));
    };
    lag(&mut harness, 60_000);
    disconnect(&mut harness, AGENTS[0], Cause::Closed);
    harness.pass_ms(RECONNECT_GRACE_MS / 2 - 1);
    lag(&mut harness, 60_000 + RECONNECT_GRACE_MS / 2);
    assert_eq!(published(&harness), [0, 1, 2]);
    harness.pass_ms(1);
    assert_eq!(published(&harness), [1, 2]);
}

#[test]
fn tasks_whose_service_a_restore_has_lost_go_out_of_contact_and_return() {
    let mut harness = Harness::new(&[AGENT; 3]);
    let backup = harness.backup();
    harness.deploy("web", spec(1), Scale::Count(3));
    harness.run(1, |_| ());
    let restore = harness.restore(&backup, true);
    super::restore::reconnect(&mut harness, &restore, 0..3);
    let absent = |harness: &Harness| -> Vec<u32> {
        harness.state().absent_strays.keys().map(|agent| agent.0).collect()
    };
    disconnect(&mut harness, AGENTS[0], Cause::Closed);
    report_silence(&mut harness, &AGENTS[2..]);
    harness.pass_ms(RECONNECT_GRACE_MS - 1);
    assert_eq!(absent(&harness), [2]);
    harness.pass_ms(1);
    assert_eq!(absent(&harness), [0, 2]);
    elect(&mut harness, 1000);
    assert_eq!(absent(&harness), [0, 2]);
    reconnect(&mut harness, AGENTS[0]);
    assert_eq!(absent(&harness), [2]);
    harness.call(statemachine::agent::MarkGone { agent: AGENTS[2] });
    assert!(absent(&harness).is_empty());
}
