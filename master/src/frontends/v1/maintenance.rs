//! Maintenance schedules and machine state.

use bytes::Bytes;
use http::request::Parts;
use http::{Method, Response, StatusCode};
use protocol::access::Action;
use protocol::json::{self, JsonError};
use protocol::v1::MachineId;
use protocol::v1::maintenance::{ClusterStatus, Schedule};
use protocol::v1::master::Call;
use protocol::v1::master::call::Type;
use statemachine::maintenance::{StartMaintenance, StopMaintenance, UpdateSchedule};
use statemachine::{Command, State};

use crate::auth::Rights;
use crate::frontends::http::body::{self, ApiError, Body, status};
use crate::frontends::http::change::{Change, tagged};
use crate::frontends::http::route::Endpoint;
use crate::frontends::http::{caller, read};
use crate::service::master::Master;
use crate::views::json::to_vec;
use crate::wire::convert::maintenance as convert;

/// Carries out a v1 call that changes something.
pub(crate) async fn answer(
    master: &Master,
    change: &Change,
    call: Call,
) -> Result<Response<Body>, ApiError> {
    carry_out(master, change, command(call)).await
}

/// What a call of its type asks for.
pub(crate) fn command(call: Call) -> Command {
    match call.r#type() {
        Type::StartMaintenance => {
            let start = call.start_maintenance.unwrap_or_default();
            StartMaintenance { machines: convert::read_machines(&start.machines) }.into()
        }
        Type::StopMaintenance => {
            let stop = call.stop_maintenance.unwrap_or_default();
            StopMaintenance { machines: convert::read_machines(&stop.machines) }.into()
        }
        _ => {
            let update = call.update_maintenance_schedule.unwrap_or_default();
            UpdateSchedule { windows: convert::read_schedule(&update.schedule) }.into()
        }
    }
}

/// The schedule; an empty one for who may not see it.
pub(crate) fn schedule(state: &State, rights: &Rights) -> Schedule {
    let is_seen = rights.may(Action::GetMaintenanceSchedules, None);
    if is_seen { convert::schedule(state) } else { Schedule::default() }
}

/// Which machines drain or are down; none for who may not see it.
pub(crate) fn machines_status(state: &State, rights: &Rights) -> ClusterStatus {
    let is_seen = rights.may(Action::GetMaintenanceStatuses, None);
    if is_seen { convert::status(&rights.redacted(state)) } else { ClusterStatus::default() }
}

/// Answers one of the endpoints.
pub(crate) async fn classic(
    master: &Master,
    endpoint: Endpoint,
    parts: &Parts,
    body: &Bytes,
) -> Result<Response<Body>, ApiError> {
    let reads = parts.method == Method::GET;
    let allowed = match endpoint {
        Endpoint::MaintenanceSchedule if reads => {
            let seen = read::seen(master, parts).await?;
            let answer =
                body::json(to_vec(&schedule(seen.state(), &caller::rights(master, parts))));
            return Ok(tagged(seen.mark(answer), &seen.state().schedule_tag()));
        }
        Endpoint::MaintenanceStatus if reads => {
            let seen = read::seen(master, parts).await?;
            return Ok(seen.mark(body::json(to_vec(&machines_status(
                seen.state(),
                &caller::rights(master, parts),
            )))));
        }
        Endpoint::MaintenanceStatus => "GET",
        _ => "POST",
    };
    if parts.method.as_str() != allowed {
        return Err(ApiError::MethodNotAllowed(allowed, parts.method.to_string()));
    }
    let change = Change::read(master, parts, body)?;
    let command = match endpoint {
        Endpoint::MaintenanceSchedule => {
            let schedule: Schedule = json::from_slice(body)
                .map_err(|error: JsonError| ApiError::BadRequest(error.to_string()))?;
            UpdateSchedule { windows: convert::read_schedule(&schedule) }.into()
        }
        Endpoint::MachineDown => StartMaintenance { machines: machines(body)? }.into(),
        _ => StopMaintenance { machines: machines(body)? }.into(),
    };
    carry_out(master, &change, command).await
}

/// Machines as a JSON array (semantics 19).
fn machines(body: &[u8]) -> Result<Vec<statemachine::maintenance::Machine>, ApiError> {
    let ids: Vec<MachineId> = json::list_from_slice(body)
        .map_err(|error: JsonError| ApiError::BadRequest(error.to_string()))?;
    Ok(convert::read_machines(&ids))
}

async fn carry_out(
    master: &Master,
    change: &Change,
    command: Command,
) -> Result<Response<Body>, ApiError> {
    let action = match &command {
        Command::StartMaintenance(_) => Action::StartMaintenances,
        Command::StopMaintenance(_) => Action::StopMaintenances,
        _ => Action::UpdateMaintenanceSchedules,
    };
    change.check(action, None)?;
    change.ask(master, command).await??;
    Ok(status(StatusCode::OK))
}
