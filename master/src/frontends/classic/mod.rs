//! The endpoints that predate the v1 API. As in Mesos, read-only endpoints accept any method.

pub(crate) mod files;
mod maintenance;
mod resources;
mod roles;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{Method, Response, StatusCode};
use protocol::access::Action;
use protocol::media::ContentType;
use protocol::v1::VersionInfo;
use protocol::{build_info, duration_text, jsonp};
use statemachine::State;

use super::http::body::{ApiError, Body, buffered, json, redirect, status};
use super::http::change;
use super::http::read;
use super::http::route::{Endpoint, parameter};
use super::http::{caller, document, leader, outcome};
use crate::auth::Permissions;
use crate::service::documents::Source;
use crate::service::master::Master;
use crate::service::metrics;
use crate::service::{leader_info, operator};
use crate::views::classic::{self, Host, Page};
use crate::views::document::Document;
use crate::views::json::to_vec;
use crate::wire::convert::seconds;

/// The default `limit` of `/tasks`.
const DEFAULT_TASK_LIMIT: usize = 100;

/// Validates `timeout`, as Mesos does. The value is unused, because collecting metrics does not block.
fn check_timeout(query: &str) -> Result<(), ApiError> {
    let Some(text) = parameter(query, "timeout") else { return Ok(()) };
    duration_text::parse(&text)
        .map(drop)
        .map_err(|error| ApiError::BadRequest(format!("invalid timeout '{text}': {error}")))
}

/// Handles a request to a classic endpoint.
pub(crate) async fn handle(
    master: &Arc<Master>,
    endpoint: Endpoint,
    parts: &Parts,
    body: &Bytes,
) -> Result<Response<Body>, ApiError> {
    match endpoint {
        // Every master serves these itself.
        Endpoint::Health => return Ok(status(StatusCode::OK)),
        Endpoint::Redirect => {
            return Ok(redirect(&format!("//{}", leader::leader(master)?)));
        }
        Endpoint::LoggingToggle => return toggle_logging(master, parts),
        Endpoint::Version | Endpoint::Flags | Endpoint::SystemStats => {}
        Endpoint::MetricsSnapshot => check_timeout(parts.uri.query().unwrap_or_default())?,
        Endpoint::MaintenanceSchedule
        | Endpoint::MaintenanceStatus
        | Endpoint::MachineDown
        | Endpoint::MachineUp => {
            return maintenance::handle(master, endpoint, parts, body).await;
        }
        Endpoint::Teardown => {
            let change = change::read(master, parts, body)?;
            if parts.method != Method::POST {
                return Err(ApiError::MethodNotAllowed("POST", parts.method.to_string()));
            }
            let form = std::str::from_utf8(body).unwrap_or_default();
            let Some(wire_id) = parameter(form, "frameworkId") else {
                let text = "Missing 'frameworkId' query parameter in the request body";
                return Err(ApiError::BadRequest(text.to_owned()));
            };
            operator::teardown(master, &change, &wire_id).await?;
            return Ok(status(StatusCode::OK));
        }
        Endpoint::Quota => return roles::handle_quota(master, parts, body).await,
        Endpoint::Weights => return roles::handle_weights(master, parts, body).await,
        Endpoint::Reserve
        | Endpoint::Unreserve
        | Endpoint::CreateVolumes
        | Endpoint::DestroyVolumes => {
            return resources::handle(master, endpoint, parts, body).await;
        }
        Endpoint::Outcome => {
            leader::readable(master, &parts.uri).await?;
            return outcome::handle(master, parts.uri.query().unwrap_or_default()).await;
        }
        Endpoint::State
        | Endpoint::StateSummary
        | Endpoint::Slaves
        | Endpoint::Frameworks
        | Endpoint::Tasks => return cluster_view(master, endpoint, parts).await,
        Endpoint::Roles => drop(read::snapshot(master, parts).await?),
    }
    let query = parts.uri.query().unwrap_or_default();
    let permissions = caller::permissions(master, parts);
    match endpoint {
        Endpoint::Flags => permissions.check(Action::ViewFlags, None),
        // A member receives the cluster's totals, which `mesolith status` shows.
        Endpoint::MetricsSnapshot if permissions.namespaces().next().is_none() => {
            permissions.check(Action::GetEndpoints, Some("/metrics/snapshot"))
        }
        _ => Ok(()),
    }
    .map_err(ApiError::Forbidden)?;
    let subject = format!("{endpoint:?} with '{query}'");
    let write = move |master: &Master, state: &State, permissions: &Permissions| {
        Some(write((master, state, permissions), endpoint).into())
    };
    let (snapshot, rendered) = read::view(master, permissions, &subject, write).await?;
    Ok(snapshot.mark(json_or_jsonp(query, rendered.unwrap_or_default())?))
}

/// Serves the endpoints whose responses grow with the cluster.
async fn cluster_view(
    master: &Arc<Master>,
    endpoint: Endpoint,
    parts: &Parts,
) -> Result<Response<Body>, ApiError> {
    read::snapshot(master, parts).await?;
    let query = parts.uri.query().unwrap_or_default().to_owned();
    let callback = parameter(&query, jsonp::PARAMETER);
    let content_type = match &callback {
        Some(name) => jsonp::wrap(name, b"")
            .map(|_| jsonp::MEDIA_TYPE)
            .map_err(|error| ApiError::BadRequest(error.to_string()))?,
        None => ContentType::Json.as_str(),
    };
    let view = document::View {
        subject: format!("{endpoint:?} with '{query}'"),
        content_type,
        has_opening: matches!(endpoint, Endpoint::State) && callback.is_none(),
    };
    // Without the agents and the frameworks, the summary has only the names of the master and the cluster.
    let is_brief = matches!(endpoint, Endpoint::StateSummary)
        && parameter(&query, "brief").is_some_and(|it| it == "true");
    document::respond(
        master,
        parts,
        view,
        move |state| if is_brief { State::default() } else { state.clone() },
        move |Source { master, state, permissions, renderer, send_opening }| {
            let json = match endpoint {
                Endpoint::StateSummary => {
                    let hostname = master.config.public_hostname();
                    classic::summary(state, &hostname, master.config.cluster.as_deref()).into()
                }
                Endpoint::Slaves => {
                    classic::slaves(state, renderer, parameter(&query, "slave_id").as_deref())
                }
                Endpoint::Frameworks => classic::frameworks(
                    state,
                    renderer,
                    parameter(&query, "framework_id").as_deref(),
                ),
                Endpoint::Tasks => Document::json(&classic::tasks(state, &page(&query))),
                _ => classic::state(state, renderer, &host(master, permissions), send_opening),
            };
            match callback {
                Some(name) => json.enclose(format!("{name}(").as_bytes(), b")"),
                None => json,
            }
        },
    )
    .await
}

/// Returns JSON, wrapped in a function call if the query has a `jsonp` parameter.
pub(crate) fn json_or_jsonp(query: &str, body: Bytes) -> Result<Response<Body>, ApiError> {
    let Some(function) = parameter(query, jsonp::PARAMETER) else { return Ok(json(body)) };
    let wrapped = jsonp::wrap(&function, &body);
    let wrapped = wrapped.map_err(|error| ApiError::BadRequest(error.to_string()))?;
    Ok(buffered(jsonp::MEDIA_TYPE, wrapped))
}

fn write(
    (master, state, permissions): (&Master, &State, &Permissions),
    endpoint: Endpoint,
) -> Vec<u8> {
    match endpoint {
        Endpoint::Version => to_vec(&Version {
            mesos: build_info::version(),
            mesolith_version: env!("CARGO_PKG_VERSION"),
        }),
        Endpoint::Flags => to_vec(&serde_json::json!({ "flags": master.flags() })),
        Endpoint::MetricsSnapshot => {
            let metrics = metrics::snapshot(master, permissions);
            to_vec(&metrics.values().collect::<BTreeMap<_, _>>())
        }
        Endpoint::SystemStats => to_vec(&protocol_server::metrics::host::statistics()),
        Endpoint::Roles => to_vec(&classic::roles(state, permissions)),
        Endpoint::Health
        | Endpoint::Redirect
        | Endpoint::LoggingToggle
        | Endpoint::Teardown
        | Endpoint::MaintenanceSchedule
        | Endpoint::MaintenanceStatus
        | Endpoint::MachineDown
        | Endpoint::MachineUp
        | Endpoint::Quota
        | Endpoint::Weights
        | Endpoint::Reserve
        | Endpoint::Unreserve
        | Endpoint::CreateVolumes
        | Endpoint::DestroyVolumes
        | Endpoint::State
        | Endpoint::StateSummary
        | Endpoint::Slaves
        | Endpoint::Frameworks
        | Endpoint::Tasks
        | Endpoint::Outcome => Vec::new(),
    }
}

/// The body of `/version`: the Mesos API version and the Mesolith version.
#[derive(serde::Serialize)]
struct Version {
    #[serde(flatten)]
    mesos: VersionInfo,
    mesolith_version: &'static str,
}

fn toggle_logging(master: &Master, parts: &Parts) -> Result<Response<Body>, ApiError> {
    let permissions = caller::permissions(master, parts);
    permissions
        .check(Action::GetEndpoints, Some("/logging/toggle"))
        .map_err(ApiError::Forbidden)?;
    permissions.check(Action::SetLogLevel, None).map_err(ApiError::Forbidden)?;
    let text = protocol_server::logging::toggle(parts.uri.query().unwrap_or_default());
    Ok(buffered("text/plain; charset=utf-8", text.map_err(ApiError::BadRequest)?))
}

fn page(query: &str) -> Page {
    // A negative limit means no limit; the Mesos CLI sends -1.
    let limit = parameter(query, "limit").and_then(|text| text.parse::<i128>().ok());
    let number = |name: &str| parameter(query, name).and_then(|text| text.parse().ok());
    Page {
        limit: limit.map_or(DEFAULT_TASK_LIMIT, |limit| limit.try_into().unwrap_or(usize::MAX)),
        offset: number("offset").unwrap_or(0),
        ascending: parameter(query, "order").as_deref() == Some("asc"),
        framework_id: parameter(query, "framework_id"),
        task_id: parameter(query, "task_id"),
    }
}

fn host(master: &Master, permissions: &Permissions) -> Host {
    let flags =
        if permissions.may(Action::ViewFlags, None) { master.flags() } else { BTreeMap::new() };
    Host {
        version: protocol::API_VERSION,
        started: seconds(master.started),
        id: master.journal.identity().cluster_id,
        pid: master.pid(),
        hostname: master.config.public_hostname(),
        leader: leader_info::info(master),
        cluster: master.config.cluster.clone(),
        domain: master.config.allocation.domain.clone(),
        flags,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(query: &str, expected: (usize, usize, bool)) {
        let Page { limit, offset, ascending, .. } = page(query);
        assert_eq!((limit, offset, ascending), expected, "{query}");
    }

    /// Any order but `asc` is descending.
    #[test]
    fn pages_have_a_hundred_tasks_newest_first() {
        check("", (100, 0, false));
        check("limit=5&offset=7&order=asc", (5, 7, true));
        check("order=asc&limit=-1", (usize::MAX, 0, true));
        check("order=des", (100, 0, false));
        check("order=ASC&limit=x", (100, 0, false));
    }
}
