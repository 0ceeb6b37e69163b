//! `POST /api/v1`: the HTTP front end of the operator service.

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{Response, StatusCode};
use protocol::access::Action;
use protocol::build_info::version;
use protocol::media::ContentType;
use protocol::v1::master::call::Type;
use protocol::v1::master::response::{
    self, GetFlags, GetHealth, GetLoggingLevel, GetMaintenanceSchedule, GetMaintenanceStatus,
    GetMaster, GetMetrics, GetQuota, GetRoles, GetVersion, GetWeights,
};
use protocol::v1::master::{Call, Event, Response as Answer, event};
use protocol::v1::{Flag, Metric, Resource, Role};
use statemachine::cluster::Tick;
use statemachine::resources::{Name, Scalar};
use statemachine::{Rejection, State, framework};
use tokio::sync::oneshot;

use super::scheduler::{accepted, read_call};
use super::{agent_calls, maintenance, quota, resource_calls, resume, stream, weights};
use crate::auth::Rights;
use crate::frontends::classic::files;
use crate::frontends::http::body::{ApiError, Body, status, whole};
use crate::frontends::http::change::{Change, tagged};
use crate::frontends::http::{caller, leader, read};
use crate::leader::{Caller, ReplyTo};
use crate::service::effects::{HEARTBEAT_SECONDS, record};
use crate::service::master::Master;
use crate::service::metrics;
use crate::views::{self, operator};
use crate::wire::convert::seconds;

/// Answers one call.
pub(crate) async fn answer(
    master: &Arc<Master>,
    parts: &Parts,
    body: Bytes,
) -> Result<Response<Body>, ApiError> {
    let after = resume::after(&parts.headers)?;
    if after.is_none() {
        read::seen(master, parts).await?;
    }
    let call: Call = read_call(parts, &body)?;
    let r#type = check(&call).map_err(|fault| {
        ApiError::BadRequest(format!("Failed to validate master::Call: {fault}"))
    })?;
    let content_type = accepted(&parts.headers)?;
    let rights = caller::rights(master, parts);
    if let Some(after) = after {
        let wish = (after, content_type, rights);
        return match r#type {
            Type::Subscribe => resume::answer(master, &parts.headers, wish).await,
            _ => Err(ApiError::BadRequest(
                "'Mesolith-After' is only valid with SUBSCRIBE".to_owned(),
            )),
        };
    }
    match r#type {
        Type::Subscribe => {
            let term = leader::leading(master, &parts.uri)?;
            subscribe(master, term, content_type, rights).await
        }
        Type::Teardown => {
            let change = Change::read(master, parts, &body)?;
            let wire_id = call.teardown.unwrap_or_default().framework_id.value;
            teardown(master, &change, &wire_id).await
        }
        Type::UpdateMaintenanceSchedule | Type::StartMaintenance | Type::StopMaintenance => {
            let change = Change::read(master, parts, &body)?;
            maintenance::answer(master, &change, call).await
        }
        Type::UpdateWeights => {
            let change = Change::read(master, parts, &body)?;
            let infos = call.update_weights.unwrap_or_default().weight_infos;
            weights::update(master, &change, &infos).await
        }
        Type::UpdateQuota | Type::SetQuota | Type::RemoveQuota => {
            let change = Change::read(master, parts, &body)?;
            quota::answer(master, &change, call).await
        }
        Type::ReserveResources
        | Type::UnreserveResources
        | Type::CreateVolumes
        | Type::DestroyVolumes
        | Type::GrowVolume
        | Type::ShrinkVolume => {
            let change = Change::read(master, parts, &body)?;
            resource_calls::answer(master, &change, &parts.headers, &call).await
        }
        Type::MarkAgentGone | Type::DrainAgent | Type::DeactivateAgent | Type::ReactivateAgent => {
            let change = Change::read(master, parts, &body)?;
            agent_calls::answer(master, &change, call).await
        }
        Type::ListFiles | Type::ReadFile => {
            let checked = rights.check(Action::AccessMesosLogs, None);
            checked.map_err(ApiError::Forbidden)?;
            let answer = match r#type {
                Type::ListFiles => files::list(master, call).await?,
                _ => files::read(master, call).await?,
            };
            Ok(written(content_type, &answer))
        }
        _ => view(master, rights, r#type, content_type).await,
    }
}

fn written(content_type: ContentType, answer: &Answer) -> Response<Body> {
    whole(content_type.as_str(), content_type.encode(answer))
}

/// Checks that a call has the part that its type needs, even when that is empty (semantics 308).
pub(crate) fn check(call: &Call) -> Result<Type, String> {
    let missing = |part: &str| Err(format!("Expecting '{part}' to be present"));
    let Some(r#type) = call.r#type.and_then(|number| Type::try_from(number).ok()) else {
        return missing("type");
    };
    match r#type {
        Type::GetMetrics if call.get_metrics.is_none() => missing("get_metrics"),
        Type::SetLoggingLevel if call.set_logging_level.is_none() => missing("set_logging_level"),
        Type::ListFiles if call.list_files.is_none() => missing("list_files"),
        Type::ReadFile if call.read_file.is_none() => missing("read_file"),
        Type::Teardown if call.teardown.is_none() => missing("teardown"),
        Type::UpdateMaintenanceSchedule if call.update_maintenance_schedule.is_none() => {
            missing("update_maintenance_schedule")
        }
        Type::StartMaintenance if call.start_maintenance.is_none() => missing("start_maintenance"),
        Type::StopMaintenance if call.stop_maintenance.is_none() => missing("stop_maintenance"),
        Type::UpdateWeights if call.update_weights.is_none() => missing("update_weights"),
        Type::UpdateQuota if call.update_quota.is_none() => missing("update_quota"),
        Type::SetQuota if call.set_quota.is_none() => missing("set_quota"),
        Type::RemoveQuota if call.remove_quota.is_none() => missing("remove_quota"),
        Type::ReserveResources if call.reserve_resources.is_none() => missing("reserve_resources"),
        Type::UnreserveResources if call.unreserve_resources.is_none() => {
            missing("unreserve_resources")
        }
        Type::CreateVolumes if call.create_volumes.is_none() => missing("create_volumes"),
        Type::DestroyVolumes if call.destroy_volumes.is_none() => missing("destroy_volumes"),
        Type::GrowVolume if call.grow_volume.is_none() => missing("grow_volume"),
        Type::ShrinkVolume if call.shrink_volume.is_none() => missing("shrink_volume"),
        Type::MarkAgentGone if call.mark_agent_gone.is_none() => missing("mark_agent_gone"),
        Type::DrainAgent if call.drain_agent.is_none() => missing("drain_agent"),
        Type::DeactivateAgent if call.deactivate_agent.is_none() => missing("deactivate_agent"),
        Type::ReactivateAgent if call.reactivate_agent.is_none() => missing("reactivate_agent"),
        _ => Ok(r#type),
    }
}

/// Ends a framework (semantics 292, 310).
pub(crate) async fn teardown(
    master: &Master,
    change: &Change,
    wire_id: &str,
) -> Result<Response<Body>, ApiError> {
    let unknown = || ApiError::BadRequest("No framework found with specified ID".to_owned());
    let state = master.committed.state();
    // one that is over may be so because this very call has come before
    let framework = *state.framework_ids.get(wire_id).ok_or_else(unknown)?;
    let principal = state.frameworks.get(&framework).map(|it| it.description.principal.as_deref());
    change.check(Action::TeardownFrameworks, principal.map(Option::unwrap_or_default))?;
    match change.ask(master, framework::Teardown { framework }).await? {
        Ok(_) => Ok(status(StatusCode::OK)),
        Err(Rejection::FrameworkUnknown) => Err(unknown()),
        Err(rejection) => Err(rejection.into()),
    }
}

/// Answers from the committed state, off the threads that serve.
async fn view(
    master: &Arc<Master>,
    rights: Rights,
    r#type: Type,
    content_type: ContentType,
) -> Result<Response<Body>, ApiError> {
    match r#type {
        Type::GetFlags => rights.check(Action::ViewFlags, None),
        Type::SetLoggingLevel => rights.check(Action::SetLogLevel, None),
        _ => Ok(()),
    }
    .map_err(ApiError::Forbidden)?;
    let name = r#type.as_str_name();
    let subject = format!("{name} as {}", content_type.as_str());
    let write = move |master: &Master, state: &State, rights: &Rights| {
        look(master, (state, rights), r#type).map(|answer| content_type.encode(&answer).into())
    };
    match read::view(master, rights, &subject, write).await? {
        (seen, Some(body)) => {
            let answer = seen.mark(whole(content_type.as_str(), body));
            Ok(match r#type {
                Type::GetMaintenanceSchedule => tagged(answer, &seen.state().schedule_tag()),
                Type::GetQuota => tagged(answer, &seen.state().quotas_tag()),
                _ => answer,
            })
        }
        (_, None) => {
            Err(ApiError::NotImplemented(format!("{name} is not supported by this version")))
        }
    }
}

/// The answer to a call that only reads; none for one that this version does not have.
fn look(master: &Master, (state, rights): (&State, &Rights), r#type: Type) -> Option<Answer> {
    Some(match r#type {
        Type::GetHealth => Answer {
            get_health: Some(GetHealth { healthy: true }),
            ..of_type(response::Type::GetHealth)
        },
        Type::GetVersion => Answer {
            get_version: Some(GetVersion { version_info: version() }),
            ..of_type(response::Type::GetVersion)
        },
        Type::GetFlags => {
            Answer { get_flags: Some(flags(master)), ..of_type(response::Type::GetFlags) }
        }
        Type::GetLoggingLevel => Answer {
            get_logging_level: Some(GetLoggingLevel { level: protocol::LOGGING_LEVEL }),
            ..of_type(response::Type::GetLoggingLevel)
        },
        Type::GetMetrics => {
            let metric =
                |(name, value): (&str, f64)| Metric { name: name.to_owned(), value: Some(value) };
            let metrics = metrics::snapshot(master, rights).values().map(metric).collect();
            let get_metrics = Some(GetMetrics { metrics });
            Answer { get_metrics, ..of_type(response::Type::GetMetrics) }
        }
        Type::GetMaster => {
            let get_master = GetMaster {
                master_info: leader::info(master),
                start_time: Some(seconds(master.started)),
                elected_time: Some(seconds(state.cluster.elected_at)),
            };
            Answer { get_master: Some(get_master), ..of_type(response::Type::GetMaster) }
        }
        _ => return cluster_view(state, rights, r#type),
    })
}

/// The answers that the state alone gives.
fn cluster_view(state: &State, rights: &Rights, r#type: Type) -> Option<Answer> {
    Some(match r#type {
        Type::GetState => {
            let get_state = Some(views::response::state(state));
            Answer { get_state, ..of_type(response::Type::GetState) }
        }
        Type::GetTasks => {
            let get_tasks = Some(views::response::tasks(state));
            Answer { get_tasks, ..of_type(response::Type::GetTasks) }
        }
        Type::GetAgents => {
            let get_agents = Some(views::response::agents(state));
            Answer { get_agents, ..of_type(response::Type::GetAgents) }
        }
        Type::GetFrameworks => {
            let get_frameworks = Some(views::response::frameworks(state));
            Answer { get_frameworks, ..of_type(response::Type::GetFrameworks) }
        }
        Type::GetExecutors => {
            let get_executors = Some(views::response::executors(state));
            Answer { get_executors, ..of_type(response::Type::GetExecutors) }
        }
        Type::GetMaintenanceSchedule => {
            let schedule = maintenance::schedule(state, rights);
            let get_maintenance_schedule = Some(GetMaintenanceSchedule { schedule });
            let of_type = of_type(response::Type::GetMaintenanceSchedule);
            Answer { get_maintenance_schedule, ..of_type }
        }
        Type::GetMaintenanceStatus => {
            let status = maintenance::machines_status(state, rights);
            let get_maintenance_status = Some(GetMaintenanceStatus { status });
            let of_type = of_type(response::Type::GetMaintenanceStatus);
            Answer { get_maintenance_status, ..of_type }
        }
        Type::GetWeights => {
            let get_weights = Some(GetWeights { weight_infos: weights::list(state, rights) });
            Answer { get_weights, ..of_type(response::Type::GetWeights) }
        }
        Type::GetQuota => {
            let get_quota = Some(GetQuota { status: quota::status_of(state, rights) });
            Answer { get_quota, ..of_type(response::Type::GetQuota) }
        }
        Type::GetOperations => {
            let get_operations = Some(views::response::operations(state));
            Answer { get_operations, ..of_type(response::Type::GetOperations) }
        }
        Type::GetRoles => {
            Answer { get_roles: Some(roles(state, rights)), ..of_type(response::Type::GetRoles) }
        }
        _ => return None,
    })
}

fn flags(master: &Master) -> GetFlags {
    let flag = |(name, value): (&str, String)| Flag { name: name.to_owned(), value: Some(value) };
    GetFlags { flags: master.config.flags().into_iter().map(flag).collect() }
}

/// Of what is held in roles only the four usual resources are told, as numbers (surface 8).
fn roles(state: &State, rights: &Rights) -> GetRoles {
    let usual = [Name::Cpus, Name::Mem, Name::Disk, Name::Gpus];
    let scalar =
        |(name, amount): (Name, Scalar)| Resource::scalar(&name.to_string(), amount.to_f64());
    let write = |(name, view): (statemachine::Role, views::roles::RoleView)| {
        let mut held = view.allocated;
        held.add_all(&view.offered);
        let held = held.amounts().filter(|(name, _)| usual.contains(name));
        let wire_id = |id| state.frameworks.get(id).map(|it| (*it.wire_id).into());
        Role {
            name: name.to_string(),
            weight: view.weight,
            frameworks: view.frameworks.iter().filter_map(wire_id).collect(),
            resources: held.map(scalar).collect(),
        }
    };
    GetRoles { roles: views::roles::roles(state, rights).into_iter().map(write).collect() }
}

fn of_type(r#type: response::Type) -> Answer {
    Answer { r#type: Some(r#type as i32), ..Answer::default() }
}

/// Opens a stream of events, which begins with the state that they go on from. The leader says
/// which state that is, in the order of its decisions, so that no event is missed or told twice.
async fn subscribe(
    master: &Arc<Master>,
    term: u64,
    content_type: ContentType,
    rights: Rights,
) -> Result<Response<Body>, ApiError> {
    let max = master.config.max_operator_event_stream_subscribers as usize;
    let opened = master.streams.open_operator(term, content_type, rights.clone(), max);
    let (sender, receiver) = oneshot::channel();
    let ticket = ReplyTo::Operator(opened.session, sender);
    let submitted = master.inbox.submit(term, (Tick.into(), 0), Caller::default(), ticket).await;
    submitted.map_err(|_| leader::lost())?;
    let state = receiver.await.map_err(|_| leader::lost())?;
    let heartbeat = record(content_type, &operator::of_type(event::Type::Heartbeat));
    // those who come at the same moment begin with the same
    let (number, name) = (state.cluster.events.0, content_type.as_str());
    let subject = format!("SUBSCRIBE at {number} as {name}{}", rights.whose());
    let begin = move || begin(&rights.redacted(&state), content_type);
    let first = read::text(master, subject, begin).await?;
    let first = [first, heartbeat.clone()];
    Ok(stream::response(master, opened, content_type, (first, heartbeat)))
}

fn begin(state: &State, content_type: ContentType) -> Bytes {
    let subscribed = event::Subscribed {
        get_state: Some(views::response::state(state)),
        heartbeat_interval_seconds: Some(HEARTBEAT_SECONDS),
    };
    let of_type = operator::of_type(event::Type::Subscribed);
    record(content_type, &Event { subscribed: Some(subscribed), ..of_type })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// semantics 308
    #[test]
    fn a_call_needs_the_part_that_its_type_names() {
        let bare = |r#type: Type| Call { r#type: Some(r#type as i32), ..Call::default() };
        let reads = [
            Type::Unknown,
            Type::GetHealth,
            Type::GetFlags,
            Type::GetVersion,
            Type::GetLoggingLevel,
            Type::GetState,
            Type::GetAgents,
            Type::GetFrameworks,
            Type::GetExecutors,
            Type::GetOperations,
            Type::GetTasks,
            Type::GetRoles,
            Type::GetWeights,
            Type::GetMaster,
            Type::GetQuota,
            Type::GetMaintenanceStatus,
            Type::GetMaintenanceSchedule,
            Type::Subscribe,
        ];
        let numbers = (0..64).filter_map(|number| Type::try_from(number).ok());
        for r#type in numbers {
            let name = r#type.as_str_name();
            let fault = check(&bare(r#type)).err();
            let part = format!("Expecting '{}' to be present", name.to_lowercase());
            let expected = (!reads.contains(&r#type)).then_some(part);
            assert_eq!(fault, expected, "{name}");
        }
        assert_eq!(check(&Call::default()), Err("Expecting 'type' to be present".to_owned()));
    }
}
