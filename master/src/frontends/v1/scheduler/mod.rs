//! `POST /api/v1/scheduler`: what frameworks ask (semantics C to M).

mod command;

use std::sync::Arc;

use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE, HeaderName, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Method, Response, StatusCode};
use prost::Message;
use protocol::json::JsonMessage;
use protocol::media::{ContentType, DecodeError};
use protocol::pb::Checked;
use protocol::v1::FrameworkInfo;
use protocol::v1::scheduler::Call;
use protocol::v1::scheduler::call::{Subscribe, Type, UpdateFramework};
use statemachine::{FrameworkId, Principal, Rejection, Session, State, framework};

pub(crate) use command::command;

use super::{call_metrics, stream};
use crate::auth::Rights;
use crate::frontends::http::body::{ApiError, Body, status};
use crate::frontends::http::{caller, leader};
use crate::leader::{Caller, ReplyTo};
use crate::quorum::replica::CommittedState;
use crate::service::effects::{error, record, scheduler_heartbeat};
use crate::service::master::Master;
use crate::wire::convert;
use crate::wire::validate;

/// The header that ties calls to a stream.
const STREAM_ID: HeaderName = HeaderName::from_static("mesos-stream-id");

/// Answers one call, with the checks in the order of semantics 43.
pub(crate) async fn answer(
    master: &Arc<Master>,
    parts: &Parts,
    body: Bytes,
) -> Result<Response<Body>, ApiError> {
    let term = leader::leading(master, &parts.uri)?;
    let call: Call = read_call(parts, &body)?;
    let r#type = validate::scheduler_call(&call).map_err(|fault| {
        call_metrics::malformed(&master.counters, &call);
        ApiError::BadRequest(format!("Failed to validate scheduler::Call: {fault}"))
    })?;
    call_metrics::came(&master.counters, counted_as(r#type, &call), &call);
    let is_known = names_known_agent(master, &call);
    let done = carry_out(master, term, parts, (r#type, call, body.len())).await;
    if !matches!(done, Err(ApiError::TooMany(..))) {
        call_metrics::judged(&master.counters, r#type, done.is_ok() && is_known);
    }
    done
}

/// Whether an acknowledgement is of something at an agent that is there (semantics 194): any other is taken, and heeded
/// by nobody.
fn names_known_agent(master: &Master, call: &Call) -> bool {
    call.acknowledge.as_ref().is_none_or(|acknowledge| {
        let known = master.committed.load();
        let agent = known.state.parse_agent(&acknowledge.agent_id.value);
        agent.is_some_and(|agent| known.state.agents.contains_key(&agent))
    })
}

/// Does as a call says whose shape is right.
async fn carry_out(
    master: &Arc<Master>,
    term: u64,
    parts: &Parts,
    (r#type, mut call, bytes): (Type, Call, usize),
) -> Result<Response<Body>, ApiError> {
    if let (Type::Subscribe, Some(subscribe)) = (r#type, call.subscribe.take()) {
        // it is large, and seldom
        return Box::pin(self::subscribe(master, term, parts, (subscribe, bytes))).await;
    }
    let wire_id = call.framework_id.as_ref().map_or("", |id| id.value.as_str()).to_owned();
    let (mut known, mut framework) = calling(master, &wire_id, parts)?;
    if admit(master, &known.state, framework).await? {
        // it may be over, or subscribed anew, by now
        (known, framework) = calling(master, &wire_id, parts)?;
    }
    call_metrics::known(&master.counters, framework, r#type, &call);
    let known = &known.state;
    let principal =
        known.frameworks.get(&framework).and_then(|it| it.description.principal.as_ref());
    let (caller, rights) = (caller::scheduler(principal), master.access.rights(principal));
    if let (Type::UpdateFramework, Some(mut update)) = (r#type, call.update_framework.take()) {
        check_principal(&mut update.framework_info, caller::proven(parts))?;
        let caller = (framework, caller, rights);
        return update_framework(master, term, caller, (&update, bytes)).await;
    }
    let Some(command) = command(known, (framework, &rights), r#type, call)? else {
        return Ok(status(StatusCode::ACCEPTED));
    };
    if is_told_again(r#type) {
        let submitted = master.inbox.submit(term, (command, bytes), caller, ReplyTo::Nobody).await;
        submitted.map_err(|_| leader::lost())?;
    } else {
        leader::ask(master, term, (command, bytes), caller).await??;
    }
    Ok(status(StatusCode::ACCEPTED))
}

/// Whether the caller need not wait until a call of this type is durable: what is acknowledged is told again until the
/// acknowledgement is. Schedulers make these calls most often, and many make them one after another on one connection.
fn is_told_again(r#type: Type) -> bool {
    matches!(r#type, Type::Acknowledge | Type::AcknowledgeOperationStatus)
}

/// The framework that calls, and the state that it is known in.
fn calling(
    master: &Master,
    wire_id: &str,
    parts: &Parts,
) -> Result<(Arc<CommittedState>, FrameworkId), ApiError> {
    let known = master.committed.load();
    let checked = check_framework(master, &known.state, wire_id, parts)
        .inspect_err(|_| master.counters.count("dropped_messages"));
    checked.map(|framework| (known, framework))
}

/// Waits until the rate of the framework's principal has a turn for it; says whether that took time
/// (gaps 63).
async fn admit(master: &Master, state: &State, framework: FrameworkId) -> Result<bool, ApiError> {
    let framework = state.frameworks.get(&framework);
    let principal = framework.and_then(|it| it.description.principal.as_deref());
    master.admission.admit(principal).await.map_err(|again| {
        let whose = principal.map_or("without a principal".into(), |it| format!("of '{it}'"));
        let text = format!(
            "Calls of frameworks {whose} come faster than --rate-limits allows, and as many wait as \
             may: this one is not carried out, and may come again in {again:?}"
        );
        ApiError::TooMany(again, text)
    })
}

/// Reads a call of either API: method, content type, then the body (semantics 24 to 28).
pub(crate) fn read_call<M>(parts: &Parts, body: &[u8]) -> Result<M, ApiError>
where
    M: JsonMessage + Checked + Message + Default,
{
    if parts.method != Method::POST {
        return Err(ApiError::MethodNotAllowed("POST", parts.method.to_string()));
    }
    let Some(content_type) = parts.headers.get(CONTENT_TYPE) else {
        let text = "Expecting 'Content-Type' to be present".to_owned();
        return Err(ApiError::BadRequest(text));
    };
    let content_type = content_type.to_str().ok().and_then(ContentType::from_header);
    let content_type = content_type.ok_or(ApiError::UnsupportedMediaType)?;
    content_type.decode(body).map_err(|error| {
        ApiError::BadRequest(match error {
            DecodeError::Json(protocol::json::JsonError::Parse(what)) => {
                format!("Failed to parse body into JSON: {what}")
            }
            DecodeError::Json(protocol::json::JsonError::Convert(what)) => {
                format!("Failed to convert JSON into Call protobuf: {what}")
            }
            DecodeError::Protobuf(what) => {
                format!("Failed to parse body into Call protobuf: {what}")
            }
        })
    })
}

/// An ACCEPT that neither launches nor converts anything counts as what it comes to (semantics 82).
fn counted_as(r#type: Type, call: &Call) -> Type {
    use protocol::v1::offer::operation::Type as OperationType;
    let launches_nothing = |it: &protocol::v1::offer::Operation| {
        it.r#type() == OperationType::Launch
            && it.launch.as_ref().is_none_or(|launch| launch.task_infos.is_empty())
    };
    let declines =
        call.accept.as_ref().is_some_and(|it| it.operations.iter().all(launches_nothing));
    if r#type == Type::Accept && declines { Type::Decline } else { r#type }
}

/// The type of an answer (semantics 29, 30).
pub(crate) fn accepted(headers: &HeaderMap) -> Result<ContentType, ApiError> {
    let accept = headers.get(ACCEPT).map(|accept| accept.to_str().unwrap_or_default());
    ContentType::accepted_by(accept).ok_or(ApiError::NotAcceptable)
}

async fn subscribe(
    master: &Arc<Master>,
    term: u64,
    parts: &Parts,
    (mut subscribe, bytes): (Subscribe, usize),
) -> Result<Response<Body>, ApiError> {
    check_principal(&mut subscribe.framework_info, caller::proven(parts))?;
    let content_type = accepted(&parts.headers)?;
    if parts.headers.contains_key(STREAM_ID) {
        let text = "Subscribe calls should not include the 'Mesos-Stream-Id' header".to_owned();
        return Err(ApiError::BadRequest(text));
    }
    let (stream_id, opened) = master.streams.open_scheduler(term, content_type);
    let session = opened.session;
    let read = read_subscribe(&subscribe, session).and_then(|command| {
        let rights = master.access.rights(command.description.principal.as_ref());
        rights.check_roles(command.description.roles.iter()).map(|()| command)
    });
    match read {
        Ok(command) => {
            let ticket = ReplyTo::Scheduler(session);
            let caller = caller::scheduler(command.description.principal.as_ref());
            let caller = Caller { is_proven: caller::proven(parts).is_some(), ..caller };
            let command = (command.into(), bytes);
            let submitted = master.inbox.submit(term, command, caller, ticket).await;
            submitted.map_err(|_| leader::lost())?;
        }
        // refusals after the HTTP checks arrive in the stream (semantics 55)
        Err(fault) => {
            master.streams.tell(session, |content_type| record(content_type, &error(fault)));
            master.streams.end(session);
        }
    }
    // a stream that was opened after leadership had gone would wait for ever
    leader::leading_still(master, term)?;
    let heartbeat = scheduler_heartbeat(content_type);
    let mut response = stream::response(master, opened, content_type, ([], heartbeat));
    if let Ok(stream_id) = HeaderValue::from_str(&stream_id) {
        response.headers_mut().insert(STREAM_ID, stream_id);
    }
    Ok(response)
}

/// A framework goes by the principal that it has proven to be (semantics 47).
fn check_principal(info: &mut FrameworkInfo, proven: Option<&Principal>) -> Result<(), ApiError> {
    let Some(proven) = proven else { return Ok(()) };
    let named = info.principal.get_or_insert_with(|| proven.to_string());
    is_principal(proven, named)
}

fn is_principal(proven: &Principal, named: &str) -> Result<(), ApiError> {
    if **proven == *named {
        return Ok(());
    }
    Err(ApiError::BadRequest(format!(
        "Authenticated principal '{proven}' does not match principal '{named}' set in `FrameworkInfo`"
    )))
}

/// What a SUBSCRIBE asks for, or what is wrong with it.
pub(crate) fn read_subscribe(
    subscribe: &Subscribe,
    session: Session,
) -> Result<framework::Subscribe, String> {
    let info = &subscribe.framework_info;
    validate::framework(info, &subscribe.suppressed_roles)?;
    let description = convert::framework::read(info);
    let given = subscribe.offer_constraints.as_ref();
    let wire_id = info.id.as_ref().map(|id| id.value.as_str()).filter(|id| !id.is_empty());
    Ok(framework::Subscribe {
        wire_id: wire_id.map(Into::into),
        constraints: convert::constraints::read(&description.roles, given)?,
        description,
        suppressed: subscribe.suppressed_roles.iter().map(|it| it.as_str().into()).collect(),
        session,
    })
}

/// The only call that is answered once it is done (semantics 54, 73).
async fn update_framework(
    master: &Arc<Master>,
    term: u64,
    (framework, caller, rights): (FrameworkId, Caller, Rights),
    (update, bytes): (&UpdateFramework, usize),
) -> Result<Response<Body>, ApiError> {
    let command = read_update(framework, update).map_err(ApiError::BadRequest)?;
    rights.check_roles(command.description.roles.iter()).map_err(ApiError::Forbidden)?;
    leader::ask(master, term, (command, bytes), caller).await??;
    Ok(status(StatusCode::OK))
}

/// What an `UPDATE_FRAMEWORK` asks for, or what is wrong with it.
pub(crate) fn read_update(
    framework: FrameworkId,
    update: &UpdateFramework,
) -> Result<framework::Update, String> {
    let info = &update.framework_info;
    validate::framework(info, &update.suppressed_roles)
        .map_err(|fault| format!("Supplied FrameworkInfo is not valid: {fault}"))?;
    let description = convert::framework::read(info);
    let given = update.offer_constraints.as_ref();
    let constraints = convert::constraints::read(&description.roles, given)
        .map_err(|fault| format!("'UpdateFramework' call is not valid: {fault}"))?;
    let suppressed = update.suppressed_roles.iter().map(|it| it.as_str().into()).collect();
    Ok(framework::Update { framework, description, constraints, suppressed })
}

/// The framework that calls, over its current stream (semantics 50 to 53).
fn check_framework(
    master: &Master,
    state: &State,
    wire_id: &str,
    parts: &Parts,
) -> Result<FrameworkId, ApiError> {
    let Some(framework) = state.framework_by_wire_id(wire_id) else {
        return Err(ApiError::BadRequest(Rejection::FrameworkUnknown.to_string()));
    };
    if let Some(proven) = caller::proven(parts) {
        is_principal(proven, framework.description.principal.as_deref().unwrap_or_default())?;
    }
    let current = framework.session().and_then(|session| master.streams.stream_id(session));
    let Some(current) = current else {
        return Err(ApiError::Forbidden(Rejection::FrameworkNotSubscribed.to_string()));
    };
    match parts.headers.get(STREAM_ID).map(HeaderValue::as_bytes) {
        None => Err(ApiError::BadRequest(
            "All non-subscribe calls should include the 'Mesos-Stream-Id' header".to_owned(),
        )),
        Some(given) if given == current.as_bytes() => Ok(framework.id),
        Some(given) => Err(ApiError::BadRequest(format!(
            "The stream ID '{}' included in this request didn't match the stream ID currently \
             associated with framework ID {wire_id}",
            given.escape_ascii()
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(operations: &str, expected: Type) {
        let text = format!(
            r#"{{"type":"ACCEPT","accept":{{"offer_ids":[],"operations":[{operations}]}}}}"#
        );
        let call: Call = protocol::json::from_slice(text.as_bytes()).expect("a call");
        assert_eq!(counted_as(Type::Accept, &call), expected, "{text}");
    }

    /// semantics 82
    #[test]
    fn what_launches_nothing_is_counted_as_a_decline() {
        let empty = r#"{"type":"LAUNCH","launch":{"task_infos":[]}}"#;
        let task = r#"{"name":"n","task_id":{"value":"t"},"agent_id":{"value":"a"}}"#;
        let launch = format!(r#"{{"type":"LAUNCH","launch":{{"task_infos":[{task}]}}}}"#);
        check("", Type::Decline);
        check(empty, Type::Decline);
        check(&launch, Type::Accept);
        check(&format!("{empty},{launch}"), Type::Accept);
        check(r#"{"type":"RESERVE","reserve":{"resources":[]}}"#, Type::Accept);
    }
}
