//! Ports, `monitor`, and what a service runs after a failed update.

use std::sync::Arc;

use statemachine::task::Update;
use statemachine::{Reason, Source, Status, TaskState, UpdateId};

use super::{AGENT, fingerprints};
use crate::model::{Metric, Outcome, PortStates, Scale, ScaleStep, Service, Spec, Uuid};
use crate::services::{Autoscaling, Change, Command, Reply};
use crate::template::{
    Amount, Autoscale, ClusterNetwork, Container, Milestone, Mount, MountSource, Network, Port,
    Prerequisite, PublishedPort, Restart, Route, Seconds, Template,
};
use crate::testing::{Harness, definition, path, spec};

/// Builds a monitored service that routes `N.test` to its Nth port.
pub(super) fn server(fingerprint: u64, ports: &[u16]) -> Spec {
    let route = |(index, port): (usize, &u16)| Route {
        host: format!("{index}.test"),
        port: Some(port.to_string()),
        ..Route::default()
    };
    let declared =
        ports.iter().map(|port| Port { container: Some(*port), ..Port::default() }).collect();
    let containers = vec![Container { ports: declared, ..Container::default() }];
    let template = Template {
        containers,
        routes: ports.iter().enumerate().map(route).collect(),
        ..Template::default()
    };
    let mut server = Spec { template: Arc::new(template), ..spec(fingerprint) };
    server.lifecycle.monitor = Some(Seconds::of(5.0));
    server
}

pub(super) fn stopping_first(fingerprint: u64, has_data: bool) -> Spec {
    let mut server = server(fingerprint, &[80]);
    (server.update.minimum_healthy_ppm, server.update.maximum_surge_ppm) = (0, 0);
    let mount = Mount {
        path: "/data".into(),
        source: MountSource::Host("/srv".into()),
        read_only: !has_data,
        mode: None,
        owner: None,
    };
    Arc::make_mut(&mut server.template).containers[0].mounts.push(mount);
    server
}

pub(super) fn web(harness: &Harness) -> &Service {
    &harness.state().services[&path("web")]
}

/// Runs agents on which new instances open these ports at once.
pub(super) fn run(harness: &mut Harness, seconds: u64, open: &[u16]) {
    for _ in 0..seconds {
        while let Some((task, state)) = harness.due_reports().pop() {
            let (service, instance) = harness.state().instance_of(&task).expect("an instance");
            let probed = service.version_of(instance).spec.template.probed_ports().into_iter();
            let ports: PortStates = probed
                .map(|own| (own.port.clone(), open.iter().any(|port| port.to_string() == own.port)))
                .collect();
            let known = harness.state().task(harness.cluster(), &task).expect("a task").clone();
            harness.report_payload(
                &known,
                state,
                None,
                rmp_serde::to_vec(&ports).expect("encodes").into(),
            );
        }
        harness.pass_ms(1000);
    }
}

fn serving(spec: Spec, open: &[u16]) -> Harness {
    let mut harness = Harness::new(&[AGENT]);
    harness.join_network();
    let first = harness.deploy("web", spec, Scale::Count(1));
    run(&mut harness, 30, open);
    assert_eq!(end(&harness, first), "succeeded");
    harness
}

pub(super) fn end(harness: &Harness, deployment: Uuid) -> String {
    match &harness.state().deployment(deployment).expect("retained").outcome {
        None => "running".into(),
        Some((_, Outcome::Failed { cause, .. })) => cause.to_string(),
        Some((_, other)) => format!("{other:?}").to_lowercase(),
    }
}

pub(super) fn fail_newest(harness: &mut Harness, id: &str, reason: Option<Reason>) {
    let instance = harness
        .instances(id)
        .into_iter()
        .max_by_key(|instance| instance.version)
        .expect("an instance");
    let cluster = harness.cluster();
    let failed =
        Status::by_master(TaskState::Failed, Reason(0), "status 1", harness.host.world.now);
    let update = Update {
        agent: instance.agent,
        session: cluster.agents[&instance.agent].session().expect("connected"),
        framework: cluster.frameworks[&harness.state().framework.expect("subscribed")]
            .wire_id
            .clone(),
        task: instance.tasks[0].id.clone(),
        executor: None,
        status: Arc::new(Status {
            source: Source::Executor,
            reason,
            update: Some(UpdateId([7; 16])),
            ..failed
        }),
        latest: TaskState::Failed,
    };
    harness.call(update);
}

/// Like [`server`], with published ports instead of routes.
fn publishing(fingerprint: u64, ports: &[u16]) -> Spec {
    let publish = |(target, port): (&u16, u16)| PublishedPort {
        target: *target,
        port,
        ..PublishedPort::default()
    };
    let published = ports.iter().zip(8000..).map(publish).collect();
    let mut server = server(fingerprint, &[]);
    Arc::make_mut(&mut server.template).network =
        Network::Cluster(ClusterNetwork { published, ..ClusterNetwork::default() });
    server
}

#[test]
fn a_new_definition_must_open_its_routed_ports() {
    for is_update in [false, true] {
        let mut harness =
            if is_update { serving(server(1, &[80]), &[80]) } else { Harness::new(&[AGENT]) };
        let deployment = harness.deploy("web", server(2, &[80, 81]), Scale::Count(1));
        run(&mut harness, 110, &[80]);
        assert_eq!(end(&harness, deployment), "running");
        run(&mut harness, 15, &[80]);
        let cause = end(&harness, deployment);
        assert!(cause.contains("port 81 accepts no") && cause.contains("0.0.0.0"), "{cause}");
        assert_eq!(harness.serving("web"), usize::from(is_update));
    }
}

#[test]
fn a_deployed_definition_restarts_without_a_routed_port_that_it_never_opened() {
    let mut harness = serving(server(1, &[80, 81]), &[80, 81]);
    harness.restart_with(|state| {
        let service = Arc::make_mut(state.services.get_mut(&path("web")).expect("defined"));
        service.ports.entry(1).or_default().insert("81".into(), false);
    });
    fail_newest(&mut harness, "web", None);
    run(&mut harness, 10, &[80]);
    assert_eq!(harness.serving("web"), 1);
}

#[test]
fn a_closed_published_port_fails_an_update_only_if_the_history_requires_it() {
    // The declared and the open ports of both versions, and the port that fails the update or earns a warning.
    type Case = ([&'static [u16]; 4], Result<&'static str, u16>);
    let cases: [Case; 8] = [
        ([&[80], &[80], &[80], &[80]], Ok("")),
        ([&[80], &[80], &[80], &[]], Err(80)),
        ([&[80], &[80], &[81], &[]], Err(81)),
        ([&[80], &[], &[80], &[]], Ok("80")),
        ([&[80], &[80], &[80, 22], &[80]], Ok("22")),
        ([&[80, 22], &[80], &[81, 22], &[81]], Ok("22")),
        ([&[80, 22], &[80, 22], &[80, 22], &[22]], Err(80)),
        ([&[80, 22], &[80, 22], &[81, 22], &[22]], Err(81)),
    ];
    for (case @ [old, old_open, new, new_open], expected) in cases {
        let mut harness = serving(publishing(1, old), old_open);
        let update = harness.deploy("web", publishing(2, new), Scale::Count(1));
        run(&mut harness, 2, new_open);
        harness.restart_scheduler();
        run(&mut harness, 15, new_open);
        match expected {
            Ok(unopened) => {
                assert_eq!(end(&harness, update), "succeeded", "{case:?}");
                assert_eq!(web(&harness).unopened_ports().concat(), unopened, "{case:?}");
            }
            Err(port) => {
                assert_eq!(
                    (&*end(&harness, update), harness.serving("web")),
                    ("running", 1),
                    "{case:?}"
                );
                harness.pass_ms(110_000);
                run(&mut harness, 2, &[]);
                assert!(
                    end(&harness, update).contains(&format!("port {port} accepts no")),
                    "{case:?}"
                );
                assert_eq!(fingerprints(&harness, "web"), [1], "{case:?}");
            }
        }
    }
}

#[test]
fn an_exposed_port_fails_an_update_only_if_an_earlier_version_has_opened_it() {
    let backend = |fingerprint, exposed: &[u16]| {
        let (mut backend, exposed) = (server(fingerprint, &[]), exposed.to_vec());
        Arc::make_mut(&mut backend.template).network =
            Network::Cluster(ClusterNetwork { exposed, ..ClusterNetwork::default() });
        backend
    };
    // The exposed and the open ports of the old version, the open ports of the new one, and the version that remains.
    let cases: [([&[u16]; 3], u64); 4] = [
        ([&[80], &[80], &[80]], 2),
        ([&[80], &[80], &[]], 1),
        ([&[80], &[], &[]], 2),
        ([&[], &[80], &[]], 2),
    ];
    for (case @ [exposed, old_open, new_open], expected) in cases {
        let mut harness = serving(backend(1, exposed), old_open);
        let update = harness.deploy("web", backend(2, &[80]), Scale::Count(1));
        run(&mut harness, 130, new_open);
        assert_eq!(end(&harness, update) == "succeeded", expected == 2, "{case:?}");
        assert_eq!(fingerprints(&harness, "web"), [expected], "{case:?}");
    }
}

#[test]
fn a_crash_fails_the_update_and_the_old_instance_keeps_its_routes() {
    let mut harness = serving(server(1, &[80, 81]), &[80, 81]);
    let (old, update) =
        (harness.instances("web"), harness.deploy("web", server(2, &[80]), Scale::Count(1)));
    run(&mut harness, 4, &[80]);
    fail_newest(&mut harness, "web", None);
    run(&mut harness, 10, &[80]);
    assert!(
        end(&harness, update).ends_with("status 1; the previous version of /web keeps serving")
    );
    assert_eq!((harness.instances("web"), crate::ingress::routes(web(&harness)).len()), (old, 2));
    harness.deploy("web", server(3, &[80]), Scale::Count(1));
    run(&mut harness, 10, &[80]);
    assert_eq!(crate::ingress::routes(web(&harness)).len(), 1);
}

#[test]
fn a_superseded_version_does_not_stand_in_for_the_stable_one() {
    let mut harness = serving(server(1, &[80]), &[80]);
    harness.deploy("web", server(2, &[80]), Scale::Count(1));
    run(&mut harness, 2, &[80]);
    harness.deploy("web", Spec { stops_oldest_first: true, ..server(3, &[80]) }, Scale::Count(1));
    run(&mut harness, 10, &[]);
    assert_eq!(fingerprints(&harness, "web"), [1, 3]);
}

#[test]
fn a_service_that_stopped_first_returns_unless_its_data_may_have_changed() {
    for (has_data, has_started, expected) in [(false, true, 1), (true, true, 2), (true, false, 1)] {
        let mut harness = serving(stopping_first(1, has_data), &[80]);
        let update = harness.deploy("web", stopping_first(2, has_data), Scale::Count(1));
        harness.pass_ms(2000);
        let old = harness.instances("web")[0].tasks[0].id.clone();
        harness.report(&old, TaskState::Killed, None);
        harness.pass_ms(1000);
        run(&mut harness, has_started.into(), &[]);
        fail_newest(&mut harness, "web", (!has_started).then_some(Reason(21)));
        run(&mut harness, 4, &[80]);
        assert_eq!(fingerprints(&harness, "web"), [expected]);
        assert_eq!(
            end(&harness, update).contains("`mesolith service rollback /web`"),
            expected == 2
        );
    }
}

#[test]
fn a_server_that_stopped_first_fails_its_update_by_exiting_with_0() {
    for restart in [Restart::Never, Restart::OnFailure] {
        let (mut harness, mut new) =
            (serving(stopping_first(1, false), &[80]), stopping_first(2, false));
        new.lifecycle.restart = restart;
        let update = harness.deploy("web", new, Scale::Count(1));
        run(&mut harness, 5, &[]);
        let task = harness.instances("web")[0].tasks[0].id.clone();
        harness.report(&task, TaskState::Finished, None);
        run(&mut harness, 4, &[80]);
        assert!(end(&harness, update).ends_with("returns to its previous version"), "{restart:?}");
        assert_eq!(fingerprints(&harness, "web"), [1]);
    }
}

#[test]
fn an_instance_may_exit_while_its_deployment_restarts_a_dependency() {
    let unrouted = |fingerprint| {
        let mut database = stopping_first(fingerprint, true);
        Arc::make_mut(&mut database.template).routes.clear();
        database
    };
    for (database, succeeds) in [(1, false), (2, true)] {
        let (mut harness, mut new) = (serving(server(1, &[80]), &[80]), server(2, &[81]));
        harness.deploy("db", unrouted(1), Scale::Count(1));
        run(&mut harness, 7, &[80]);
        new.lifecycle.waits_for =
            vec![Prerequisite { service: "db".into(), until: Milestone::Started }];
        let services = vec![
            definition("db", unrouted(database), Scale::Count(1)),
            definition("web", new, Scale::Count(1)),
        ];
        let reply = harness.request(&Command::Change(Change { services, ..Change::default() }));
        let Ok(Reply::Deployment { id, .. }) = reply else { panic!("{reply:?}") };
        run(&mut harness, 15, &[80]);
        fail_newest(&mut harness, "web", None);
        run(&mut harness, 30, &[80, 81]);
        assert_eq!(end(&harness, id) == "succeeded", succeeds, "{}", end(&harness, id));
    }
}

#[test]
fn the_previous_version_keeps_scaling_itself_after_a_failed_update() {
    let target = Amount::of(1.0);
    let settings = Autoscale { min: 1, max: 3, cpus: Some(target), ..Autoscale::default() };
    for (previous, expected) in [(Some(settings), 3), (None, 1)] {
        let (mut old, mut new) = (server(1, &[80]), server(2, &[80]));
        (old.lifecycle.autoscale, new.lifecycle.autoscale) = (previous, Some(settings));
        let mut harness = serving(old, &[80]);
        harness.deploy("web", new, Scale::Count(1));
        run(&mut harness, 2, &[80]);
        fail_newest(&mut harness, "web", None);
        run(&mut harness, 15, &[80]);
        let step = Some(ScaleStep {
            from: 1,
            to: 3,
            metric: Metric::Cpus,
            measured: Amount::of(3.0),
            target,
        });
        let decision = Autoscaling {
            service: path("web"),
            version: web(&harness).current.at,
            step,
            limit: None,
        };
        assert_eq!(harness.request(&Command::Autoscale(decision)).is_ok(), previous.is_some());
        run(&mut harness, 15, &[80]);
        assert_eq!(fingerprints(&harness, "web"), vec![1; expected]);
    }
}

#[test]
fn a_failed_update_that_lowered_the_maximum_costs_no_instance() {
    for rolls_back in [false, true] {
        let settings =
            Autoscale { min: 1, max: 4, cpus: Some(Amount::of(1.0)), ..Autoscale::default() };
        let (mut harness, mut old, mut new) =
            (Harness::new(&[AGENT]), server(1, &[80]), server(2, &[80]));
        (old.lifecycle.autoscale, new.lifecycle.autoscale) =
            (Some(settings), Some(Autoscale { max: 1, ..settings }));
        new.update.rolls_back = rolls_back;
        harness.deploy("web", old.clone(), Scale::Count(3));
        run(&mut harness, 7, &[80]);
        harness.deploy("web", new, Scale::Count(1));
        run(&mut harness, 5, &[]);
        fail_newest(&mut harness, "web", None);
        run(&mut harness, 15, &[80]);
        assert_eq!(crate::services::autoscale::settings_of(web(&harness)), Some((settings, 3)));
        harness.deploy("web", old, Scale::Count(1));
        run(&mut harness, 10, &[80]);
        assert_eq!(fingerprints(&harness, "web"), [1; 3], "{rolls_back}");
    }
}
