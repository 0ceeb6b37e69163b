//! A version runs one image, however its tag moves.

use std::sync::Arc;

use statemachine::task::Update;
use statemachine::{AgentId, Reason, Source, Status, TaskState, UpdateId};

use super::AGENT;
use crate::Host;
use crate::model::{Scale, Spec};
use crate::services::{Change, Command, Definition};
use crate::template::{Container, Image, Template};
use crate::testing::{Harness, definition, path, spec};

const NAME: &str = "web:latest";

fn with_image(fingerprint: u64, force_pull: bool) -> Spec {
    let image = Some(Box::new(Image { name: NAME.into(), force_pull, ..Image::default() }));
    let containers = vec![Container { image, ..Container::default() }];
    Spec { template: Arc::new(Template { containers, ..Template::default() }), ..spec(fingerprint) }
}

/// Starts the next staging task as an agent whose tag resolves to `digest`.
fn start(harness: &mut Harness, digest: &str) {
    let due = harness.due_reports().into_iter().find(|(_, state)| *state == TaskState::Running);
    let (task, state) = due.expect("a task is staging");
    let known = harness.state().task(harness.cluster(), &task).expect("it exists").clone();
    let status = Status {
        source: Source::Executor,
        reason: None,
        update: Some(UpdateId(u128::from(harness.host.random()).to_le_bytes())),
        ..Status::by_master(state, Reason(0), digest, harness.host.world.now)
    };
    harness.call(Update {
        agent: known.agent,
        session: harness.cluster().agents[&known.agent].session().unwrap_or_default(),
        framework: harness.cluster().frameworks[&known.key.framework].wire_id.clone(),
        task,
        executor: None,
        status: Arc::new(status),
        latest: state,
    });
}

/// Lists the digests of the instances' versions.
fn digests(harness: &Harness) -> Vec<String> {
    let service = &harness.state().services[&path("web")];
    let digests = service.instances.values().map(|it| service.version_of(it).images.digest(NAME));
    digests.map(|it| it.map_or_default(ToString::to_string)).collect()
}

fn running(force_pull: bool) -> Harness {
    let mut harness = Harness::new(&[AGENT; 2]);
    harness.deploy("web", with_image(1, force_pull), Scale::Count(1));
    start(&mut harness, "sha256:old");
    harness.run(2, |_| ());
    harness
}

fn request(harness: &mut Harness, change: impl FnOnce(&mut Definition)) {
    let mut definition = definition("web", with_image(1, true), Scale::Count(1));
    change(&mut definition);
    let change = Change { services: vec![definition], ..Change::default() };
    harness.request(&Command::Change(change)).expect("accepted");
}

#[test]
fn an_instance_that_resolved_the_tag_differently_is_replaced_before_it_serves() {
    let mut harness = Harness::new(&[AGENT; 2]);
    harness.deploy("web", with_image(1, false), Scale::Count(2));
    start(&mut harness, "sha256:old");
    start(&mut harness, "sha256:new");
    assert_eq!(harness.serving("web"), 1);
    let odd = harness.instances("web").into_iter().find(|it| it.stopping.is_some());
    harness.run(3, |_| ());
    assert!(odd.is_some_and(|odd| harness.instances("web").iter().all(|it| it.id != odd.id)));
    assert_eq!(digests(&harness), ["sha256:old"; 2]);
}

#[test]
fn scaling_keeps_the_digest_and_only_a_forced_pull_drops_it_in_an_update() {
    for (force_pull, updated) in [(false, "sha256:old"), (true, "")] {
        let mut harness = running(force_pull);
        harness.deploy("web", with_image(1, force_pull), Scale::Count(2));
        harness.run(2, |_| ());
        assert_eq!(digests(&harness), ["sha256:old"; 2]);
        harness.deploy("web", with_image(2, force_pull), Scale::Count(2));
        harness.run(5, |_| ());
        assert_eq!(digests(&harness), [updated; 2]);
    }
}

#[test]
fn a_rollback_restores_the_image_that_ran() {
    for is_finished in [false, true] {
        let mut harness = running(true);
        let first = harness.state().services[&path("web")].current.at;
        request(&mut harness, |it| (it.restart, it.scale) = (true, Scale::Count(2)));
        start(&mut harness, "sha256:new");
        if is_finished {
            harness.run(5, |_| ());
            assert_eq!(digests(&harness), ["sha256:new"; 2]);
            request(&mut harness, |it| it.restores = Some(first));
        } else {
            let rollout = harness.state().services[&path("web")].rollout.expect("it is deploying");
            harness.request(&Command::Rollback(rollout.deployment)).expect("accepted");
        }
        harness.run(6, |_| ());
        assert_eq!(digests(&harness), ["sha256:old"]);
    }
}

#[test]
fn a_run_launches_one_task_until_its_tag_is_resolved() {
    for (reported, pinned) in [("sha256:old", Some("sha256:old")), ("an archive", None)] {
        let (mut harness, mut job) = (Harness::new(&[AGENT; 3]), crate::testing::job_spec());
        (job.task, job.count, job.parallelism) = (Arc::new(with_image(1, false)), 3, 3);
        harness.start_job("a", job);
        harness.restart_scheduler();
        assert_eq!(harness.job_tasks("a").len(), 1);
        start(&mut harness, reported);
        harness.pass_ms(1000);
        assert_eq!(harness.job_tasks("a").len(), 3);
        let run = harness.state().jobs["a"].run(1).expect("a run");
        assert_eq!(run.images.digest(NAME).map(|digest| &**digest), pinned);
    }
}

#[test]
fn a_repeat_of_one_index_records_its_image() {
    let (mut harness, mut job) = (Harness::new(&[AGENT; 2]), crate::testing::job_spec());
    (job.task, job.count, job.parallelism) = (Arc::new(with_image(1, false)), 2, 2);
    job.retry.retries = 0;
    harness.start_job("a", job);
    start(&mut harness, "sha256:old");
    harness.pass_ms(1000);
    for (task, end) in harness.job_tasks("a").iter().zip([TaskState::Finished, TaskState::Failed]) {
        harness.report(task, end, None);
    }
    harness.pass_ms(1000);
    harness.request_jobs(&super::runs::repeat("a", 1));
    harness.pass_ms(1000);
    start(&mut harness, "sha256:new");
    let run = harness.state().jobs["a"].run(2).expect("a repeat");
    assert_eq!((run.size(), run.images.digest(NAME).map(|it| &**it)), (1, Some("sha256:new")));
}

/// Restores a backup that lacks the launches of one instance per digest. Each reports its revision, as an offset from
/// the actual one. Returns whether each instance serves.
fn adopt(harness: &mut Harness, fingerprint: u64, images: &[(u64, &str)]) -> Vec<bool> {
    harness.deploy("web", with_image(1, true), Scale::Count(images.len() as u32));
    let backup = harness.backup();
    harness.deploy("web", with_image(fingerprint, true), Scale::Count(images.len() as u32));
    harness.add_agent(AGENT, &[]);
    harness.run(3, |_| ());
    let revision = harness.state().services[&path("web")].current.changed_at;
    let restore = harness.restore(&backup, true);
    let mut hello = restore.hello(&mut harness.host.world, AgentId(0));
    let frameworks = hello.inventory.as_mut().expect("an inventory").frameworks.values_mut();
    let mut tasks = Vec::new();
    for ((id, task), (offset, digest)) in
        frameworks.flat_map(|framework| &mut framework.tasks).zip(images)
    {
        task.payload = (revision.0 + offset).to_string().into();
        task.status =
            Some(Arc::new(Status::by_master(TaskState::Running, Reason(0), digest, revision)));
        tasks.push(id.clone());
    }
    harness.call(hello);
    tasks
        .iter()
        .map(|task| {
            harness
                .state()
                .instance_of(task)
                .is_some_and(|(_, instance)| instance.accepts_traffic())
        })
        .collect()
}

#[test]
fn adopted_instances_of_one_version_serve_one_image() {
    // The backup has their version without its digest, or lacks the version.
    for (fingerprint, pinned) in [(1, Some("sha256:a")), (2, None)] {
        let mut harness = Harness::new(&[]);
        let serving =
            adopt(&mut harness, fingerprint, &[(0, "sha256:a"), (0, "sha256:b"), (0, "sha256:a")]);
        assert_eq!(serving, [true, false, true]);
        assert_eq!(
            harness.state().services[&path("web")]
                .current
                .images
                .digest(NAME)
                .map(|digest| &**digest),
            pinned
        );
    }
}

#[test]
fn adopted_instances_of_different_versions_keep_their_images() {
    assert_eq!(adopt(&mut Harness::new(&[]), 2, &[(0, "sha256:a"), (1, "sha256:b")]), [true, true]);
}

#[test]
fn an_instance_that_started_after_the_backup_serves_only_its_versions_image() {
    for (digest, serves) in [("sha256:old", true), ("sha256:new", false)] {
        let mut harness = Harness::new(&[AGENT]);
        harness.deploy("web", with_image(1, false), Scale::Count(2));
        start(&mut harness, "sha256:old");
        let (late, _) = harness.due_reports().remove(0);
        let backup = harness.backup();
        start(&mut harness, "sha256:old");
        let restore = harness.restore(&backup, true);
        let mut hello = restore.hello(&mut harness.host.world, AgentId(0));
        for framework in hello.inventory.as_mut().expect("an inventory").frameworks.values_mut() {
            let status =
                Status::by_master(TaskState::Running, Reason(0), digest, harness.host.world.now);
            framework.tasks.get_mut(&late).expect("reported").status = Some(Arc::new(status));
        }
        harness.call(hello);
        // A new leader examines every task, possibly before the agent has repeated its update.
        harness.restart_scheduler();
        let (_, instance) = harness.state().instance_of(&late).expect("an instance");
        assert_eq!((instance.accepts_traffic(), instance.stopping.is_none()), (serves, serves));
    }
}
