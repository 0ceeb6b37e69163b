//! Chooses the backups that a request for a restore means, and starts their transfers.

use std::time::{Duration, UNIX_EPOCH};

use backup::api::{Selection, Started};
use platform_state::backups::{Phase, Source, Transfer};
use platform_state::restores::Command;
use scheduler_api::Context;
use scheduler_api::permissions::{check_change_path, is_administrator, may_view_path};
use scheduler_core::volumes::matching::{complete_name, recreated};
use scheduler_core::volumes::transfers::{plan_restore, plan_return};
use scheduler_core::volumes::trials::redirect;
use scheduler_core::volumes::units::{Unit, units};
use statemachine::Time;

use super::{authorized, canonical, start};
use crate::frontends::http::body::ApiError;
use crate::frontends::http::call::Call;
use crate::service::backups::overview::earliest;

/// The transfers, and the volumes that stay as they are.
type Plan = (Vec<Transfer>, Vec<String>);

pub(super) async fn handle(call: &Call<'_>, selection: Selection) -> Result<Started, ApiError> {
    // The plan authorizes the volumes that a name or a snapshot selects.
    let path = if selection.path.is_none()
        && selection.volume.as_ref().or(selection.snapshot.as_ref()).is_some()
    {
        call.term().map(|_| String::new())?
    } else {
        authorized(call, &selection)?
    };
    if path.is_empty() && selection.volume.is_none() && selection.snapshot.is_none() {
        return Err(ApiError::BadRequest("a restore needs the path of a service or group".into()));
    }
    let (is_dry_run, from) = (selection.dry_run, path.clone());
    let into = selection.into.as_deref().map(|it| canonical(Some(it))).transpose()?;
    if let Some(into) = &into {
        check_change_path(&call.permissions(), into).map_err(ApiError::Forbidden)?;
        if path.is_empty() || into.is_empty() || *into == path {
            return Err(ApiError::BadRequest("'path' and 'into' must be two groups".into()));
        }
    }
    let planned = call.read(move |_, context| plan(context, &path, &selection)).await??;
    match into.filter(|_| !is_dry_run) {
        Some(into) => restore_into(call, planned, (from, into)).await,
        None => start(call, planned, is_dry_run).await,
    }
}

async fn restore_into(
    call: &Call<'_>,
    (restores, mut skipped): Plan,
    (from, into): (String, String),
) -> Result<Started, ApiError> {
    call.commit(Command::ProvideVolumes { group: into.as_str().into() }.into()).await?;
    let (transfers, absent) = call
        .read(move |_, context| {
            redirect(&units(context.state, context.view.cluster), &restores, (&from, &into))
        })
        .await?;
    if transfers.is_empty() {
        return Err(ApiError::Unknown(absent.join("; ")));
    }
    skipped.extend(absent);
    start(call, (transfers, skipped), false).await
}

fn no_backup(subject: &str, selection: &Selection) -> ApiError {
    let period = match (selection.before_release, selection.at_ms) {
        (true, _) => " from the hour before its latest release",
        (false, Some(_)) => " up to that time",
        (false, None) => "",
    };
    ApiError::Unknown(match &selection.snapshot {
        Some(id) => format!("no backup {id} can be restored there; see `mesolith backup list`"),
        None => format!(
            "{subject} has no backup{period} that can be restored; see `mesolith backup list`"
        ),
    })
}

/// Returns whether a snapshot is the one that a client names. Some versions of restic list only the start of an id.
pub(super) fn is_named(snapshot: &str, given: &str) -> bool {
    snapshot == given || given.len() >= 8 && snapshot.starts_with(given)
}

/// Returns the first and the last time of the backups that the client may mean.
fn period(
    context: Context<'_>,
    path: &str,
    selection: &Selection,
) -> Result<(Time, Time), ApiError> {
    let mut catalog = context.state.platform.backups.catalog.values().rev();
    let (mut first, mut last) =
        (earliest(context, path), Time(selection.at_ms.unwrap_or(u64::MAX)));
    if selection.snapshot.is_some() || path.is_empty() && !is_administrator(context.permissions) {
        let found = catalog.find_map(|backup| {
            let mut visible =
                backup.volumes().iter().filter(|it| may_view_path(context.permissions, &it.owner));
            let volume = visible
                .find(|it| selection.volume.as_ref().is_none_or(|name| it.describe() == *name))?;
            let is_meant =
                selection.snapshot.as_ref().is_none_or(|id| is_named(&backup.snapshot, id));
            is_meant.then_some((backup.at, volume))
        });
        let (at, volume) = found
            .ok_or_else(|| no_backup(selection.volume.as_deref().unwrap_or(path), selection))?;
        first = earliest(context, &volume.owner);
        if selection.snapshot.is_some() {
            (first, last) = (first.max(at), last.min(at));
        }
    }
    if selection.before_release {
        let period = path
            .parse()
            .map_or(Ok(None), |group| scheduler_api::data_rollback_period(context, &group))
            .map_err(|cause| ApiError::Conflict(cause.into()))?
            .ok_or_else(|| ApiError::Unknown(format!("{path} has no deployment on record")))?;
        (first, last) = (first.max(*period.start()), *period.end());
    }
    Ok((first, last))
}

pub(super) fn plan(
    context: Context<'_>,
    path: &str,
    selection: &Selection,
) -> Result<Plan, ApiError> {
    let (state, cluster) = (context.state, context.view.cluster);
    let ((first, last), all) = (period(context, path, selection)?, units(state, cluster));
    let (mut transfers, mut skipped) = plan_restore(state, cluster, &all, (path, first..=last));
    let volume = selection.volume.as_ref().map(|it| match path {
        "" => complete_name(state, &all, it).map_err(ApiError::BadRequest),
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
        return Err(ApiError::Unknown(format!(
            "{subject} has no lost volume with a backup; if its host has just failed, retry when `mesolith status` shows that"
        )));
    }
    for (volume, _) in transfers.iter().flat_map(|it| &it.volumes) {
        check_change_path(context.permissions, &volume.owner).map_err(ApiError::Forbidden)?;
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
) -> Result<(), ApiError> {
    let (names, times): (Vec<String>, Vec<Time>) =
        recreated(context.state, all, transfers, since).into_iter().unzip();
    let Some(newest) = times.into_iter().max() else { return Ok(()) };
    let at = humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(newest.0));
    Err(ApiError::Conflict(format!(
        "{} was destroyed and created again, so two backups could be meant; pass `--at {at}` for the data before that, \
         or `--at now` for the newest backup of the new volume, which may be empty",
        names.join(", ")
    )))
}
