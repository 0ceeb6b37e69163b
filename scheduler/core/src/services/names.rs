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
