//! `POST /api/v1`: the HTTP front end of the operator service.

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{Response, StatusCode};
use protocol::media::ContentType;
use protocol::v1::master::Call;
use protocol::v1::master::call::Type;
use statemachine::State;

use super::scheduler::{accepted, read_call};
use super::{resume, stream};
use crate::auth::Permissions;
use crate::frontends::http::body::{ApiError, Body, buffered, status};
use crate::frontends::http::change::{self, tagged};
use crate::frontends::http::route::{parameter, parameters};
use crate::frontends::http::{caller, document, leader, misspelled, outcome, read};
use crate::service::master::Master;
use crate::service::operator::{
    self, Subscription, agents, log_file, maintenance, quota, resources, weights,
};
use crate::views::encoded::ResponseEncoder;
use crate::views::selection::{AgentFilter, TaskFilter};

/// Handles one call.
pub(crate) async fn handle(
    master: &Arc<Master>,
    parts: &Parts,
    body: Bytes,
) -> Result<Response<Body>, ApiError> {
    let after = resume::after(&parts.headers)?;
    if after.is_none() {
        read::snapshot(master, parts).await?;
    }
    let call: Call = read_call(parts, &body)?;
    let r#type = operator::check(&call).map_err(|error| {
        ApiError::BadRequest(format!("Failed to validate master::Call: {error}"))
    })?;
    let content_type = accepted(&parts.headers)?;
    let permissions = caller::permissions(master, parts);
    if let Some(after) = after {
        let options = (after, content_type, permissions);
        return match r#type {
            Type::Subscribe => resume::handle(master, &parts.headers, options).await,
            _ => Err(ApiError::BadRequest(
                "'Mesolith-After' is only valid with SUBSCRIBE".to_owned(),
            )),
        };
    }
    if matches!(r#type, Type::UpdateMaintenanceSchedule | Type::UpdateQuota | Type::SetQuota) {
        misspelled::reject::<Call>(&body)?;
    }
    let change = || change::read(master, parts, &body);
    let encode = |response| buffered(content_type.as_str(), content_type.encode(&response));
    match r#type {
        Type::Subscribe => return subscribe(master, parts, content_type, permissions).await,
        Type::Teardown => {
            let id = call.teardown.unwrap_or_default().framework_id.value;
            operator::teardown(master, &change()?, &id).await?;
        }
        Type::UpdateMaintenanceSchedule | Type::StartMaintenance | Type::StopMaintenance => {
            maintenance::execute(master, &change()?, maintenance::command(call)).await?;
        }
        Type::UpdateWeights => {
            let infos = call.update_weights.unwrap_or_default().weight_infos;
            weights::update(master, &change()?, &infos).await?;
        }
        Type::UpdateQuota | Type::SetQuota | Type::RemoveQuota => {
            quota::execute(master, &change()?, call).await?;
        }
        Type::ReserveResources
        | Type::UnreserveResources
        | Type::CreateVolumes
        | Type::DestroyVolumes
        | Type::GrowVolume
        | Type::ShrinkVolume => {
            let wait = outcome::wait_time(&parts.headers)?.unwrap_or_default();
            let operation = resources::execute(master, &change()?, &call).await?;
            return Ok(outcome::accepted(master, operation, wait).await);
        }
        Type::MarkAgentGone | Type::DrainAgent | Type::DeactivateAgent | Type::ReactivateAgent => {
            agents::execute(master, &change()?, call).await?;
        }
        Type::SetLoggingLevel => {
            operator::set_logging_level(&permissions, call.set_logging_level.unwrap_or_default())?;
        }
        Type::ListFiles => return Ok(encode(log_file::list(master, &permissions, call).await?)),
        Type::ReadFile => return Ok(encode(log_file::read(master, &permissions, call).await?)),
        Type::GetState
        | Type::GetTasks
        | Type::GetAgents
        | Type::GetFrameworks
        | Type::GetExecutors => return cluster_view(master, parts, r#type, content_type).await,
        _ => return query(master, permissions, r#type, content_type).await,
    }
    Ok(status(StatusCode::OK))
}

/// Serves the calls whose responses grow with the cluster.
async fn cluster_view(
    master: &Arc<Master>,
    parts: &Parts,
    r#type: Type,
    encoding: ContentType,
) -> Result<Response<Body>, ApiError> {
    let query = parts.uri.query().unwrap_or_default();
    let tasks = TaskFilter {
        id_prefix: parameter(query, "task_id_prefix").unwrap_or_default(),
        agent_id: parameter(query, "agent_id"),
        agent: parameter(query, "agent"),
        task: parameter(query, "task"),
        workload: parameter(query, "workload"),
    };
    let is = |name, value| parameter(query, name).is_some_and(|given| given == value);
    let (has_completed, is_brief) = (!is("completed", "false"), is("brief", "true"));
    // The agents that the response needs, or `None` for all.
    let agents = match r#type {
        Type::GetAgents => Some(AgentFilter {
            ids: parameters(query, "agent_id").collect(),
            name: tasks.agent.clone(),
        })
        .filter(|agents| *agents != AgentFilter::default()),
        Type::GetTasks if tasks.agent.is_none() => Some(AgentFilter::default()),
        Type::GetFrameworks if is_brief => Some(AgentFilter::default()),
        _ => None,
    };
    let is_narrowed = agents.is_some();
    let narrow =
        move |state: &State| agents.map_or_else(|| state.clone(), |agents| agents.narrow(state));
    let subject = format!("{} as {} with '{query}'", r#type.as_str_name(), encoding.as_str());
    let view = document::View { subject, content_type: encoding.as_str(), has_opening: false };
    document::respond(master, parts, view, narrow, move |source| {
        let encoder = ResponseEncoder { state: source.state, renderer: source.renderer, encoding };
        match r#type {
            Type::GetTasks => encoder.get_tasks(&tasks, has_completed),
            Type::GetAgents if is_narrowed => encoder.get_selected_agents(),
            Type::GetAgents => encoder.get_agents(),
            Type::GetFrameworks if is_brief => encoder.get_brief_frameworks(),
            Type::GetFrameworks => encoder.get_frameworks(),
            Type::GetExecutors => encoder.get_executors(),
            _ => encoder.get_state(),
        }
    })
    .await
}

async fn query(
    master: &Arc<Master>,
    permissions: Permissions,
    r#type: Type,
    content_type: ContentType,
) -> Result<Response<Body>, ApiError> {
    let (snapshot, body) = operator::query(master, permissions, r#type, content_type).await?;
    let response = snapshot.mark(buffered(content_type.as_str(), body));
    Ok(match r#type {
        Type::GetMaintenanceSchedule => tagged(response, &snapshot.state().schedule_tag()),
        Type::GetQuota => tagged(response, &snapshot.state().quotas_tag()),
        _ => response,
    })
}

async fn subscribe(
    master: &Arc<Master>,
    parts: &Parts,
    content_type: ContentType,
    permissions: Permissions,
) -> Result<Response<Body>, ApiError> {
    let term = leader::leading(master, &parts.uri)?;
    let Subscription { events, subscribed, heartbeat } =
        operator::subscribe(master, term, content_type, permissions).await?;
    let first = [subscribed, heartbeat.clone()];
    Ok(stream::response(master, events, content_type, (first, heartbeat)))
}
