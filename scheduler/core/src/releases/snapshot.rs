//! Finds the backups that make up the snapshot of a release, and plans their restore.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use platform_state::backups::{Command, Transfer, Volume};
use statemachine::Time;

use crate::event::Event;
use crate::host::View;
use crate::model::releases::{Request, Snapshot};
use crate::model::{Path, State};
use crate::volumes::transfers::plan_restore;
use crate::volumes::units::{Part, units};
use crate::volumes::unprotected::unprotected;

/// Returns why a release could not take or restore its snapshot now.
pub(super) fn check(
    state: &State,
    view: View<'_>,
    project: &Path,
    request: &Request,
) -> Result<(), String> {
    if request.takes_snapshot {
        order(state, view, project)?;
    }
    request.data.iter().try_for_each(|snapshot| restores(state, view, project, snapshot).map(drop))
}

fn failure(cause: impl std::fmt::Display) -> String {
    format!("cannot take the snapshot: {cause}")
}

/// Returns whether a volume's owner is a project or one of its services. The group of a namespace also contains other projects.
fn is_own(state: &State, project: &Path, owner: &str) -> bool {
    owner.parse::<Path>().is_ok_and(|id| {
        id == *project || id.parent().as_ref() == Some(project) && state.services.contains_key(&id)
    })
}

/// Lists the volumes that a snapshot must have.
fn volumes(state: &State, view: View<'_>, project: &Path) -> Result<Vec<Volume>, String> {
    let (mut found, mut has_excluded) = (Vec::new(), false);
    for unit in &units(state, view.cluster) {
        for part in unit.parts.iter().filter(|part| is_own(state, project, &part.owner)) {
            if unit.is_excluded(part) {
                has_excluded = true;
            } else if let Part { agent: None, owner, .. } = part {
                return Err(failure(format!(
                    "no agent has a volume of {owner}; see `mesolith service volumes {owner}`"
                )));
            } else {
                found.extend(part.volumes());
            }
        }
    }
    if found.is_empty() && has_excluded {
        Err(failure(
            "its data is in host paths, or has opted out of backups; see `mesolith backup status`",
        ))
    } else {
        Ok(found)
    }
}

/// Returns the events that request the backups. A project without volumes needs none.
pub(super) fn order(state: &State, view: View<'_>, project: &Path) -> Result<Vec<Event>, String> {
    let mut omitted = unprotected(state).into_iter().filter(|mount| mount.is_at_risk);
    if let Some(mount) = omitted.find(|mount| is_own(state, project, &mount.owner())) {
        let (owner, path) = (mount.owner(), &mount.path);
        return Err(failure(format!("{owner}: {path} is not saved: {}", mount.describe())));
    }
    if volumes(state, view, project)?.is_empty() {
        return Ok(Vec::new());
    }
    let request = Command::RequestBackup { path: project.as_str().into() };
    Ok(state
        .platform
        .decide(view.now, &request.into())
        .map_err(failure)?
        .into_iter()
        .map(Event::Platform)
        .collect())
}

/// Returns the snapshot once every volume has a backup from `since` or later.
pub(super) fn taken(
    state: &State,
    view: View<'_>,
    project: &Path,
    since: Time,
) -> Result<Option<Snapshot>, String> {
    let (stored, mut backups, mut is_complete) = (&state.platform.backups, BTreeSet::new(), true);
    let recent: Vec<_> =
        stored.catalog.iter().rev().filter(|(_, backup)| backup.at >= since).collect();
    for volume in volumes(state, view, project)? {
        let key = volume.key();
        if let Some((number, _)) = recent
            .iter()
            .find(|(_, backup)| backup.volumes().iter().any(|saved| saved.key() == key))
        {
            backups.insert(**number);
        } else if let Some(failed) = stored.failures.get(&*key).filter(|failed| failed.at >= since)
        {
            return Err(failure(format!("{}: {}", volume.describe(), failed.cause)));
        } else if stored
            .policy
            .as_ref()
            .is_none_or(|policy| policy.is_paused || policy.is_rehearsal)
        {
            return Err(failure("backups were turned off"));
        } else {
            is_complete = false;
        }
    }
    Ok(is_complete.then_some(Snapshot { at: since, backups }))
}

/// Returns the newest backup of each of a project's volumes within a period.
pub(super) fn newest(
    state: &State,
    project: &Path,
    period: &RangeInclusive<Time>,
) -> Option<Snapshot> {
    let (mut keys, mut backups, mut at) = (BTreeSet::new(), BTreeSet::new(), None);
    let catalog = state.platform.backups.catalog.iter().rev();
    for (number, backup) in catalog.filter(|(_, backup)| period.contains(&backup.at)) {
        for volume in backup.volumes() {
            if is_own(state, project, &volume.owner) && keys.insert(volume.key()) {
                backups.insert(*number);
                at = Some(backup.at);
            }
        }
    }
    Some(Snapshot { at: at?, backups })
}

/// Plans the transfers that restore exactly the backups of a snapshot.
pub(super) fn restores(
    state: &State,
    view: View<'_>,
    project: &Path,
    snapshot: &Snapshot,
) -> Result<Vec<Transfer>, String> {
    let (catalog, mut limited) = (&state.platform.backups.catalog, state.clone());
    let own = snapshot.backups.iter().map(|number| Some((*number, catalog.get(number)?.clone())));
    limited.platform.backups.catalog = own
        .collect::<Option<_>>()
        .ok_or("the snapshot has expired or was deleted; see `mesolith backup list`")?;
    let always = Time(0)..=Time(u64::MAX);
    let (transfers, _) = plan_restore(
        &limited,
        view.cluster,
        &units(state, view.cluster),
        (project.as_str(), always),
    );
    let volumes =
        || transfers.iter().flat_map(|transfer| &transfer.volumes).map(|(volume, _)| volume);
    let is_outside = |volume: &&Volume| {
        !platform_state::backups::is_any_under([&volume.owner].into_iter(), project.as_str())
    };
    if let Some(volume) = volumes().find(is_outside) {
        return Err(format!(
            "that would also restore {}; use `mesolith compose restore`",
            volume.describe()
        ));
    } else if transfers.is_empty() {
        return Err(
            "the snapshot has none of the project's volumes; roll back without --with-data".into(),
        );
    }
    Ok(transfers)
}
