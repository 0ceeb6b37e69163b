//! Describes requests for the audit log: their reasons, their access to data, and their refusals.

use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{Response, StatusCode};
use http_body_util::{BodyExt, Collected, Full};
use hyper::body::Body as _;
use identity::token::TokenError;
use platform_state::audit::{Access, EXEC, REASON_HEADER, TEXT_CHARS_MAX};
use routes::types::Problem;
use scheduler_core::model::Path;
use serde::Deserialize;
use statemachine::Principal;
use task_usage::names::workload_of;

use super::body::{ApiError, Body, boxed};
use super::caller;
use super::route::{self, Route};
use crate::auth::tokens;
use crate::leader::Caller;
use crate::service::master::Master;
use crate::service::{audit, secrets};

/// A larger body of a refused request is not searched for the name of its workload.
const PARSED_BYTES_MAX: usize = 256 << 10;

/// The workload that a request's body names, in the extensions of its refusal.
#[derive(Clone)]
struct Defined(String);

/// Returns the reason that an admitted request gives.
pub(super) fn reason(master: &Master, parts: &Parts) -> Result<Option<String>, ApiError> {
    let Some(header) = parts.headers.get(REASON_HEADER).filter(|it| !it.is_empty()) else {
        return Ok(None);
    };
    let reason = percent_encoding::percent_decode(header.as_bytes()).decode_utf8().ok();
    let reason = reason.filter(|it| it.chars().count() <= TEXT_CHARS_MAX).ok_or_else(|| {
        ApiError::BadRequest(format!(
            "invalid reason: expected at most {TEXT_CHARS_MAX} characters of UTF-8"
        ))
    })?;
    let permissions = master.access.permissions(proven(master, parts).as_ref());
    Ok(Some(secrets::masked(master, &permissions, &reason)))
}

/// Returns the authenticated principal, also on the routes that authenticate by rules of their own.
fn proven(master: &Master, parts: &Parts) -> Option<Principal> {
    caller::authenticated(parts).cloned().or_else(|| master.access.principal_of(&parts.headers))
}

/// Records an authorized access, which must not begin if that fails. The workload defaults to that of the task.
pub(crate) async fn granted(
    master: &Master,
    parts: &Parts,
    mut access: Access,
) -> Result<(), ApiError> {
    let (client, principal) = (caller::operator(parts), proven(master, parts));
    if access.workload.is_empty() {
        access.workload = workload_of(&access.task).unwrap_or_default();
    }
    if access.action == EXEC {
        access.detail =
            secrets::masked(master, &master.access.permissions(principal.as_ref()), &access.detail);
    }
    let caller = Caller { principal: principal.or(client.principal), ..client };
    audit::granted(master, caller, access).await.map_err(|audit::CommitFailure| {
        ApiError::Unavailable("Cannot record the access in the journal; retry later".into())
    })
}

/// Notes the first workload that the body of a forbidden request defines.
pub(super) fn name_definition(mut response: Response<Body>, body: &[u8]) -> Response<Body> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Document {
        id: Option<String>,
        name: Option<String>,
        #[serde(alias = "jobs")]
        services: Vec<Document>,
    }
    if response.status() == StatusCode::FORBIDDEN && body.len() <= PARSED_BYTES_MAX {
        let document: Document = serde_json::from_slice(body).unwrap_or_default();
        let first = document.services.first().unwrap_or(&document);
        if let Some(name) = first.id.as_deref().and_then(service).or_else(|| first.name.clone()) {
            response.extensions_mut().insert(Defined(name));
        }
    }
    response
}

/// Records a response that rejects credentials, or that refuses a change or access to data.
pub(super) async fn note_refusal(
    master: &Master,
    parts: &Parts,
    response: Response<Body>,
) -> Response<Body> {
    let is_forbidden = response.status() != StatusCode::UNAUTHORIZED;
    let path = without_tokens(&route::decode(parts.uri.path()));
    let volume = || workload_of(&route::parameter(parts.uri.query()?, "id")?);
    let defined = response.extensions().get::<Defined>().map(|it| it.0.clone());
    let workload = workload(parts.method.as_str(), &path).or(defined).or_else(volume);
    if response.status() == StatusCode::NOT_FOUND
        && !workload.as_ref().is_some_and(|it| is_hidden(master, parts, it))
    {
        return response;
    }
    let is_audited = match Route::find(parts.uri.path()) {
        // Many clients send credentials only after a challenge.
        _ if !is_forbidden => parts.headers.contains_key(AUTHORIZATION),
        // That API returns 403 to every framework that is not subscribed.
        None | Some(Route::Scheduler) => false,
        Some(Route::Tasks | Route::Volumes | Route::Backup) => true,
        Some(_) => !parts.method.is_safe(),
    };
    // A streamed refusal is relayed from the leader, which has recorded it.
    if !is_audited || response.body().size_hint().exact().is_none() {
        return response;
    }
    let (head, body) = response.into_parts();
    let text = body.collect().await.map_or_default(Collected::to_bytes);
    let (principal, detail) = match (is_forbidden, &workload) {
        (false, _) => rejected_credentials(master, parts),
        // The workload's namespace reads this, and the message lists the client's own namespaces.
        (true, Some(_)) => (proven(master, parts), "not authorized".to_owned()),
        (true, None) => (proven(master, parts), Problem::read(403, &text).message),
    };
    let (action, workload) = (format!("{} {path}", parts.method), workload.unwrap_or_default());
    let access = Access { action, workload, detail, ..Access::default() };
    audit::refused(master, Caller { principal, ..caller::operator(parts) }, access);
    Response::from_parts(head, boxed(Full::new(text)))
}

/// Returns whether a workload is in another team's namespace, for which a refusal has the status 404.
fn is_hidden(master: &Master, parts: &Parts, workload: &str) -> bool {
    let (permissions, path) =
        (caller::permissions(master, parts), history::topics::path_of(workload));
    let (machines, namespace) =
        (master.committed.machines(), platform_state::namespaces::prefix_of(&path));
    !permissions.can_view_all()
        && !permissions.is_member_of(namespace)
        && machines.scheduler.platform.namespaces.created_at(namespace).is_some()
}

/// Returns the owner of a token that has ended, and why the credentials are invalid.
fn rejected_credentials(master: &Master, parts: &Parts) -> (Option<Principal>, String) {
    let Some(bearer) = tokens::presented(&parts.headers) else {
        // An unknown name may be a password in the wrong field.
        let name = caller::operator(parts)
            .principal
            .filter(|it| master.access.credentials().secret(it).is_some());
        return (
            None,
            name.map_or_else(
                || "invalid credentials".into(),
                |it| format!("wrong password for {it}"),
            ),
        );
    };
    if let Ok(bearer) = bearer
        && let Err(TokenError::Ended(text)) = master.access.verify(&bearer)
    {
        let machines = master.committed.machines();
        let owner =
            machines.scheduler.platform.people.token(bearer.id()).map(|it| it.principal.clone());
        return (owner, text.split("; ").next().unwrap_or_default().to_owned());
    }
    (None, "unknown token".into())
}

/// Masks a complete token that a client has put in place of its id.
fn without_tokens(path: &str) -> String {
    let segments = path
        .split('/')
        .map(|it| if it.parse::<identity::token::Bearer>().is_ok() { "***" } else { it });
    segments.collect::<Vec<_>>().join("/")
}

fn service(id: &str) -> Option<String> {
    Path::root().join(id).ok().filter(|it| !it.is_root()).map(|it| it.to_string())
}

/// Returns the service, group or job that a path names.
fn workload(method: &str, path: &str) -> Option<String> {
    if let Some(id) =
        ["/v2/apps/", "/v2/pods/", "/v2/groups/"].iter().find_map(|it| path.strip_prefix(it))
    {
        return service(id.trim_end_matches("/restart").trim_end_matches("/tasks"));
    }
    let (route, parameter) = routes::find(method, path).ok()?;
    match route.path.split_once("/{")?.0.rsplit('/').next()? {
        "services" | "groups" | "apps" | "pods" | "namespaces" => service(parameter),
        "secrets" => service(parameter.split_once('/')?.0),
        "jobs" | "runs" => parameter.split('/').next().map(str::to_owned),
        "tasks" => workload_of(parameter.split_once('/')?.1),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_names_its_workload() {
        for (method, path, expected) in [
            ("POST", "/api/workloads/services/shop/web/scale", Some("/shop/web")),
            ("DELETE", "/api/workloads/jobs/shop.report", Some("shop.report")),
            ("PUT", "/api/workloads/secrets/shop/key", Some("/shop")),
            ("POST", "/v2/apps/shop/web/restart", Some("/shop/web")),
            ("DELETE", "/api/workloads/services/<b>", None),
            ("POST", "/api/v1", None),
        ] {
            assert_eq!(workload(method, path).as_deref(), expected, "{path}");
        }
    }

    #[test]
    fn a_token_in_a_path_is_masked() {
        let token = identity::token::Bearer::generate().expect("random numbers").expose();
        assert_eq!(without_tokens(&format!("/api/auth/tokens/{token}")), "/api/auth/tokens/***");
    }
}
