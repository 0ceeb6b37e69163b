//! `POST /api/v1/executor`: executor calls and the event stream.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use agent_core::decide::{ExecutorCall, ExecutorRequest, ExecutorResponse, Input};
use agent_model::container_id;
use agent_model::keys::ExecutorKey;
use agent_model::tokens::{CONFINED_PREFIX, Claims};
use bytes::Bytes;
use futures::Stream;
use futures::channel::oneshot;
use futures::future::OptionFuture;
use http::header::{CONNECTION, HeaderValue};
use http::{Request, StatusCode};
use http_body_util::StreamBody;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Frame, Incoming};
use prost::Message;
use protocol::media::ContentType;
use protocol::v1::executor::{Call, Event, call, event};
use protocol::v1::task_status::Source;
use protocol::{recordio, v1};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Interval, MissedTickBehavior, interval_at, sleep};
use tokio_util::sync::CancellationToken;

use super::Api;
use super::access::Caller;
use super::reply::{self, Reply};
use super::request::{self, Streams};
use super::views::{self, RunningContainer};
use crate::runtime::channels::{self, OutletReceiver};

/// Events that an executor may leave unread before its stream is closed.
const STREAM_LIMIT: usize = 65_536;
/// Interval between heartbeats on an event stream.
const HEARTBEAT_INTERVAL: Duration = Duration::from_mins(30);
/// Maximum size of a task status, and of its fields other than message and data. The masters' journal stores it.
const STATUS_BYTES_MAX: usize = 1 << 20;
const METADATA_BYTES_MAX: usize = 8 << 10;
/// Maximum number of labels and addresses in a status. Each is small on the wire but large in memory.
const PARTS_MAX: usize = 100;
/// Maximum number of updates in a SUBSCRIBE call, all of which are processed in one transition.
const UPDATES_MAX: usize = 20_000;
/// Serializes subscriptions, since each may be large and receives all of its tasks.
pub(super) static SUBSCRIPTIONS: Semaphore = Semaphore::const_new(1);
/// How long an executor may take to read the rest of a closed stream.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Largest message to a framework, in bytes.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// Marks the response that is an executor's event stream.
#[derive(Debug, Clone, Copy)]
pub(super) struct Subscribed;

pub(super) async fn handle(api: &Api, caller: &Caller, request: Request<Incoming>) -> Reply {
    let eviction = request::eviction_token(&request);
    let posted = match request::read_call::<Call>(request, Streams::None).await {
        Ok(posted) => posted,
        Err(rejection) => return *rejection,
    };
    if posted.call.r#type == Some(call::Type::Heartbeat.into()) {
        return reply::accepted();
    }
    let (call, events) = match validate(posted.call) {
        Ok(Some(call)) => call,
        Ok(None) => return reply::not_implemented(),
        Err(problem) => {
            return reply::bad_request(format!("Failed to validate Executor::Call: {problem}"));
        }
    };
    let executor = call.executor.clone();
    let container_id = container_of(api, &executor);
    let caller = match caller.in_container(api, container_id.as_deref().unwrap_or_default()).await {
        Ok(caller) => caller,
        Err(rejection) => return *rejection,
    };
    if matches!(&caller, Caller::Executor(it) if !claims_match(it, &executor, container_id.as_deref()))
    {
        return reply::text(StatusCode::FORBIDDEN, "The token belongs to another executor");
    }
    let subscribes = events.is_some();
    let _permit = OptionFuture::from(subscribes.then(|| SUBSCRIPTIONS.acquire())).await;
    match submit(api, call).await.await {
        Ok(response) => respond(api, executor, response, events, posted.response_type, eviction),
        _ => reply::text(StatusCode::SERVICE_UNAVAILABLE, "The agent is shutting down"),
    }
}

/// Queues a call for the state machine. The response is cancelled if the agent shuts down.
pub(super) async fn submit(
    api: &Api,
    mut call: ExecutorCall,
) -> oneshot::Receiver<ExecutorResponse> {
    if let ExecutorRequest::Update(status) = &mut call.request
        && let Some(reported) = &mut status.container_status
    {
        locate(api, &call.executor, reported).await;
    }
    let (reply, response) = oneshot::channel();
    let _ = api.inputs.send(Input::Call { call: Box::new(call), reply }).await;
    response
}

/// Adds the pid and networks of the nested container that an executor's status update names.
async fn locate(api: &Api, key: &ExecutorKey, reported: &mut v1::ContainerStatus) {
    let Some(Ok(id)) = reported.container_id.as_ref().map(container_id::from_wire) else { return };
    let pid = {
        let data = api.data.read();
        let own = data.state.executors.get(key).map(|executor| &executor.container_id);
        own.filter(|own| **own != id && container_id::belongs(&id, own)).and_then(|_| data.pid(&id))
    };
    if pid.is_some() {
        let container = RunningContainer { container_id: id, pid, ..RunningContainer::default() };
        let found = views::status(api, &container).await;
        reported.executor_pid = reported.executor_pid.or(pid);
        if reported.network_infos.is_empty() {
            reported.network_infos = found.network_infos;
        }
    }
}

fn container_of(api: &Api, key: &ExecutorKey) -> Option<String> {
    api.data.read().state.executors.get(key).map(|executor| executor.container_id.clone())
}

/// Returns whether the claims belong to the executor's current container. An unknown executor is rejected later.
fn claims_match(claims: &Claims, key: &ExecutorKey, container_id: Option<&str>) -> bool {
    key.framework_id == claims.framework
        && key.executor_id == claims.executor
        && container_id
            .is_none_or(|own| own == claims.container.trim_start_matches(CONFINED_PREFIX))
}

fn respond(
    api: &Api,
    executor: ExecutorKey,
    response: ExecutorResponse,
    events: Option<OutletReceiver<Event>>,
    content_type: ContentType,
    eviction: CancellationToken,
) -> Reply {
    match response {
        ExecutorResponse::Accepted => reply::accepted(),
        ExecutorResponse::Invalid(message) => reply::bad_request(message),
        ExecutorResponse::Forbidden(message) => reply::text(StatusCode::FORBIDDEN, message),
        ExecutorResponse::Busy(message) => reply::text(StatusCode::SERVICE_UNAVAILABLE, message),
        ExecutorResponse::Subscribed { number } => {
            let Some(OutletReceiver { messages: events, closed, replaced }) = events else {
                return reply::accepted();
            };
            let newer = replaced.clone();
            tokio::spawn(async move {
                // An unread stream would stay in memory.
                tokio::select! {
                    () = newer.cancelled() => {}
                    () = async { closed.cancelled().await; sleep(DRAIN_TIMEOUT).await } => {}
                }
                eviction.cancel();
            });
            let first = tokio::time::Instant::now() + HEARTBEAT_INTERVAL;
            let mut heartbeat = interval_at(first, HEARTBEAT_INTERVAL);
            heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let inputs = api.inputs.clone();
            let records =
                Records { events, replaced, heartbeat, content_type, executor, number, inputs };
            let records = UnsyncBoxBody::new(StreamBody::new(records));
            let mut reply = reply::stream(content_type.as_str(), records);
            // The connection ends with the stream, so it must not be reused for calls.
            reply.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            reply.extensions_mut().insert(Subscribed);
            reply
        }
    }
}

/// A valid call and, for SUBSCRIBE, the receiving end of its event stream.
pub(super) type ValidCall = (ExecutorCall, Option<OutletReceiver<Event>>);

/// Validates a call's fields. Returns `None` for an unsupported type.
pub(super) fn validate(call: Call) -> Result<Option<ValidCall>, String> {
    let executor =
        ExecutorKey { framework_id: call.framework_id.value, executor_id: call.executor_id.value };
    let missing = |name: &str| format!("Expecting '{name}' to be present");
    let kind = call.r#type.ok_or_else(|| missing("type"))?;
    let kind = call::Type::try_from(kind).map_err(|_| missing("type"))?;
    let request = match kind {
        call::Type::Subscribe => {
            let subscribe = call.subscribe.ok_or_else(|| missing("subscribe"))?;
            if subscribe.unacknowledged_updates.len() > UPDATES_MAX {
                return Err(format!("A call may contain at most {UPDATES_MAX} updates"));
            }
            for update in &subscribe.unacknowledged_updates {
                validate_status(&update.status, &executor)?;
            }
            let (outlet, events) = channels::outlet(STREAM_LIMIT);
            let request = ExecutorRequest::Subscribe(subscribe, outlet);
            return Ok(Some((ExecutorCall { executor, request }, Some(events))));
        }
        call::Type::Update => {
            let update = call.update.ok_or_else(|| missing("update"))?;
            validate_status(&update.status, &executor)?;
            ExecutorRequest::Update(Box::new(update.status))
        }
        call::Type::Message => {
            let data = call.message.ok_or_else(|| missing("message"))?.data;
            if data.len() > MESSAGE_BYTES_MAX {
                return Err(format!("A message must not exceed {MESSAGE_BYTES_MAX} bytes"));
            }
            ExecutorRequest::Message(data)
        }
        call::Type::Unknown | call::Type::Heartbeat => return Ok(None),
    };
    Ok(Some((ExecutorCall { executor, request }, None)))
}

pub(super) fn validate_status(
    status: &v1::TaskStatus,
    executor: &ExecutorKey,
) -> Result<(), String> {
    use v1::TaskState::{TaskGoneByOperator, TaskStaging, TaskUnknown, TaskUnreachable};
    if !container_id::is_name(&status.task_id.value) {
        return Err("'task_id' is not a valid task ID".to_owned());
    }
    let size = status.encoded_len();
    if size > STATUS_BYTES_MAX {
        return Err(format!("A status must not exceed {STATUS_BYTES_MAX} bytes, got {size}"));
    }
    if size > METADATA_BYTES_MAX + status.message().len() + status.data().len() {
        return Err(format!(
            "A status must not exceed {METADATA_BYTES_MAX} bytes, excluding its message and data"
        ));
    }
    if count_parts(status) > PARTS_MAX {
        return Err(format!("A status may contain at most {PARTS_MAX} labels and addresses"));
    }
    let uuid = status.uuid.as_deref().ok_or("Expecting 'uuid' to be present")?;
    let uuid = uuid::Uuid::from_slice(uuid).map_err(|_| "'uuid' must be 16 bytes long")?;
    // The version nibble distinguishes a UUID from arbitrary bytes.
    if !(1..=8).contains(&uuid.get_version_num()) {
        return Err("'uuid' has no valid version".to_owned());
    }
    if status.source != Some(Source::Executor.into()) {
        return Err("Expecting 'source' to be SOURCE_EXECUTOR".to_owned());
    }
    // Only the master may set these states: it releases the resources of an unreachable task.
    if matches!(status.state(), TaskStaging | TaskUnreachable | TaskUnknown | TaskGoneByOperator) {
        let state = status.state().as_str_name();
        return Err(format!("An executor may not report {state}"));
    }
    if let Some(check) = &status.check_status {
        use v1::check_info::Type;
        let fits = match check.r#type() {
            Type::Command => check.command.is_some(),
            Type::Http => check.http.is_some(),
            Type::Tcp => check.tcp.is_some(),
            Type::Unknown => false,
        };
        if !fits {
            return Err("'check_status' lacks the field that its type requires".to_owned());
        }
    }
    match &status.executor_id {
        Some(id) if id.value != executor.executor_id => Err(format!(
            "The status has 'executor_id' '{id}', but the call has '{}'",
            executor.executor_id
        )),
        _ => Ok(()),
    }
}

fn count_parts(status: &v1::TaskStatus) -> usize {
    let labels = |labels: &Option<v1::Labels>| labels.as_ref().map_or(0, |it| it.labels.len());
    let networks = status.container_status.iter().flat_map(|status| &status.network_infos);
    let of_network = |network: &v1::NetworkInfo| {
        let own = network.ip_addresses.len() + network.groups.len() + network.port_mappings.len();
        1 + own + labels(&network.labels)
    };
    labels(&status.labels) + networks.map(of_network).sum::<usize>()
}

/// An executor's stream: one record per chunk (clients depend on it).
struct Records {
    events: mpsc::Receiver<Event>,
    /// Cancelled by a newer stream, which resends the pending events.
    replaced: CancellationToken,
    heartbeat: Interval,
    content_type: ContentType,
    executor: ExecutorKey,
    number: u64,
    inputs: mpsc::Sender<Input>,
}

impl Stream for Records {
    type Item = Result<Frame<Bytes>, std::io::Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.replaced.is_cancelled() {
            return Poll::Ready(None);
        }
        let event = match self.events.poll_recv(context) {
            Poll::Ready(None) => return Poll::Ready(None),
            Poll::Ready(Some(event)) => event,
            Poll::Pending => {
                if self.heartbeat.poll_tick(context).is_pending() {
                    return Poll::Pending;
                }
                Event { r#type: Some(event::Type::Heartbeat.into()), ..Event::default() }
            }
        };
        let record = recordio::encode(&self.content_type.encode(&event));
        Poll::Ready(Some(Ok(Frame::data(record))))
    }
}

impl Drop for Records {
    /// Reports the closed stream. If the input queue is full, the event loop notices on its next send to the executor.
    fn drop(&mut self) {
        let (executor, stream) = (self.executor.clone(), self.number);
        let _ = self.inputs.try_send(Input::Unsubscribed { executor, stream });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status() -> v1::TaskStatus {
        v1::TaskStatus {
            task_id: "t".into(),
            state: v1::TaskState::TaskRunning.into(),
            source: Some(Source::Executor.into()),
            uuid: Some(uuid::Uuid::new_v4().as_bytes().to_vec()),
            ..Default::default()
        }
    }

    fn check(change: impl FnOnce(&mut v1::TaskStatus), is_valid: bool) {
        let mut status = status();
        change(&mut status);
        let executor = ExecutorKey { framework_id: "f".to_owned(), executor_id: "e".to_owned() };
        let result = validate_status(&status, &executor);
        assert_eq!(result.is_ok(), is_valid, "{result:?}");
    }

    #[test]
    fn status_updates_are_validated() {
        check(|_| {}, true);
        check(|status| status.executor_id = Some("e".into()), true);
        check(|status| status.executor_id = Some("other".into()), false);
        check(|status| status.uuid = None, false);
        check(|status| status.uuid = Some(vec![1; 15]), false);
        check(|status| status.uuid = Some(vec![0; 16]), false);
        check(|status| status.source = None, false);
        check(|status| status.source = Some(Source::Agent.into()), false);
        check(|status| status.state = v1::TaskState::TaskStaging.into(), false);
        check(|status| status.state = v1::TaskState::TaskUnreachable.into(), false);
        check(|status| status.state = v1::TaskState::TaskLost.into(), true);
        for kind in [v1::check_info::Type::Command, v1::check_info::Type::Unknown] {
            let of = |command| v1::CheckStatusInfo {
                r#type: Some(kind.into()),
                command,
                ..Default::default()
            };
            let is_complete = kind == v1::check_info::Type::Command;
            check(|status| status.check_status = Some(of(None)), false);
            let command = v1::check_status_info::Command::default();
            check(|status| status.check_status = Some(of(Some(command))), is_complete);
        }
    }

    #[test]
    fn calls_require_the_field_of_their_type() {
        for kind in [call::Type::Subscribe, call::Type::Update, call::Type::Message] {
            let call = Call { r#type: Some(kind.into()), ..Call::default() };
            assert!(validate(call).is_err(), "{kind:?}");
        }
        assert!(validate(Call::default()).is_err());
        let unknown = Call { r#type: Some(call::Type::Unknown.into()), ..Call::default() };
        assert!(validate(unknown).is_ok_and(|call| call.is_none()));
    }
}
