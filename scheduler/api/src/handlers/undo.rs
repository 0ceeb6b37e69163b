//! Rolls a group back by its deployments, as for a project without releases.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use platform_state::namespaces::prefix_of;
use scheduler_admission::permissions::is_administrator;
use scheduler_admission::{Body, Context, Error, Intent, Request};
use scheduler_core::model::{
    Action, ActionKind, Deployment, Outcome, Path, Service, Uuid, Version,
};
use scheduler_core::releases::{Reversal, undo_with_data, unfinished_undo};
use scheduler_core::services::{Change, Command, Proposal};
use statemachine::Time;
use statemachine::cluster::FeatureLevel;

/// How much older than a deployment the backup of its earlier data may be. Storing a large one takes time.
const BACKUP_AGE_MAX_MS: u64 = 3_600_000;

/// Returns the deployment that a rollback of a group undoes.
fn latest_deployment<'a>(context: Context<'a>, group: &Path) -> Option<&'a Arc<Deployment>> {
    let all = || context.state.deployments.values().chain(context.state.finished.iter());
    // A deployment and its reversal cancel out, so each rollback goes one deployment further back.
    let reversals = all().filter(|it| matches!(it.outcome, None | Some((_, Outcome::Succeeded))));
    let undone: BTreeSet<Uuid> = reversals.filter_map(|it| it.rollback_of).collect();
    let counts = |it: &Deployment| {
        let is_reversed = matches!(
            it.outcome,
            Some((_, Outcome::RolledBack(_) | Outcome::Failed { rollback: Some(_), .. }))
        );
        !is_reversed
            && !undone.contains(&it.id)
            && it.rollback_of.is_none()
            && it.actions().any(|it| it.service.parent().as_ref() == Some(group))
            && (it.outcome.is_none() || has_changed(context, it))
            && context.may_view_deployment(it)
    };
    all().filter(|it| counts(it)).max_by_key(|it| it.version)
}

/// Returns the deployment that a rollback with data undoes, unless the data from before it is too old.
fn undone_with_data<'a>(
    context: Context<'a>,
    group: &Path,
) -> Result<Option<&'a Arc<Deployment>>, &'static str> {
    let Some(undone) = latest_deployment(context, group) else { return Ok(None) };
    let has_failed = |other: &Arc<Deployment>| match &other.outcome {
        Some((_, Outcome::Failed { service, .. })) => service.parent().as_ref() == Some(group),
        _ => false,
    };
    if context.state.finished.iter().filter(|other| other.version > undone.version).any(has_failed)
    {
        return Err(
            "its latest release has failed, and was rolled back; restore its snapshot with `mesolith compose restore --at TIME`",
        );
    }
    Ok(Some(undone))
}

/// Returns the times of the backups that have the data from just before a deployment.
fn period_before(deployment: &Deployment) -> RangeInclusive<Time> {
    Time(deployment.version.0.saturating_sub(BACKUP_AGE_MAX_MS))..=deployment.version
}

/// Returns the times of the backups that belong to a rollback of a group, if it has a deployment on record.
pub(super) fn data_rollback_period(
    context: Context<'_>,
    group: &Path,
) -> Result<Option<RangeInclusive<Time>>, &'static str> {
    Ok(undone_with_data(context, group)?.map(|undone| period_before(undone)))
}

/// Undoes the latest deployment of a group.
pub(super) fn roll_back(
    context: Context<'_>,
    request: &Request,
    group: &Path,
) -> Result<Intent, Error> {
    let latest = within(group, latest_deployment(context, group))?;
    if latest.outcome.is_none() {
        return Ok(Intent::services(Command::Rollback(latest.id), 200, Body::Deployment));
    }
    let Reversal { deployment, restored, created } = reversal(context, group, latest)?;
    let change = Change {
        services: restored.iter().map(|(id, version)| Intent::version(id, version)).collect(),
        deleted: created,
        keeps_volumes: true,
        undoes: Some(deployment),
        ..Change::default()
    };
    Intent::deploy(request, change, 200, Body::Deployment)
}

/// Returns the release that undoes the latest deployment of a group, and restores the data from before it.
pub(super) fn roll_back_with_data(
    context: Context<'_>,
    group: &Path,
    interrupts: bool,
) -> Result<Proposal, Error> {
    let Context { state, view, permissions, .. } = context;
    if view.cluster.cluster.feature_level < FeatureLevel::SAFE_DEFAULTS {
        return Err(Error::Conflict(format!(
            "it has no releases, so a rollback with data requires feature level {}; finish upgrading the masters, \
             or use the CLI of the previous release",
            FeatureLevel::SAFE_DEFAULTS
        )));
    }
    let undone = match unfinished_undo(state, group) {
        None => undone_with_data(context, group).map_err(|cause| Error::Conflict(cause.into()))?,
        unfinished => unfinished,
    };
    let undone = within(group, undone)?;
    let (first, last) = period_before(undone).into_inner();
    // The members of a namespace get no data of an earlier one with its name.
    let created_at = state.platform.namespaces.created_at(prefix_of(group.as_str()));
    let first =
        created_at.filter(|_| !is_administrator(permissions)).map_or(first, |at| at.max(first));
    let reversal = reversal(context, group, undone)?;
    undo_with_data((state, view.now), group, reversal, &(first..=last), interrupts)
        .map_err(Error::Conflict)
}

/// Requires that a deployment is on record, and has changed only the direct members of a group.
fn within<'a>(
    group: &Path,
    deployment: Option<&'a Arc<Deployment>>,
) -> Result<&'a Deployment, Error> {
    let deployment = deployment
        .ok_or_else(|| Error::NotFound(format!("Group '{group}' has no deployment on record")))?;
    match deployment.actions().find(|it| it.service.parent().as_ref() != Some(group)) {
        None => Ok(deployment),
        Some(other) => Err(Error::Conflict(format!(
            "its latest deployment also changed {}; roll back each service",
            other.service
        ))),
    }
}

/// Returns the version of a service that was deployed before a deployment.
fn predecessor<'a>(
    context: Context<'_>,
    service: &'a Service,
    deployment: &Deployment,
) -> Option<&'a Arc<Version>> {
    let has_failed = |at| {
        let ended = context.state.finished.iter().find(|it| it.version == at);
        ended.is_some_and(|it| !matches!(it.outcome, Some((_, Outcome::Succeeded))))
    };
    let mut earlier = service.versions.range(..deployment.version).rev().map(|(_, it)| it);
    earlier.find(|it| !has_failed(it.at) && context.may_view_at(&service.id, &it.spec))
}

/// Returns whether a deployment did more than stop, start or restart instances, or scale a Compose service.
fn has_changed(context: Context<'_>, deployment: &Deployment) -> bool {
    let is_restart = |action: &Action| {
        let service = context.state.service(&action.service)?;
        let (after, before) = (
            service.versions.get(&deployment.version)?,
            predecessor(context, service, deployment)?,
        );
        Some(
            after.spec.started() == before.spec.started()
                && (after.scale == before.scale || after.spec.is_compose())
                && !after.images.conflicts_with(&before.images),
        )
    };
    deployment.actions().any(|it| is_restart(it) != Some(true))
}

/// Returns what undoes a deployment.
fn reversal(
    context: Context<'_>,
    group: &Path,
    deployment: &Deployment,
) -> Result<Reversal, Error> {
    let (state, mut restored, mut created) = (context.state, BTreeMap::new(), Vec::new());
    for action in deployment.actions() {
        let id = &action.service;
        let version = match action.kind {
            ActionKind::Start => {
                created.extend(state.service(id).map(|it| it.id.clone()));
                continue;
            }
            ActionKind::Stop => {
                let archived = state.archive.get(id).filter(|it| it.deployment == deployment.id);
                archived.map(|it| &it.version).filter(|it| context.may_view_at(id, &it.spec))
            }
            ActionKind::Scale | ActionKind::Restart => {
                predecessor(context, context.any_service(id)?, deployment)
            }
        };
        let version = version.ok_or_else(|| {
            Error::Conflict(format!(
                "{id} has no earlier version on record; deploy the earlier definition instead"
            ))
        })?;
        restored.insert(id.clone(), version.clone());
    }
    if restored.is_empty() && state.services_in(group).count() == created.len() {
        return Err(Error::Conflict(
            "its latest deployment created all of its services; remove those instead".into(),
        ));
    }
    Ok(Reversal { deployment: deployment.id, restored, created })
}
