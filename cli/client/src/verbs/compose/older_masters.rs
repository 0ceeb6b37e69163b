//! The guard against a second writer of a volume, for masters of release 0.3.0, whose admission lacks it.

use anyhow::{bail, ensure};
use routes::types::{Service, ServiceState};

use super::project::Deployed;
use super::stack::Stack;
use crate::client::{Leader, ServiceError};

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
