//! Starts the restores of volumes.

use backup::api::{Selection, Started};
use platform_state::restores::Command;
use scheduler_api::permissions::check_change_path;
use scheduler_api::restores::Plan;
use scheduler_api::{Context, Error, Transaction as _};
use scheduler_core::model::operations::{Restore, RestoreStage, Submission, Work};
use scheduler_core::model::{Path, Reply};
use scheduler_core::services;
use scheduler_core::volumes::trials::redirect;
use scheduler_core::volumes::units::units;
use statemachine::cluster::FeatureLevel;

use super::{authorized, canonical, describe, start};
use crate::frontends::http::body::ApiError;
use crate::frontends::http::call::Call;
use crate::frontends::http::caller;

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
    let into = selection.into.as_deref().map(|it| canonical(call, Some(it))).transpose()?;
    if let Some(into) = &into {
        check_change_path(&call.permissions(), into).map_err(ApiError::Forbidden)?;
        if path.is_empty() || into.is_empty() || *into == path {
            return Err(ApiError::BadRequest("'path' and 'into' must be two groups".into()));
        }
    }
    let planned = call.read(move |_, context| plan(context, &path, &selection)).await??;
    if let Some(into) = into.filter(|_| !is_dry_run) {
        return restore_into(call, planned, (from, into)).await;
    }
    let path = from.parse().ok().filter(|_| !from.is_empty());
    submit(call, (planned, path), is_dry_run).await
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
    submit(call, ((transfers, skipped), None), false).await
}

pub(super) fn plan(
    context: Context<'_>,
    path: &str,
    selection: &Selection,
) -> Result<Plan, ApiError> {
    scheduler_api::restores::plan(context, path, selection).map_err(|error| match error {
        Error::BadRequest(cause) => ApiError::BadRequest(cause),
        Error::Forbidden(cause) => ApiError::Forbidden(cause),
        Error::NotFound(cause) => ApiError::Unknown(cause),
        Error::Conflict(cause) => ApiError::Conflict(cause),
        other => ApiError::Conflict(format!("{other:?}")),
    })
}

/// Starts the operation that carries out planned transfers. Below its feature level, they start on their own.
pub(super) async fn submit(
    call: &Call<'_>,
    (planned, path): (Plan, Option<Path>),
    is_dry_run: bool,
) -> Result<Started, ApiError> {
    let level = call.master.committed.machines().cluster.state.cluster.feature_level;
    if level < FeatureLevel::SAFE_DEFAULTS {
        return start(call, planned, is_dry_run).await;
    }
    let skipped = planned.1.iter().map(|cause| cause.as_str().into()).collect();
    let work =
        Work::Restore(Restore { path, skipped, stage: RestoreStage::Planned(planned.0.clone()) });
    let submission = Submission { work, digest: call.query("plan").map(Into::into) };
    if is_dry_run {
        let admit = move |_: &_, context: Context<'_>| {
            let admitted =
                scheduler_core::operations::admit(context.state, context.view, &submission);
            admitted.map(|admitted| scheduler_api::operation_plan(context, &admitted.plan))
        };
        let plan = call.read(admit).await??;
        let stops = plan.effects.into_iter().filter(|effect| effect.disruptive);
        let (digest, effects) = (Some(plan.digest), stops.map(|effect| effect.text).collect());
        return Ok(Started { digest, effects, ..describe(call, planned, true) });
    }
    let (command, caller) =
        (services::Command::StartOperation(Box::new(submission)), caller::operator(call.parts));
    let decided = call
        .master
        .inbox
        .transact(call.term()?, 0, caller, move |transaction| transaction.decide(&command));
    let reply = decided.await.map_err(|_| ApiError::OutcomeUnknown)??;
    let operation =
        if let Reply::Operation(number) = reply { Some(number.to_string()) } else { None };
    Ok(Started { operation, ..describe(call, planned, false) })
}
