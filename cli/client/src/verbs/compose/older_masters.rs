//! Does for older masters what current ones do themselves: the stages of a release, and the guard against a second writer.

use std::process::ExitCode;

use anyhow::{bail, ensure};
use routes::types::{DefineRelease, JobAction, Service, ServiceState};

use super::project::Deployed;
use super::stack::{Stack, delete_job};
use super::waits::warn_of_missing_instances;
use crate::client::{Leader, ServiceError};
use crate::say::say;
use crate::verbs::backups::snapshot;
use crate::verbs::service::WaitFlags;

/// Takes the snapshot, deploys the services and defines the jobs, for masters up to release 0.4.0.
pub(super) async fn deploy(
    leader: &Leader,
    stack: &Stack,
    deployed: &Deployed,
    request: &DefineRelease,
    wait: WaitFlags,
) -> anyhow::Result<ExitCode> {
    if request.snapshot {
        Box::pin(snapshot(leader, &deployed.names.group())).await?;
    }
    let changes_jobs = stack
        .define_jobs(leader, &stack.jobs(), true)
        .await?
        .jobs
        .iter()
        .any(|job| job.action != JobAction::Unchanged);
    if !stack.plan(leader, &stack.services(), &request.remove).await?.services.is_empty() {
        let code = stack.deploy(leader, &request.remove, wait).await?;
        if code != ExitCode::SUCCESS {
            return Ok(code);
        }
    } else if !changes_jobs && request.remove_jobs.is_empty() {
        say("no changes");
        warn_of_missing_instances(deployed);
    }
    // A release that is rolled back must not replace the scheduled jobs.
    if changes_jobs {
        stack.define_jobs(leader, &stack.jobs(), false).await?;
    }
    for name in &request.remove_jobs {
        delete_job(leader, name).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Rejects a new writer beside an orphan, and a copy of a running writer. A current master has already done so.
pub(super) async fn check_writers(
    leader: &Leader,
    stack: &Stack,
    deployed: &Deployed,
    remove: &[String],
) -> anyhow::Result<()> {
    for summary in deployed.services.iter().filter(|service| !remove.contains(&service.id)) {
        let (id, is_running) = (&summary.id, summary.desired > summary.completed);
        let is_copied = is_running && stack.copy_of.as_ref() == Some(id);
        let remedy = if summary.state == ServiceState::Removing {
            "try again once it has stopped"
        } else if is_copied {
            "name a command other than its own"
        } else if is_running && deployed.is_orphan(id) {
            "run `mesolith compose up --remove-orphans`"
        } else {
            continue;
        };
        let writer: Service = match leader.call(routes::SERVICE.at(id)).await {
            Err(error) if ServiceError::is_not_found(&error) => continue,
            found => found?,
        };
        for volume in writer.template.group_volumes().filter(|volume| volume.exclusive) {
            let cause = format!("{id} still writes to the volume '{}'; {remedy}", volume.name);
            ensure!(!is_copied, cause);
            if let Some(second) = stack.workloads.iter().find(|workload| {
                deployed.services.iter().all(|service| service.id != workload.id)
                    && workload.template().is_exclusive_on(volume)
            }) {
                bail!(second.place.report(cause));
            }
        }
    }
    Ok(())
}
