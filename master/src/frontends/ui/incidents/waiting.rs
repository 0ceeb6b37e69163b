//! Adds the services that lack instances now. Waiting causes no event.

use std::sync::Arc;

use query::incidents::{Incident, LIMIT_DEFAULT, Report};
use scheduler_core::services::status;

use crate::auth::Permissions;
use crate::service::builtin::{self, Snapshot};
use crate::service::master::Master;

/// Returns `None` if the master is shutting down.
pub(super) async fn add(
    master: &Arc<Master>,
    permissions: Permissions,
    mut report: Report,
) -> Option<Report> {
    let render = move |master: &Master, snapshot: &Snapshot| {
        let context = snapshot.context(master, &permissions);
        let services = context.state.services.values();
        let services = services.filter(|it| {
            !it.is_removed && report.covers(it.id.as_str()) && context.may_view_service(it)
        });
        let statuses = services.map(|it| (it, status(context.state, context.view, it)));
        let short: Vec<_> = statuses.filter(|(_, it)| it.serving < it.desired).collect();
        // Explaining a placement evaluates every agent.
        for (service, status) in short.iter().take(LIMIT_DEFAULT) {
            let cause = status
                .reason(context.state, context.view)
                .unwrap_or_else(|| "its instances are starting".into());
            report.incidents.push(Incident {
                kind: "waiting".into(),
                summary: format!("has {} of {} instances now", status.serving, status.desired),
                cause: Some(protocol::redact::uri_passwords(&cause).into_owned()),
                ..Incident::of_workload(service.id.as_str(), context.view.now.0)
            });
        }
        let omitted = short.len().saturating_sub(LIMIT_DEFAULT);
        report
            .warnings
            .extend((omitted > 0).then(|| format!("{omitted} more services lack instances")));
        report
    };
    builtin::read(master, render).await
}
