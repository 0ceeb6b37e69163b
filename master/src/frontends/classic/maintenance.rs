//! `/maintenance/*` and `/machine/*`.

use bytes::Bytes;
use http::request::Parts;
use http::{Method, Response, StatusCode};
use protocol::json::{self, JsonError};
use protocol::v1::MachineId;
use protocol::v1::maintenance::Schedule;
use statemachine::maintenance::{StartMaintenance, StopMaintenance, UpdateSchedule};

use crate::frontends::http::body::{ApiError, Body, json, status};
use crate::frontends::http::change::{self, tagged};
use crate::frontends::http::route::Endpoint;
use crate::frontends::http::{caller, misspelled, read};
use crate::service::master::Master;
use crate::service::operator::maintenance::{execute, machines_status, schedule};
use crate::views::json::to_vec;
use crate::wire::convert::maintenance as convert;

/// Handles a request to a maintenance endpoint.
pub(crate) async fn handle(
    master: &Master,
    endpoint: Endpoint,
    parts: &Parts,
    body: &Bytes,
) -> Result<Response<Body>, ApiError> {
    let reads = parts.method == Method::GET;
    let allowed = match endpoint {
        Endpoint::MaintenanceSchedule if reads => {
            let snapshot = read::snapshot(master, parts).await?;
            let response =
                json(to_vec(&schedule(snapshot.state(), &caller::permissions(master, parts))));
            return Ok(tagged(snapshot.mark(response), &snapshot.state().schedule_tag()));
        }
        Endpoint::MaintenanceStatus if reads => {
            let snapshot = read::snapshot(master, parts).await?;
            return Ok(snapshot.mark(json(to_vec(&machines_status(
                snapshot.state(),
                &caller::permissions(master, parts),
            )))));
        }
        Endpoint::MaintenanceStatus => "GET",
        _ => "POST",
    };
    if parts.method.as_str() != allowed {
        return Err(ApiError::MethodNotAllowed(allowed, parts.method.to_string()));
    }
    let change = change::read(master, parts, body)?;
    let command = match endpoint {
        Endpoint::MaintenanceSchedule => {
            misspelled::reject::<Schedule>(body)?;
            let schedule: Schedule = json::from_slice(body)
                .map_err(|error: JsonError| ApiError::BadRequest(error.to_string()))?;
            UpdateSchedule { windows: convert::read_schedule(&schedule) }.into()
        }
        Endpoint::MachineDown => StartMaintenance { machines: machines(body)? }.into(),
        _ => StopMaintenance { machines: machines(body)? }.into(),
    };
    execute(master, &change, command).await?;
    Ok(status(StatusCode::OK))
}

/// Parses a JSON array of machine ids.
fn machines(body: &[u8]) -> Result<Vec<statemachine::maintenance::Machine>, ApiError> {
    let ids: Vec<MachineId> = json::list_from_slice(body)
        .map_err(|error: JsonError| ApiError::BadRequest(error.to_string()))?;
    Ok(convert::read_machines(&ids))
}
