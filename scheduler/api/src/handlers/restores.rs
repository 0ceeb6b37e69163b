//! Chooses the backups that a request for a restore means.

use backup::api::Selection;
use platform_state::backups::{Phase, Source, Transfer};
use platform_state::namespaces::prefix_of;
use scheduler_admission::json::timestamp;
use scheduler_admission::permissions::{check_change_path, is_administrator, may_view_path};
use scheduler_admission::{Context, Error};
use scheduler_core::volumes::matching::{complete_name, recreated};
use scheduler_core::volumes::transfers::{plan_restore, plan_return};
use scheduler_core::volumes::units::{Unit, units};
use statemachine::Time;

/// The transfers, and the volumes that stay as they are.
pub type Plan = (Vec<Transfer>, Vec<String>);

/// Returns the time of the oldest backup under a path that the principal may use. A namespace inherits none from before it.
pub fn earliest(context: Context<'_>, path: &str) -> Time {
    let created_at = context.state.platform.namespaces.created_at(prefix_of(path));
    created_at.filter(|_| !is_administrator(context.permissions)).unwrap_or(Time(0))
}

fn no_backup(subject: &str, selection: &Selection) -> Error {
    let period = match (selection.before_release, selection.at_ms) {
        (true, _) => " from the hour before its latest release",
        (false, Some(_)) => " up to that time",
        (false, None) => "",
    };
    Error::NotFound(match &selection.snapshot {
        Some(id) => format!("no backup {id} can be restored there; see `mesolith backup list`"),
        None => format!(
            "{subject} has no backup{period} that can be restored; see `mesolith backup list`"
        ),
    })
}

/// Returns whether a snapshot is the one that a client names. Some versions of restic list only the start of an id.
fn is_named(snapshot: &str, given: &str) -> bool {
    snapshot == given || given.len() >= 8 && snapshot.starts_with(given)
}

/// Returns the first and the last time of the backups that the client may mean.
fn period(context: Context<'_>, path: &str, selection: &Selection) -> Result<(Time, Time), Error> {
    let mut catalog = context.state.platform.backups.catalog.values().rev();
    let (mut first, mut last) =
        (earliest(context, path), Time(selection.at_ms.unwrap_or(u64::MAX)));
    if selection.snapshot.is_some() || path.is_empty() && !is_administrator(context.permissions) {
        let found = catalog.find_map(|backup| {
            let mut visible =
                backup.volumes().iter().filter(|it| may_view_path(context.permissions, &it.path()));
            let volume = visible
                .find(|it| selection.volume.as_ref().is_none_or(|name| it.describe() == *name))?;
            let is_meant =
                selection.snapshot.as_ref().is_none_or(|id| is_named(&backup.snapshot, id));
            is_meant.then_some((backup.at, volume))
        });
        let (at, volume) = found
            .ok_or_else(|| no_backup(selection.volume.as_deref().unwrap_or(path), selection))?;
        first = earliest(context, &volume.path());
        if selection.snapshot.is_some() {
            (first, last) = (first.max(at), last.min(at));
        }
    }
    if selection.before_release {
        let period = path
            .parse()
            .map_or(Ok(None), |group| super::undo::data_rollback_period(context, &group))
            .map_err(|cause| Error::Conflict(cause.into()))?
            .ok_or_else(|| Error::NotFound(format!("{path} has no deployment on record")))?;
        (first, last) = (first.max(*period.start()), *period.end());
    }
    Ok((first, last))
}

/// Chooses and authorizes the backups that a request means for the volumes under a path.
pub fn plan(context: Context<'_>, path: &str, selection: &Selection) -> Result<Plan, Error> {
    let (state, cluster) = (context.state, context.view.cluster);
    let ((first, last), all) = (period(context, path, selection)?, units(state, cluster));
    let (mut transfers, mut skipped) = plan_restore(state, cluster, &all, (path, first..=last));
    let volume = selection.volume.as_ref().map(|it| match path {
        "" => complete_name(state, &all, it).map_err(Error::BadRequest),
        _ => Ok(it.clone()),
    });
    let volume = volume.transpose()?;
    if path.is_empty() {
        let is_wanted = |it: &platform_state::backups::Volume| {
            volume.as_ref().is_none_or(|name| it.describe() == *name)
        };
        transfers.extend(plan_return(state, &all, &(first..=last), is_wanted));
    }
    if let Some(id) = &selection.snapshot {
        transfers.retain(
            |it| matches!(&it.source, Source::Backup { snapshot, .. } if is_named(snapshot, id)),
        );
        skipped.clear();
    }
    if let Some(name) = &volume {
        // On another host, volumes that are used together must arrive together.
        transfers.retain_mut(|transfer| {
            let is_named = transfer.volumes.iter().any(|(it, _)| it.describe() == *name);
            transfer
                .volumes
                .retain(|(it, _)| transfer.phase == Phase::Waiting || it.describe() == *name);
            is_named
        });
        skipped.clear();
    }
    let subject = volume.as_deref().unwrap_or(path);
    if transfers.is_empty() {
        return Err(no_backup(subject, selection));
    }
    // Only the volumes without a connected agent wait for a target.
    transfers.retain(|it| !selection.only_lost || it.phase == Phase::Waiting);
    if transfers.is_empty() {
        return Err(Error::NotFound(format!(
            "{subject} has no lost volume with a backup; if its host has just failed, retry when `mesolith status` shows that"
        )));
    }
    for (volume, _) in transfers.iter().flat_map(|it| &it.volumes) {
        check_change_path(context.permissions, &volume.path()).map_err(Error::Forbidden)?;
    }
    if selection.at_ms.is_none() && selection.snapshot.is_none() && !selection.before_release {
        check_unambiguous(context, &all, &transfers, first)?;
    }
    Ok((transfers, skipped))
}

/// Asks which volume is meant, if both a recreated one and its predecessor have backups.
fn check_unambiguous(
    context: Context<'_>,
    all: &[Unit],
    transfers: &[Transfer],
    since: Time,
) -> Result<(), Error> {
    let (names, times): (Vec<String>, Vec<Time>) =
        recreated(context.state, all, transfers, since).into_iter().unzip();
    let Some(newest) = times.into_iter().max() else { return Ok(()) };
    let at = timestamp(newest);
    Err(Error::Conflict(format!(
        "{} was destroyed and created again, so two backups could be meant; pass `--at {at}` for the data before that, \
         or `--at now` for the newest backup of the new volume, which may be empty",
        names.join(", ")
    )))
}
