//! Keeps the DNS names of services distinct.

use super::command::Rejection;
use crate::model::{Path, State};

/// Rejects a new service whose DNS name another service has in `after`. Existing services keep a name that they share.
pub(super) fn check_name(before: &State, after: &State, id: &Path) -> Result<(), Rejection> {
    if before.service(id).is_some() || after.service(id).is_none() {
        return Ok(());
    }
    let label = id.dns_label();
    let pairs = after.labels.range((label.clone(), Path::root())..);
    let mut owners = pairs.take_while(|(it, _)| *it == label).map(|(_, owner)| owner);
    match owners.find(|it| *it != id && after.service(it).is_some()) {
        Some(owner) => {
            let cause = format!("its DNS name '{label}' belongs to {owner}; choose another id");
            Err(Rejection::Invalid { id: id.clone(), field: "id", cause })
        }
        None => Ok(()),
    }
}

/// Rejects an id, an alias or a published port that another service has in `after`.
pub(super) fn check_network_names(after: &State, id: &Path) -> Result<(), Rejection> {
    let Some(service) = after.service(id) else { return Ok(()) };
    let is_other = |it: &&Path| *it != id && after.service(it).is_some();
    for name in service.network_names().into_iter().chain([id.to_string()]) {
        let path = name.parse::<Path>().ok().filter(|_| name.starts_with('/'));
        let pairs = after.network_names.range((name.clone(), Path::root())..);
        let owners = pairs.take_while(|(it, _)| *it == name).map(|(_, owner)| owner);
        let Some(owner) = owners.chain(&path).find(is_other) else { continue };
        let cause = match name.rsplit_once('/').filter(|_| name.starts_with('/')) {
            Some((_, alias)) => format!("the name '{alias}' belongs to {owner}; choose another"),
            // Another top-level group may be hidden from the client.
            None if owner.segments().next() != id.segments().next() => {
                format!("another service publishes port {name}; choose another")
            }
            None => format!("{owner} publishes port {name}; choose another"),
        };
        return Err(Rejection::Invalid { id: id.clone(), field: "network", cause });
    }
    Ok(())
}
