//! Lists, deletes and restores the copies of volumes that agents keep.

use backup::api::Started;
use backup::kept::{KeptCopies, KeptCopy, Reinstatement};
use platform_state::backups::is_any_under;
use platform_state::restores::Command;
use scheduler_api::Context;
use scheduler_api::permissions::{check_change_path, may_view_path};
use scheduler_api::restores::earliest;
use scheduler_core::volumes::kept::{Cause, Kept, plan_reinstatement, replaced_last};
use scheduler_core::volumes::units::{Unit, units};

use super::canonical;
use super::restore::submit;
use crate::frontends::http::body::ApiError;
use crate::frontends::http::call::Call;
use crate::service::backups::conflicts;
use crate::service::master::Master;

/// A copy that the client may see.
#[derive(Clone)]
pub(super) struct Visible {
    pub(super) kept: Kept,
    pub(super) owner: std::sync::Arc<str>,
    pub(super) shown: KeptCopy,
}

fn visible(master: &Master, context: Context<'_>, all: &[Unit]) -> Vec<Visible> {
    let (state, mut found) = (context.state, Vec::new());
    for (agent, report) in master.feed.reports(|reports| &reports.kept) {
        let Some(host) = context.view.cluster.agents.get(&agent) else { continue };
        for (id, copy) in report {
            let kept = conflicts::kept(agent, &id, &copy);
            let (owner, volume) = kept.describe(state, all);
            if !may_view_path(context.permissions, &owner) || kept.at < earliest(context, &owner) {
                continue;
            }
            let kind = match (&kept.cause, copy.expires_ms, &kept.arrival) {
                (Cause::Destruction, ..) => "destroyed",
                (Cause::Overwrite(_), ..) => "overwritten",
                (Cause::Transfer, None, _) => "conflict",
                (Cause::Transfer, Some(_), Some(_)) => "replaced",
                (Cause::Transfer, Some(_), None) => "former",
            };
            let mut transfers = state.platform.backups.transfers.iter();
            let transfer = transfers
                .find(|(number, it)| kept.arrival.as_deref() == Some(&it.arrival(**number)));
            let shown = KeptCopy {
                transfer: transfer.map(|(number, _)| *number),
                id,
                volume,
                host: host.description.hostname.to_string(),
                kind: kind.into(),
                path: kept.part().map(str::to_owned),
                is_intact: copy.is_intact,
                is_deleting: state.platform.restores.discarded.contains(&(agent, kept.id.clone())),
                kept_ms: copy.kept_ms,
                expires_ms: copy.expires_ms,
                bytes: copy.bytes,
            };
            found.push(Visible { kept, owner, shown });
        }
    }
    found.sort_by_key(|it| it.kept.at);
    found
}

/// Finds the copy whose id has this start, if the client may change it.
fn find<'a>(
    context: Context<'_>,
    copies: &'a [Visible],
    id: &str,
) -> Result<&'a Visible, ApiError> {
    let mut meant = copies.iter().filter(|it| it.kept.is_named(id));
    match (meant.next(), meant.next()) {
        (Some(only), None) => {
            check_change_path(context.permissions, &only.owner).map_err(ApiError::Forbidden)?;
            Ok(only)
        }
        (None, _) => Err(ApiError::Unknown(format!(
            "no connected host has the copy {id}; see `mesolith backup copies`"
        ))),
        (Some(_), Some(_)) => Err(ApiError::BadRequest(format!(
            "several copies start with {id}; `mesolith backup copies --json` has their whole ids"
        ))),
    }
}

/// Finds the copy with an id, if the client may see one. Reading it needs the same permission as changing it.
pub(super) fn named(
    master: &Master,
    context: Context<'_>,
    id: &str,
) -> Result<Option<Visible>, ApiError> {
    let copies = visible(master, context, &units(context.state, context.view.cluster));
    if copies.iter().all(|it| !it.kept.is_named(id)) {
        return Ok(None);
    }
    find(context, &copies, id).map(|it| Some(it.clone()))
}

/// Describes the copies under `path`, or all for the empty path.
fn describe(master: &Master, context: Context<'_>, path: &str) -> KeptCopies {
    let cluster = context.view.cluster;
    let mut copies = visible(master, context, &units(context.state, cluster));
    copies.retain(|it| path.is_empty() || is_any_under([&it.owner].into_iter(), path));
    let unlisted = cluster.agents.values().filter(|agent| {
        !agent.description.is_apache_mesos()
            && master.feed.report(agent.id, |reports| &reports.kept).is_none()
    });
    KeptCopies {
        copies: copies.into_iter().map(|it| it.shown).collect(),
        unlisted_hosts: unlisted.map(|agent| agent.description.hostname.to_string()).collect(),
    }
}

pub(super) async fn list(call: &Call<'_>) -> Result<KeptCopies, ApiError> {
    call.term()?;
    let path = canonical(call, call.query("path").as_deref())?;
    call.read(move |master, context| describe(master, context, &path)).await
}

pub(super) async fn delete(call: &Call<'_>) -> Result<(), ApiError> {
    call.term()?;
    let id = call.parameter.clone();
    let read = move |master: &Master, context: Context<'_>| {
        let copies = visible(master, context, &units(context.state, context.view.cluster));
        find(context, &copies, &id).map(|it| it.kept.clone())
    };
    let Kept { agent, id, .. } = call.read(read).await??;
    call.commit(Command::DiscardCopy { agent, copy: id }.into()).await
}

pub(super) async fn reinstate(
    call: &Call<'_>,
    request: Reinstatement,
) -> Result<Started, ApiError> {
    call.term()?;
    let (path, is_dry_run) = (canonical(call, request.path.as_deref())?, request.dry_run);
    if path.is_empty() == request.copies.is_empty() {
        return Err(ApiError::BadRequest("name either a service or group, or copies".into()));
    } else if !path.is_empty() {
        check_change_path(&call.permissions(), &path).map_err(ApiError::Forbidden)?;
    }
    let plan = move |master: &Master, context: Context<'_>| {
        let (state, all) = (context.state, units(context.state, context.view.cluster));
        let mut copies = visible(master, context, &all);
        copies.retain(|it| !it.shown.is_deleting);
        let kept: Vec<Kept> = copies.iter().map(|it| it.kept.clone()).collect();
        let chosen = if path.is_empty() {
            let named =
                request.copies.iter().map(|id| find(context, &copies, id).map(|it| &it.kept));
            named.collect::<Result<Vec<_>, _>>()?
        } else {
            replaced_last(state, &all, (&path, earliest(context, &path)), &kept)
                .map_err(ApiError::Conflict)?
        };
        let transfers =
            plan_reinstatement(state, context.view, &all, &chosen).map_err(ApiError::Conflict)?;
        for (volume, _) in transfers.iter().flat_map(|it| &it.volumes) {
            check_change_path(context.permissions, &volume.path()).map_err(ApiError::Forbidden)?;
        }
        Ok::<_, ApiError>(transfers)
    };
    let transfers = call.read(plan).await??;
    submit(call, ((transfers, Vec::new()), None), is_dry_run).await
}
