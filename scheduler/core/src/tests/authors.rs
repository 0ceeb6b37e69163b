//! The authors of deployments, versions and jobs.

use statemachine::cluster::FeatureLevel;

use super::AGENT;
use crate::model::Scale;
use crate::testing::{Harness, job_spec, path, spec};

/// Makes two deployments and a job, and returns the authors of the first deployment, the versions and the job.
fn authors(level: FeatureLevel) -> Vec<Option<String>> {
    let mut harness = Harness::at_level(level, &[AGENT]);
    harness.host.author = Some("ann".into());
    let deployment = harness.deploy("web", spec(1), Scale::Count(0));
    harness.host.author = Some("bob".into());
    harness.deploy("web", spec(2), Scale::Count(0));
    harness.define_job("backup", job_spec());
    let state = harness.state();
    let first = &state.deployment(deployment).expect("retained").author;
    let versions = state.services[&path("web")].versions.values().map(|it| &it.author);
    let all = [first].into_iter().chain(versions).chain([&state.jobs["backup"].author]);
    all.map(|it| it.as_ref().map(ToString::to_string)).collect()
}

#[test]
fn authors_are_stored_from_level_5_on() {
    let expected = ["ann", "ann", "bob", "bob"].map(|it| Some(it.to_owned()));
    assert_eq!(authors(FeatureLevel::WORKLOADS), expected);
    assert_eq!(authors(FeatureLevel::SCHEDULER), [None, None, None, None]);
}
