//! `/api/backups`: the settings of backups, and the requests for backups, restores and moves.

mod access;
mod copies;
mod files;
mod kept_files;
mod restore;

use std::sync::Arc;

use backup::api::{Move, Overview, Selection, Settings, Started};
use bytes::Bytes;
use http::Response;
use platform_state::backups::{Command, Failure, Policy, Transfer};
use platform_state::restores;
use scheduler_api::Context;
use scheduler_api::permissions::{check_change_path, is_administrator, may_view_path};
use scheduler_core::model::Path;
use scheduler_core::volumes::transfers::plan_move;
use scheduler_core::volumes::units::{Part, units};

use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::{Call, serve};
use crate::frontends::http::{leader, long_poll};
use crate::frontends::ui::proxy;
use crate::quorum::leadership::LeaderStatus;
use crate::service::backups::{overview, presence, settings};
use crate::service::master::Master;

pub(crate) async fn handle(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    // Only the leader knows the progress.
    if (call.is(&routes::BACKUPS) || call.is(&routes::KEPT_COPIES))
        && let LeaderStatus::Following(address) = call.master.leadership.now()
    {
        return proxy::to_leader(call.master, &address, call.parts, Bytes::new()).await;
    }
    if call.is(&routes::BACKUPS) {
        let compared = |overview: &Overview| Overview { now_ms: 0, ..overview.clone() };
        return long_poll::serve_json(call.master, call.parts, || show(call), compared).await;
    }
    if call.is(&routes::KEPT_COPIES) {
        return long_poll::serve_json(call.master, call.parts, || copies::list(call), Clone::clone)
            .await;
    }
    if call.is(&routes::BACKUP_FILES) {
        return files::handle(call).await;
    }
    serve! { call;
        ENABLE_BACKUPS(settings) => enable(call, &settings).await?,
        DISABLE_BACKUPS => disable(call).await?,
        RECOVERY_KEY => access::recovery_key(call).await?,
        RESTORED_ACCESS => access::restored(call).await?,
        REQUEST_BACKUP(selection) => request(call, &selection).await?,
        CANCEL_BACKUP(selection) => cancel_backup(call, &selection).await?,
        RESTORE_VOLUMES(selection) => restore::handle(call, selection).await?,
        REQUEST_DRILL(selection) => request_drill(call, &selection).await?,
        RESTORE_KEPT_COPIES(request) => copies::reinstate(call, request).await?,
        DELETE_KEPT_COPY => copies::delete(call).await?,
        MOVE_VOLUMES_AWAY(request) => move_away(call, request).await?,
        CANCEL_TRANSFER => cancel(call).await?,
    }
}

/// Returns the canonical form of a path, which is empty for everything. It also accepts the reserved names of a Compose file.
fn canonical(call: &Call<'_>, path: Option<&str>) -> Result<String, ApiError> {
    let parsed = path
        .map(str::parse::<Path>)
        .transpose()
        .map_err(|error| ApiError::BadRequest(error.to_string()))?;
    let machines = call.master.committed.machines();
    let exists = |id: &Path| {
        let state = &machines.scheduler;
        state.service(id).is_some()
            || state.services_in(id).next().is_some()
            || state.retained.values().any(|record| record.service == *id)
    };
    let resolved = parsed.map(|given| {
        let respelled = compose::Names::respell(given.as_str()).parse::<Path>().ok();
        respelled.filter(|id| *id != given && exists(id) && !exists(&given)).unwrap_or(given)
    });
    Ok(resolved.map_or_default(|it| it.as_str().trim_end_matches('/').to_owned()))
}

fn authorized(call: &Call<'_>, selection: &Selection) -> Result<String, ApiError> {
    call.term()?;
    let path = canonical(call, selection.path.as_deref())?;
    check_change_path(&call.permissions(), &path).map(|()| path).map_err(ApiError::Forbidden)
}

async fn show(call: &Call<'_>) -> Result<Overview, ApiError> {
    leader::readable(call.master, &call.parts.uri).await?;
    let path = canonical(call, call.query("path").as_deref())?;
    let mut overview =
        call.read(move |master, context| overview::describe(master, context, &path)).await?;
    if call.query("stored").is_some_and(|it| it != "false") {
        presence::retain_stored(call.master, &mut overview).await;
    }
    Ok(overview)
}

async fn enable(call: &Call<'_>, settings: &Settings) -> Result<(), ApiError> {
    let command = settings::prepare(call.master, call.term()?, settings)
        .await
        .map_err(ApiError::BadRequest)?;
    call.commit(command.into()).await
}

async fn disable(call: &Call<'_>) -> Result<(), ApiError> {
    call.term()?;
    let Some(policy) = call.master.committed.machines().scheduler.platform.backups.policy.clone()
    else {
        return Ok(());
    };
    call.commit(
        Command::ConfigureBackups {
            policy: Arc::new(Policy { is_paused: true, ..Policy::clone(&policy) }),
            is_copy: false,
        }
        .into(),
    )
    .await
}

async fn request(call: &Call<'_>, selection: &Selection) -> Result<Started, ApiError> {
    let path = authorized(call, selection)?;
    let own = path.clone();
    call.read(move |_, context| check_request(context, &own)).await??;
    call.commit(Command::RequestBackup { path: path.as_str().into() }.into()).await?;
    let at = call
        .master
        .committed
        .machines()
        .scheduler
        .platform
        .backups
        .requests
        .get(path.as_str())
        .copied();
    Ok(Started { at_ms: at.unwrap_or(call.master.now()).0, ..Started::default() })
}

/// Fails the backups under a path that run or wait. The controller then withdraws their orders.
async fn cancel_backup(call: &Call<'_>, selection: &Selection) -> Result<(), ApiError> {
    let path = authorized(call, selection)?;
    let find = move |master: &Master, context: Context<'_>| {
        let (assignments, mut keys) = (master.feed.assignments(), Vec::new());
        for unit in units(context.state, context.view.cluster) {
            let volumes: Vec<_> = unit.parts.iter().flat_map(Part::volumes).collect();
            if volumes.iter().any(|it| it.is_under(&path)) {
                let allowed = volumes
                    .iter()
                    .filter(|it| check_change_path(context.permissions, &it.path()).is_ok());
                keys.extend(allowed.map(|it| Arc::<str>::from(&*it.key())));
            }
        }
        keys.retain(|key| assignments.progress.contains_key(&**key));
        (keys, context.view.now)
    };
    let (subjects, at) = call.read(find).await?;
    if subjects.is_empty() {
        return Err(ApiError::Conflict("no backup of its volumes is running".into()));
    }
    let failure = Failure { at, cause: "it was cancelled".into() };
    call.commit(Command::RecordBackupFailure { subjects, failure }.into()).await
}

fn check_request(context: Context<'_>, path: &str) -> Result<(), ApiError> {
    let all = units(context.state, context.view.cluster);
    if !path.is_empty() && !all.iter().flat_map(|it| &it.parts).any(|it| it.is_under(path)) {
        return Err(ApiError::Unknown(format!("{path} has no volumes")));
    }
    if !is_administrator(context.permissions) {
        context
            .state
            .platform
            .backups
            .check_allowance(path, context.view.now)
            .map_err(ApiError::Conflict)?;
    }
    Ok(())
}

async fn request_drill(call: &Call<'_>, selection: &Selection) -> Result<Started, ApiError> {
    let path = authorized(call, selection)?;
    call.commit(restores::Command::RequestDrill { path: path.as_str().into() }.into()).await?;
    let machines = call.master.committed.machines();
    let at = machines.scheduler.platform.restores.requests.get(path.as_str()).copied();
    Ok(Started { at_ms: at.unwrap_or(call.master.now()).0, ..Started::default() })
}

/// Starts transfers, and describes them with their numbers.
async fn start(
    call: &Call<'_>,
    (transfers, skipped): (Vec<Transfer>, Vec<String>),
    is_dry_run: bool,
) -> Result<Started, ApiError> {
    if !is_dry_run && !transfers.is_empty() {
        call.commit(Command::StartTransfers { transfers: transfers.clone() }.into()).await?;
    }
    Ok(describe(call, (transfers, skipped), is_dry_run))
}

/// Describes planned transfers, with their numbers if they have started.
fn describe(
    call: &Call<'_>,
    (transfers, skipped): (Vec<Transfer>, Vec<String>),
    is_dry_run: bool,
) -> Started {
    let machines = call.master.committed.machines();
    let describe = |planned: &Transfer| {
        let mut started =
            machines.scheduler.platform.backups.transfers.iter().rev().filter(|_| !is_dry_run);
        let number = started.find(|(_, it)| it.volumes == planned.volumes).map_or(0, |it| *it.0);
        overview::transfer(&machines.cluster.state, (number, planned), None)
    };
    Started {
        at_ms: call.master.now().0,
        transfers: transfers.iter().map(describe).collect(),
        skipped,
        ..Started::default()
    }
}

/// Starts one move, so that the members of a replicated database stop one at a time. A running one is returned instead.
async fn move_away(call: &Call<'_>, Move { host }: Move) -> Result<Started, ApiError> {
    call.term()?;
    let plan = move |_: &_, context: Context<'_>| {
        let (state, cluster) = (context.state, context.view.cluster);
        let agents: Vec<_> = cluster
            .agents
            .values()
            .filter(|it| *it.description.hostname == *host)
            .map(|it| it.id)
            .collect();
        let (all, mut skipped) = (units(state, cluster), Vec::new());
        for unit in all.iter().filter(|it| it.agent().is_some_and(|agent| agents.contains(&agent)))
        {
            let is_own = |it: &Transfer| {
                unit.parts
                    .iter()
                    .flat_map(Part::volumes)
                    .any(|own| it.volumes.iter().any(|it| it.0.id() == own.id()))
            };
            if let Some((number, running)) = state.platform.backups.active().find(|it| is_own(it.1))
            {
                return Err(vec![overview::transfer(cluster, (number, running), None)]);
            }
            match plan_move(state, context.view, &all, unit) {
                Ok(transfer) => return Ok((vec![transfer], Vec::new())),
                Err(cause) => skipped.push(cause),
            }
        }
        Ok((Vec::new(), skipped))
    };
    match call.read(plan).await? {
        Ok(planned) => start(call, planned, false).await,
        Err(transfers) => Ok(Started { transfers, ..Started::default() }),
    }
}

async fn cancel(call: &Call<'_>) -> Result<(), ApiError> {
    call.term()?;
    let (machines, permissions) = (call.master.committed.machines(), call.permissions());
    let number = call.parameter.parse::<u64>().unwrap_or(0);
    let transfer = machines.scheduler.platform.backups.transfers.get(&number);
    let transfer = transfer
        .filter(|it| it.volumes.iter().all(|(it, _)| may_view_path(&permissions, &it.path())));
    let transfer =
        transfer.ok_or_else(|| ApiError::Conflict("no such move or restore is running".into()))?;
    transfer
        .volumes
        .iter()
        .try_for_each(|(it, _)| check_change_path(&permissions, &it.path()))
        .map_err(ApiError::Forbidden)?;
    call.commit(Command::CancelTransfer { number }.into()).await
}
