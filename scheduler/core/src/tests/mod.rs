//! Tests of the scheduler on a cluster's state machine.

mod authors;
mod contact;
mod container_data;
mod data;
mod deployments;
mod drain_consent;
mod drained_containers;
mod drains;
mod end_causes;
mod gangs;
mod generations;
mod golden;
mod group_volumes;
mod handover;
mod health;
mod images;
mod ingress;
mod jobs;
mod kept_copies;
mod latecomers;
mod lending;
mod lifecycle;
mod lost_transfers;
mod majorities;
mod member_scaling;
mod member_services;
mod members;
mod mount_spellings;
mod notices;
mod operations;
mod operations_generated;
mod placement;
mod preemption;
mod preparation;
mod project_routes;
mod projects;
mod queue;
mod readiness;
mod reasons;
mod record_jobs;
mod releases;
mod replicas;
mod responses;
mod restore;
mod restore_confirmation;
mod retirements;
mod retries;
mod rounds;
mod runs;
mod saved;
mod score;
mod sharing;
mod shutdowns;
mod stateful;
mod supervision;
mod takeover;
mod task_ids;
mod task_slots;
mod tombstones;
mod transfers;
mod unprotected;

use std::sync::Arc;

use crate::model::{Needs, Outcome, Spec, Uuid};
use crate::testing::Harness;

const AGENT: &str = "cpus:8;mem:8192;disk:1000;ports:[31000-31009]";

fn with_needs(mut spec: Spec, change: impl FnOnce(&mut Needs)) -> Spec {
    change(Arc::make_mut(&mut spec.needs));
    spec
}

/// Returns a value as a master reads it from the journal.
fn decoded<T: serde::Serialize + serde::de::DeserializeOwned>(value: &T) -> T {
    rmp_serde::from_slice(&rmp_serde::to_vec_named(value).expect("it encodes")).expect("it decodes")
}

fn outcome(harness: &Harness, deployment: Uuid) -> Option<Outcome> {
    let deployment = harness.state().deployment(deployment).expect("the deployment is retained");
    deployment.outcome.clone().map(|(_, outcome)| outcome)
}

fn fingerprints(harness: &Harness, id: &str) -> Vec<u64> {
    let service = &harness.state().services[&crate::testing::path(id)];
    let mut all: Vec<_> =
        service.instances.values().map(|it| service.version_of(it).spec.fingerprint).collect();
    all.sort_unstable();
    all
}

fn reason(harness: &Harness, id: &str) -> Option<String> {
    let (state, view) = (harness.state(), crate::Host::view(&harness.host));
    crate::services::status(state, view, &state.services[&crate::testing::path(id)])
        .reason(state, view)
}
