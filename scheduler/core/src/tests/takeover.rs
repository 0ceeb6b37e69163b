//! The switch from Apache Mesos. The harness also checks every entry against a replica and a snapshot.

use std::sync::Arc;

use statemachine::adoption::{AdmitAgent, Inventory};
use statemachine::agent::Reactivate;
use statemachine::task::Update;
use statemachine::{
    Capabilities, Command, EventNumber, Reason, Rejection, Source, Status, TaskState, UpdateId,
};

use super::{AGENT, reason};
use crate::Switch;
use crate::model::{Feature, ImportedAgents, Mark, Scale, Spec};
use crate::template::{Container, Image, Runtime, Template};
use crate::testing::{Harness, job_spec, spec};

const DRAINED: Mark = Mark::Drained { max_grace_ns: Some(5), mark_gone: false };

fn switch(harness: &mut Harness, switch: Switch) {
    harness.commit(|scheduler, host| scheduler.switch(host, switch));
}

fn take_over(marks: &[(&str, Mark)]) -> Switch {
    let mut agents = ImportedAgents::default();
    for (id, mark) in marks {
        agents.marks.insert((*id).into(), *mark);
    }
    Switch::TakeOver(agents)
}

fn arrival(harness: &mut Harness, wire_id: &str) -> Command {
    let mut register = harness.host.world.hello(None, AGENT);
    register.description.address = format!("{wire_id}:5051").into();
    register.description.capabilities = (0..16).fold(Capabilities::default(), Capabilities::with);
    let admit = AdmitAgent {
        register: Box::new(register),
        wire_id: wire_id.into(),
        position: EventNumber(0),
        fencing_token: 0,
        inventory: Some(Inventory::default()),
        term_start: EventNumber(1),
    };
    admit.into()
}

#[test]
fn marks_wait_for_their_agents_and_are_applied_once() {
    let mut harness = Harness::new(&[]);
    let marks = [("m-S0", Mark::Gone), ("m-S1", Mark::Deactivated), ("m-S2", DRAINED)];
    switch(&mut harness, take_over(&marks));
    harness.restart_scheduler();
    let gone = arrival(&mut harness, "m-S0");
    let admitted = harness.scheduler.protect(harness.cluster(), &gone);
    assert_eq!(admitted, Err(Rejection::AgentGone("m-S0".into())));
    for (wire_id, expected) in
        [("m-S1", (true, None)), ("m-S2", (true, Some(5))), ("m-S3", (false, None))]
    {
        let command = arrival(&mut harness, wire_id);
        harness.call(command);
        let id = harness.cluster().parse_agent(wire_id).expect("registered");
        let agent = &harness.cluster().agents[&id];
        let grace = agent.drain.as_ref().and_then(|it| it.max_grace_ns);
        assert_eq!((agent.deactivated, grace), expected, "{wire_id}");
    }
    let agent = harness.cluster().parse_agent("m-S1").expect("registered");
    harness.call(Reactivate { agent });
    // A retry changes nothing.
    switch(&mut harness, take_over(&marks));
    harness.restart_scheduler();
    harness.pass_ms(1);
    assert!(harness.cluster().agents[&agent].is_active());
    assert_eq!(harness.state().framework, None, "the switch subscribes no framework");
}

#[test]
fn a_second_switch_marks_the_agents_of_the_first() {
    let mut harness = Harness::new(&[]);
    switch(&mut harness, take_over(&[]));
    let command = arrival(&mut harness, "m-S0");
    harness.call(command);
    switch(&mut harness, Switch::HandBack);
    assert!(harness.state().takeover.as_ref().is_some_and(|it| it.is_handed_back));
    switch(&mut harness, take_over(&[("m-S0", Mark::Gone)]));
    assert_eq!((harness.cluster().agents.len(), harness.cluster().gone_agents.len()), (0, 1));
}

#[test]
fn work_that_a_mesos_agent_cannot_run_waits_for_another_agent() {
    let mut harness = Harness::new(&[]);
    let mut mesos = harness.host.world.hello(None, AGENT);
    (mesos.description.version, mesos.description.address) =
        ("1.11.0+mesos".into(), "mesos:5051".into());
    let flags = [("containerizers", "mesos"), ("image_providers", "APPC,DOCKER")];
    let missing = Feature::missing(&flags.map(|(name, value)| (name.into(), value.into())).into());
    assert_eq!(missing, [Feature::DockerContainerizer]);
    mesos.description.capabilities = mesos.description.capabilities.with(missing[0].absence_bit());
    harness.call(mesos);
    for (id, runtime) in [("/docker", Runtime::Docker), ("/mesos", Runtime::Mesos)] {
        let image = Some(Box::new(Image { name: "web".into(), runtime, ..Image::default() }));
        let containers = vec![Container { image, ..Container::default() }];
        let template = Arc::new(Template { containers, ..Template::default() });
        harness.deploy(id, Spec { template, ..spec(1) }, Scale::Count(1));
    }
    harness.run(3, |_| ());
    assert_eq!((harness.instances("/docker").len(), harness.instances("/mesos").len()), (0, 1));
    let reason = reason(&harness, "/docker").expect("it waits");
    assert!(
        reason.contains("running Apache Mesos without 'docker' in --containerizers"),
        "{reason}"
    );
    let own = harness.add_agent(AGENT, &[]);
    harness.run(3, |_| ());
    assert!(harness.instances("/docker").iter().map(|it| it.agent).eq([own]));
}

#[test]
fn a_job_that_a_draining_mesos_agent_drops_runs_elsewhere() {
    let mut harness = Harness::new(&[]);
    let mut mesos = harness.host.world.hello(None, AGENT);
    (mesos.description.version, mesos.description.address) =
        ("1.11.0+mesos".into(), "mesos:5051".into());
    let session = mesos.session;
    harness.call(mesos);
    harness.start_job("a", job_spec());
    let task = harness.cluster().tasks.values().next().expect("a task").clone();
    let dropped = Status::by_master(
        TaskState::Dropped,
        Reason::AGENT_DRAINING,
        "draining",
        harness.host.world.now,
    );
    harness.call(Update {
        agent: task.agent,
        session,
        framework: harness.cluster().frameworks[&task.key.framework].wire_id.clone(),
        task: task.key.task.clone(),
        executor: None,
        status: Arc::new(Status {
            source: Source::Agent,
            update: Some(UpdateId([1; 16])),
            ..dropped
        }),
        latest: TaskState::Dropped,
    });
    harness.run(2, |it| assert!(it.job_tasks("a").is_empty()));
    let other = harness.add_agent(AGENT, &[]);
    assert!(harness.cluster().tasks.values().map(|it| it.agent).eq([other]));
}
