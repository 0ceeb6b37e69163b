//! Adds the services that lack instances or wait for their member set now, the jobs that cannot start, and the frameworks that a
//! drain waits for. Waiting causes no event.

use std::sync::Arc;

use history::resolve::framework_workload;
use platform_state::conditions::Code;
use query::incidents::{Incident, LIMIT_DEFAULT, Report, current_waits};
use scheduler_api::Context;
use scheduler_api::permissions::may_view_tenant;
use scheduler_core::jobs::job_wait;
use scheduler_core::operations::consent_wait;
use scheduler_core::services::status;

use crate::auth::Permissions;
use crate::service::builtin::{self, Snapshot};
use crate::service::master::Master;

/// Adds the jobs that have work and no running task. An array that makes progress is no incident.
fn add_jobs(context: Context<'_>, report: &mut Report) {
    let stalled = context.state.jobs.values().filter(|job| {
        !job.active.is_empty()
            && job.active.values().all(|run| run.running.is_empty())
            && report.covers(&job.name)
            && context.may_view_job(job)
    });
    let incidents = stalled.filter_map(|job| {
        Some(Incident {
            kind: Code::WAITING.name.into(),
            summary: "has a waiting run now".into(),
            cause: Some(job_wait(context.state, context.view, job)?.to_string()),
            ..Incident::of_workload(&job.name, context.view.now.0)
        })
    });
    let found: Vec<_> = incidents.take(LIMIT_DEFAULT + 1).collect();
    if found.len() > LIMIT_DEFAULT {
        report.warnings.push("more jobs wait; give a name".into());
    }
    report.incidents.extend(found.into_iter().take(LIMIT_DEFAULT));
}

fn add_consents(context: Context<'_>, report: &mut Report) {
    let cluster = context.view.cluster;
    let incidents = cluster.maintenance.consents.keys().filter_map(|(agent, id)| {
        let framework = cluster.frameworks.get(id)?;
        let name = framework_workload(framework)?;
        let is_shown =
            report.covers(&name) && may_view_tenant(context.permissions, framework.tenant()?);
        let wait = consent_wait(cluster, *agent, *id).filter(|_| is_shown)?;
        Some(Incident {
            object: "framework".into(),
            cause: Some(wait.to_string()),
            ..Incident::of(wait.code(), &name, "delays a drain now", context.view.now.0)
        })
    });
    let found: Vec<_> = incidents.take(LIMIT_DEFAULT).collect();
    report.incidents.extend(found);
}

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
        let waiting: Vec<_> =
            statuses.filter(|(_, it)| it.serving < it.desired || it.turn.is_some()).collect();
        // Explaining a placement evaluates every agent.
        for (service, status) in waiting.iter().take(LIMIT_DEFAULT) {
            report.incidents.extend(current_waits(
                context.state,
                context.view,
                &service.id,
                status,
            ));
        }
        let omitted = waiting.len().saturating_sub(LIMIT_DEFAULT);
        report.warnings.extend(
            (omitted > 0).then(|| format!("{omitted} more services lack instances or wait")),
        );
        add_jobs(context, &mut report);
        add_consents(context, &mut report);
        report
    };
    builtin::read(master, render).await
}
