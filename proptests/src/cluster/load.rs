//! Runs the controller of autoscaling, with samples that are sometimes missing.

use std::convert::Infallible;

use controllers::Adapter;
use controllers::autoscale::{Autoscaler, Reports};
use futures::future::BoxFuture;
use scheduler_core::services::is_in_contact;
use scheduler_core::{State, View};

use crate::invariants::scaling::load;

/// The controller measures every second.
const SECOND_MS: u64 = 100;
/// In each cycle, one instance reports nothing for longer than the delay of scaling down.
const CYCLE_MS: u64 = 9_000;
const SILENT_MS: u64 = 4_000;

pub(super) struct LoadReports;

impl Adapter<Autoscaler<SECOND_MS>> for LoadReports {
    fn is_used(&self, state: &State) -> bool {
        state.services.values().any(|service| load(service).is_some())
    }

    fn reports(&self, state: &State, view: View<'_>) -> Reports {
        let mut reports = Reports::default();
        for service in state.services.values() {
            let Some(total) = load(service) else { continue };
            let loaded: Vec<_> =
                service.instances.values().filter(|instance| instance.accepts_traffic()).collect();
            let reporting = loaded.iter().skip(usize::from(view.now.0 % CYCLE_MS < SILENT_MS));
            let connected = reporting.filter(|instance| is_in_contact(view.cluster, instance));
            reports
                .millicpus
                .extend(connected.map(|instance| (instance.id, total / loaded.len() as u64)));
        }
        reports
    }

    fn perform(&self, _: u64, order: Infallible) -> BoxFuture<'static, Infallible> {
        match order {}
    }
}
