//! Finds the Compose services that still run as in release 0.3.0. No backup or move has their anonymous volumes.

use anyhow::ensure;
use scheduler_api::types::Instance;

use crate::client::{Leader, ServiceError};
use crate::say::say;

const REMEDY: &str = "upgrade all nodes, and run `mesolith compose up` with the deployed files";

/// Returns whether an instance runs in a container that its agent deletes with its task.
pub(in crate::verbs) fn is_unkept(instance: &Instance) -> bool {
    instance.replica.is_none()
        && instance.tasks.iter().any(|it| it.state.as_deref() == Some("TASK_RUNNING"))
}

/// Describes what a copy of the volumes of these services would lack, and the remedy.
pub(in crate::verbs) fn describe(ids: &[String]) -> String {
    let ids = ids.join(", ");
    format!("any anonymous volumes of {ids}, whose containers run as in release 0.3.0; {REMEDY}")
}

/// Lists such services below a path, or on a host.
async fn find(leader: &Leader, path: &str, host: Option<&str>) -> anyhow::Result<Vec<String>> {
    let (mut ids, prefix) = (Vec::new(), format!("/{}/", path.trim_matches('/')));
    for summary in leader.call(routes::SERVICES).await?.services {
        let is_selected = prefix == "//" || format!("{}/", summary.id).starts_with(&prefix);
        if !is_selected || summary.step || summary.image.is_none() {
            continue;
        }
        let service = match leader.call(routes::SERVICE.at(&summary.id)).await {
            Err(error) if ServiceError::is_not_found(&error) => continue,
            found => found?,
        };
        let mut instances =
            service.instances.iter().filter(|it| host.is_none_or(|host| it.host == host));
        if !service.has_document && service.template.has_compose_shape() && instances.any(is_unkept)
        {
            ids.push(summary.id);
        }
    }
    Ok(ids)
}

/// Warns of what the backups below a path omit.
pub(super) async fn warn(leader: &Leader, path: Option<&str>) -> anyhow::Result<()> {
    let ids = find(leader, path.unwrap_or_default(), None).await?;
    if !ids.is_empty() {
        say(&format!("warning: backups lack {}", describe(&ids)));
    }
    Ok(())
}

/// Fails if draining a host could delete data.
pub(super) async fn check_host(leader: &Leader, host: &str) -> anyhow::Result<()> {
    let ids = find(leader, "", Some(host)).await?;
    ensure!(
        ids.is_empty(),
        "it would delete {}. `mesolith agent drain` stops them without their volumes",
        describe(&ids)
    );
    Ok(())
}
