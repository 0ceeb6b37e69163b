//! `/api/backups`: the settings of backups, and the requests for backups, restores and moves.

use std::sync::Arc;

use backup::api::{Move, Overview, Selection, Settings, Started};
use bytes::Bytes;
use http::Response;
use platform_state::backups::{Command, Phase, Policy, Transfer};
use scheduler_api::Context;
use scheduler_api::permissions::{check_change_path, is_administrator, may_view_path};
use scheduler_core::model::Path;
use scheduler_core::volumes::matching::complete_name;
use scheduler_core::volumes::transfers::{plan_move, plan_restore, plan_return};
use scheduler_core::volumes::units::{Part, units};
use statemachine::Time;

use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::{Call, serve};
use crate::frontends::http::leader;
use crate::frontends::ui::proxy;
use crate::quorum::leadership::LeaderStatus;
use crate::service::backups::{overview, settings};

/// How much older than a release its snapshot may be. Storing a large one takes time.
const SNAPSHOT_AGE_MAX_MS: u64 = 3_600_000;

pub(crate) async fn handle(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    // Only the leader knows the progress.
    if call.is(&routes::BACKUPS)
        && let LeaderStatus::Following(address) = call.master.leadership.now()
    {
        return proxy::to_leader(call.master, &address, call.parts, Bytes::new()).await;
    }
    serve! { call;
        BACKUPS => show(call).await?,
        ENABLE_BACKUPS(settings) => enable(call, &settings).await?,
        DISABLE_BACKUPS => disable(call).await?,
        REQUEST_BACKUP(selection) => request(call, &selection).await?,
        RESTORE_VOLUMES(selection) => restore(call, selection).await?,
        MOVE_VOLUMES_AWAY(request) => move_away(call, request).await?,
        CANCEL_TRANSFER => cancel(call).await?,
    }
}

/// Returns the canonical form of a path, which is empty for everything.
fn canonical(path: Option<&str>) -> Result<String, ApiError> {
    let parsed = path
        .map(str::parse::<Path>)
        .transpose()
        .map_err(|error| ApiError::BadRequest(error.to_string()))?;
    Ok(parsed.map(|it| it.as_str().trim_end_matches('/').to_owned()).unwrap_or_default())
}

fn authorized(call: &Call<'_>, selection: &Selection) -> Result<String, ApiError> {
    call.term()?;
    let path = canonical(selection.path.as_deref())?;
    check_change_path(&call.permissions(), &path).map(|()| path).map_err(ApiError::Forbidden)
}

async fn show(call: &Call<'_>) -> Result<Overview, ApiError> {
    leader::readable(call.master, &call.parts.uri).await?;
    let path = canonical(call.query("path").as_deref())?;
    call.read(move |master, context| overview::describe(master, context, &path)).await
}

async fn enable(call: &Call<'_>, settings: &Settings) -> Result<(), ApiError> {
    let policy = settings::prepare(call.master, call.term()?, settings)
        .await
        .map_err(ApiError::BadRequest)?;
    call.commit(Command::ConfigureBackups { policy: Arc::new(policy), is_copy: false }.into()).await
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
            .check_allowance(
                path,
                context.view.now,
                context.state.platform.failover.daily_backups(path),
            )
            .map_err(ApiError::Conflict)?;
    }
    Ok(())
}

async fn restore(call: &Call<'_>, selection: Selection) -> Result<Started, ApiError> {
    let path = authorized(call, &selection)?;
    if path.is_empty() && selection.volume.is_none() {
        return Err(ApiError::BadRequest("a restore needs the path of a service or group".into()));
    }
    let plan = move |_: &_, context: Context<'_>| {
        let (state, cluster) = (context.state, context.view.cluster);
        let (mut first, mut last) =
            (overview::earliest(context, &path), Time(selection.at_ms.unwrap_or(u64::MAX)));
        if selection.before_release {
            let undone = path
                .parse()
                .map_or(Ok(None), |group| scheduler_api::data_rollback_time(context, &group));
            last = undone
                .map_err(|cause| ApiError::Conflict(cause.into()))?
                .ok_or_else(|| ApiError::Unknown(format!("{path} has no deployment on record")))?;
            first = first.max(Time(last.0.saturating_sub(SNAPSHOT_AGE_MAX_MS)));
        }
        let (period, all) = (first..=last, units(state, cluster));
        let (mut transfers, mut skipped) =
            plan_restore(state, cluster, &all, (&path, period.clone()));
        let volume = selection.volume.as_ref().map(|it| match path.as_str() {
            "" => complete_name(state, &all, it).map_err(ApiError::BadRequest),
            _ => Ok(it.clone()),
        });
        let volume = volume.transpose()?;
        if let Some(name) = volume.as_ref().filter(|_| path.is_empty()) {
            transfers.extend(plan_return(state, &all, &period, |it| it.describe() == *name));
        }
        let had_backups = !transfers.is_empty();
        // Only the volumes without a connected agent wait for a target.
        transfers.retain(|it| !selection.only_lost || it.phase == Phase::Waiting);
        if had_backups && transfers.is_empty() {
            return Err(ApiError::Unknown(format!(
                "{path} has no lost volume with a backup; if its host has just failed, retry when `mesolith status` shows that"
            )));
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
        for (volume, _) in transfers.iter().flat_map(|it| &it.volumes) {
            check_change_path(context.permissions, &volume.owner).map_err(ApiError::Forbidden)?;
        }
        if transfers.is_empty() {
            let path = volume.unwrap_or(path);
            let period = match (selection.before_release, selection.at_ms) {
                (true, _) => " from the hour before its latest release",
                (false, Some(_)) => " up to that time",
                (false, None) => "",
            };
            return Err(ApiError::Unknown(format!(
                "{path} has no backup{period} that can be restored; see `mesolith backup list`"
            )));
        }
        Ok((transfers, skipped))
    };
    let (transfers, skipped) = call.read(plan).await??;
    start(call, (transfers, skipped), selection.dry_run).await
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
    let machines = call.master.committed.machines();
    let describe = |planned: &Transfer| {
        let mut started =
            machines.scheduler.platform.backups.transfers.iter().rev().filter(|_| !is_dry_run);
        let number = started.find(|(_, it)| it.volumes == planned.volumes).map_or(0, |it| *it.0);
        overview::transfer(&machines.cluster.state, (number, planned), None)
    };
    Ok(Started {
        at_ms: call.master.now().0,
        transfers: transfers.iter().map(describe).collect(),
        skipped,
    })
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
        .filter(|it| it.volumes.iter().all(|(it, _)| may_view_path(&permissions, &it.owner)));
    let transfer =
        transfer.ok_or_else(|| ApiError::Conflict("no such move or restore is running".into()))?;
    transfer
        .volumes
        .iter()
        .try_for_each(|(it, _)| check_change_path(&permissions, &it.owner))
        .map_err(ApiError::Forbidden)?;
    call.commit(Command::CancelTransfer { number }.into()).await
}
