//! Finds the containers that their agents do not keep yet. No backup or move has their anonymous volumes.

use anyhow::bail;

use crate::client::Leader;
use crate::say::say;

/// Describes what a copy of the volumes below a path would lack.
async fn find(leader: &Leader, path: &str) -> anyhow::Result<Option<String>> {
    let prefix = format!("/{}/", path.trim_matches('/'));
    let mut services = leader.call(routes::SERVICES).await?.services;
    services.retain(|it| {
        (prefix == "//" || format!("{}/", it.id).starts_with(&prefix))
            && !it.unkept_hosts.is_empty()
    });
    let names = services.iter().map(|it| format!("{} on {}", it.id, it.unkept_hosts.join(" and ")));
    Ok(names.reduce(|all, it| format!("{all}, {it}")).map(|names| {
        format!(
            "any anonymous volumes of {names}, whose containers are not kept yet; see the agent's log"
        )
    }))
}

/// Warns of what the backups below a path omit.
pub(super) async fn warn(leader: &Leader, path: Option<&str>) -> anyhow::Result<()> {
    if let Some(lacking) = find(leader, path.unwrap_or_default()).await? {
        say(&format!("warning: backups lack {lacking}"));
    }
    Ok(())
}

/// Fails if the snapshot of a group would be incomplete.
pub(in crate::verbs) async fn check_group(leader: &Leader, group: &str) -> anyhow::Result<()> {
    let Some(lacking) = find(leader, group).await? else { return Ok(()) };
    bail!("cannot take the snapshot: it would lack {lacking}")
}
