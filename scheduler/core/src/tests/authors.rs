//! The authors of deployments, versions and jobs.

use super::AGENT;
use crate::model::Scale;
use crate::testing::{Harness, job_spec, path, spec};

#[test]
fn deployments_versions_and_jobs_store_their_authors() {
    let mut harness = Harness::new(&[AGENT]);
    harness.host.author = Some("ann".into());
    let deployment = harness.deploy("web", spec(1), Scale::Count(0));
    harness.host.author = Some("bob".into());
    harness.deploy("web", spec(2), Scale::Count(0));
    harness.define_job("backup", job_spec());
    let state = harness.state();
    let first = &state.deployment(deployment).expect("retained").author;
    let versions = state.services[&path("web")].versions.values().map(|it| &it.author);
    let all = [first].into_iter().chain(versions).chain([&state.jobs["backup"].author]);
    let authors: Vec<_> = all.map(|author| author.as_deref()).collect();
    assert_eq!(authors, ["ann", "ann", "bob", "bob"].map(Some));
}
