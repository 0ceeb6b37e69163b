//! Metrics of the built-in scheduler's services and deployments.

use protocol_server::metrics::{Kind, Labelled, Metrics};
use scheduler_core::services::status;

use crate::service::builtin::Snapshot;

pub(super) fn add(metrics: &mut Metrics, snapshot: &Snapshot) {
    let (state, view) = (&snapshot.machines.scheduler, snapshot.view());
    let services = || state.services.values().filter(|it| !it.is_removed);
    metrics.gauge("services/defined", services().count() as f64);
    metrics.gauge("services/deployments", state.deployments.len() as f64);
    let failed = state.failed_services();
    for service in services() {
        let status = status(state, view, service);
        let values = [
            ("instances_desired", status.desired),
            ("instances_healthy", status.healthy),
            ("instances_waiting", status.waiting),
            ("deploying", usize::from(service.rollout.is_some())),
            ("deployment_failed", usize::from(failed.contains(&service.id))),
        ];
        let labels = [("service", service.id.as_str().trim_start_matches('/'))];
        for (after, value) in values {
            let name = Labelled { before: "services", labels: &labels, after };
            metrics.labelled(Kind::Gauge, name, value as f64);
        }
    }
}
