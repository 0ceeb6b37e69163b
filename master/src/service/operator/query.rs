//! The read-only operator calls.

use std::sync::Arc;

use bytes::Bytes;
use protocol::access::Action;
use protocol::build_info::version;
use protocol::media::ContentType;
use protocol::v1::master::Response;
use protocol::v1::master::call::Type;
use protocol::v1::master::response::{
    self, GetFlags, GetHealth, GetLoggingLevel, GetMaintenanceSchedule, GetMaintenanceStatus,
    GetMaster, GetMetrics, GetQuota, GetRoles, GetVersion, GetWeights,
};
use protocol::v1::{Flag, Metric, Resource, Role};
use statemachine::State;
use statemachine::resources::{Name, Scalar};

use super::{OperatorError, maintenance, quota, weights};
use crate::auth::Permissions;
use crate::service::master::Master;
use crate::service::render::{self, StateSnapshot};
use crate::service::{leader_info, metrics};
use crate::views;
use crate::wire::convert::seconds;

/// Authorizes a read-only call, and returns its encoded response with the state that it shows.
pub(crate) async fn query(
    master: &Arc<Master>,
    permissions: Permissions,
    r#type: Type,
    encoding: ContentType,
) -> Result<(StateSnapshot, Bytes), OperatorError> {
    if r#type == Type::GetFlags {
        permissions.check(Action::ViewFlags, None).map_err(OperatorError::Forbidden)?;
    }
    let name = r#type.as_str_name();
    let subject = format!("{name} as {}", encoding.as_str());
    let encode = move |master: &Master, state: &State, permissions: &Permissions| {
        respond(master, state, permissions, r#type)
            .map(|response| encoding.encode(&response).into())
    };
    let (snapshot, body) = render::view(master, permissions, &subject, encode).await?;
    let unsupported =
        || OperatorError::Unsupported(format!("{name} is not supported by this version"));
    Ok((snapshot, body.ok_or_else(unsupported)?))
}

/// Builds the response, or returns `None` for an unsupported call.
fn respond(
    master: &Master,
    state: &State,
    permissions: &Permissions,
    r#type: Type,
) -> Option<Response> {
    Some(match r#type {
        Type::GetHealth => Response {
            get_health: Some(GetHealth { healthy: true }),
            ..of_type(response::Type::GetHealth)
        },
        Type::GetVersion => Response {
            get_version: Some(GetVersion { version_info: version() }),
            ..of_type(response::Type::GetVersion)
        },
        Type::GetFlags => {
            Response { get_flags: Some(flags(master)), ..of_type(response::Type::GetFlags) }
        }
        Type::GetLoggingLevel => Response {
            get_logging_level: Some(GetLoggingLevel { level: protocol_server::logging::level() }),
            ..of_type(response::Type::GetLoggingLevel)
        },
        Type::GetMetrics => {
            let metric =
                |(name, value): (&str, f64)| Metric { name: name.to_owned(), value: Some(value) };
            let metrics = metrics::snapshot(master, permissions).values().map(metric).collect();
            let get_metrics = Some(GetMetrics { metrics });
            Response { get_metrics, ..of_type(response::Type::GetMetrics) }
        }
        Type::GetMaster => {
            let get_master = GetMaster {
                master_info: leader_info::info(master),
                start_time: Some(seconds(master.started)),
                elected_time: Some(seconds(state.cluster.elected_at)),
            };
            Response { get_master: Some(get_master), ..of_type(response::Type::GetMaster) }
        }
        _ => return cluster_view(state, permissions, r#type),
    })
}

/// Builds the responses that depend only on the replicated state.
fn cluster_view(state: &State, permissions: &Permissions, r#type: Type) -> Option<Response> {
    Some(match r#type {
        Type::GetMaintenanceSchedule => {
            let schedule = maintenance::schedule(state, permissions);
            let get_maintenance_schedule = Some(GetMaintenanceSchedule { schedule });
            let of_type = of_type(response::Type::GetMaintenanceSchedule);
            Response { get_maintenance_schedule, ..of_type }
        }
        Type::GetMaintenanceStatus => {
            let status = maintenance::machines_status(state, permissions);
            let get_maintenance_status = Some(GetMaintenanceStatus { status });
            let of_type = of_type(response::Type::GetMaintenanceStatus);
            Response { get_maintenance_status, ..of_type }
        }
        Type::GetWeights => {
            let get_weights = Some(GetWeights { weight_infos: weights::list(state, permissions) });
            Response { get_weights, ..of_type(response::Type::GetWeights) }
        }
        Type::GetQuota => {
            let get_quota = Some(GetQuota { status: quota::status_of(state, permissions) });
            Response { get_quota, ..of_type(response::Type::GetQuota) }
        }
        Type::GetOperations => {
            let get_operations = Some(views::response::operations(state));
            Response { get_operations, ..of_type(response::Type::GetOperations) }
        }
        Type::GetRoles => Response {
            get_roles: Some(roles(state, permissions)),
            ..of_type(response::Type::GetRoles)
        },
        _ => return None,
    })
}

fn flags(master: &Master) -> GetFlags {
    let flag = |(name, value)| Flag { name, value: Some(value) };
    GetFlags { flags: master.flags().into_iter().map(flag).collect() }
}

/// Lists roles with their four standard scalar resources, as Mesos does. Revocable amounts are separate entries.
fn roles(state: &State, permissions: &Permissions) -> GetRoles {
    let usual = [Name::Cpus, Name::Mem, Name::Disk, Name::Gpus];
    let scalar =
        |(name, amount): (Name, Scalar)| Resource::scalar(&name.to_string(), amount.to_f64());
    let write = |(name, view): (statemachine::Role, views::roles::RoleView)| {
        let mut held = view.allocated;
        held.add_all(&view.offered);
        held.remove_all(&view.revocable);
        let revocable = view.revocable.amounts().filter(|(name, _)| usual.contains(name));
        let revocable = revocable.map(|amount| Resource {
            revocable: Some(protocol::v1::resource::RevocableInfo {}),
            ..scalar(amount)
        });
        let held = held.amounts().filter(|(name, _)| usual.contains(name));
        let wire_id = |id| state.frameworks.get(id).map(|it| (*it.wire_id).into());
        Role {
            name: name.to_string(),
            weight: view.weight,
            frameworks: view.frameworks.iter().filter_map(wire_id).collect(),
            resources: held.map(scalar).chain(revocable).collect(),
        }
    };
    GetRoles { roles: views::roles::roles(state, permissions).into_iter().map(write).collect() }
}

fn of_type(r#type: response::Type) -> Response {
    Response { r#type: Some(r#type as i32), ..Response::default() }
}
