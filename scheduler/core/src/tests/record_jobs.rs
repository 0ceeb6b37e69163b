//! A new leader replaces the jobs in which release 0.4.0 kept the records of projects.

use std::sync::Arc;

use bytes::Bytes;
use platform_state::projects::{Home, Project};

use super::AGENT;
use crate::model::{JobSpec, Scale, Spec};
use crate::template::{Container, Image, Template, Variable};
use crate::testing::{Harness, job_spec, spec};

fn job(image: &str, environment: &[(&str, &str)]) -> JobSpec {
    let image = Some(Box::new(Image { name: image.into(), ..Image::default() }));
    let mut container = Container { image, ..Container::default() };
    for (name, text) in environment {
        container.environment.insert((*name).into(), Variable::Text((*text).into()));
    }
    let template = Arc::new(Template { containers: vec![container], ..Template::default() });
    JobSpec { task: Arc::new(Spec { template, definition: Bytes::new(), ..spec(0) }), ..job_spec() }
}

fn digest(digit: &str) -> String {
    format!("sha256:{}", digit.repeat(64))
}

fn pulled(digit: &str) -> JobSpec {
    job(&format!("web:1@{}", digest(digit)), &[])
}

#[test]
fn the_newest_job_becomes_the_record_and_again_after_a_restore() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("team/shop/web", spec(1), Scale::Count(1));
    let homes = job("host_paths", &[("PATHS", "/srv/a:/srv/b"), ("HOSTS", "node-1")]);
    for (name, spec) in [
        ("team.shop.pulled_images.ffffffff", pulled("1")),
        ("team.shop.pulled_images.00000000", pulled("2")),
        ("team.shop.host_paths.db", homes),
    ] {
        harness.define_job(name, spec);
        harness.run(2, |_| ());
    }
    let home = Home { paths: vec!["/srv/a".into(), "/srv/b".into()], hosts: vec!["node-1".into()] };
    let expected = Project {
        images: [("web:1".into(), digest("2"))].into(),
        homes: [("db".into(), home)].into(),
        ..Project::default()
    };
    let backup = harness.backup();
    let check = |harness: &Harness| {
        let state = harness.state();
        assert_eq!(*state.platform.projects.projects["/team/shop"], expected);
        assert!(state.jobs.is_empty());
        assert_eq!(state.services, backup.1.services);
    };
    harness.restart_scheduler();
    check(&harness);

    let recorded = harness.host.events.len();
    harness.restart_scheduler();
    assert_eq!(harness.host.events.len(), recorded, "a second leader has migrated again");

    harness.restore(&backup, true);
    assert_eq!(*harness.state().platform.projects.projects["/team/shop"], expected);
    assert!(harness.state().jobs.is_empty());
}

#[test]
fn other_jobs_with_such_names_stay() {
    let mut harness = Harness::new(&[AGENT]);
    for (name, spec) in [
        ("shop.pulled_images.cleanup", pulled("1")),
        ("shop.pulled_images.0000000a", job("web:1", &[])),
        ("shop.pulled_images.0000000b", job("web:1@sha256:1", &[])),
        ("shop.host_paths.report", job("reporter", &[("PATHS", "/srv"), ("HOSTS", "node-1")])),
        ("pulled_images.0000000c", pulled("1")),
    ] {
        harness.define_job(name, spec);
    }
    harness.start_job("shop.pulled_images.0000000d", pulled("1"));
    harness.run(2, |_| ());
    let before = harness.state().clone();
    harness.restart_scheduler();
    assert_eq!(*harness.state(), before);
}
