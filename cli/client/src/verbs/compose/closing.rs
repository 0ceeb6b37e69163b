//! Closes the deployed services that are open to other projects, together with their project's next change.

use std::collections::BTreeMap;

use anyhow::ensure;
use routes::types::{JobAction, JobChanges, Plan};

use super::stack::Stack;
use crate::client::Leader;
use crate::verbs::network_references::rejected_by;

/// Closes the open workloads unless the plan changes no definition, and returns whether there were any.
pub(super) async fn close(
    leader: &Leader,
    stack: &mut Stack,
    (plan, jobs): &(Plan, JobChanges),
) -> anyhow::Result<bool> {
    if plan.services.iter().all(|it| it.version.is_some() && it.changes.is_empty())
        && jobs.jobs.iter().all(|it| it.action == JobAction::Unchanged)
    {
        return Ok(false);
    }
    let is_open =
        |it: &compose::Workload| it.template().network.cluster().is_some_and(|it| !it.private);
    if !stack.workloads.iter().any(is_open) || !leader.call(routes::VOLUMES).await?.has_level_8 {
        return Ok(false);
    }
    let closed: BTreeMap<_, _> = stack
        .workloads
        .iter_mut()
        .filter_map(|it| Some((it.id.clone(), it.close()?.clone())))
        .collect();
    if closed.is_empty() {
        return Ok(false);
    }
    let clients = rejected_by(leader, &closed).await?;
    ensure!(
        clients.is_empty(),
        "this change closes the project to other projects, but {}; add each client to `x-mesolith.allow` of the service \
         that it uses, or put both on a network with a `name`",
        clients.join(", and ")
    );
    Ok(true)
}
