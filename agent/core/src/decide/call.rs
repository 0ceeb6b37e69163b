//! Handles validated executor calls.

use std::sync::Arc;

use agent_model::keys::ExecutorKey;
use futures::channel::oneshot;
use protocol::agents::{ExecutorMessage, FrameworkMessage, from_agent};
use protocol::v1;
use protocol::v1::executor::{self, event};

use super::live::Stream;
use super::{Effect, Transition};
use crate::outlet::Outlet;

/// An executor call that has all fields that its type requires.
#[derive(Debug)]
pub struct ExecutorCall {
    pub executor: ExecutorKey,
    pub request: ExecutorRequest,
}

/// See [`ExecutorCall`].
#[derive(Debug)]
pub enum ExecutorRequest {
    /// The call, and the event stream of this subscription.
    Subscribe(executor::call::Subscribe, Arc<dyn Outlet<executor::Event>>),
    Update(Box<v1::TaskStatus>),
    Message(Vec<u8>),
}

/// The response to an executor call.
#[derive(Debug, Clone, Copy)]
pub enum ExecutorResponse {
    /// 202.
    Accepted,
    /// 200. Events follow on the stream with this number.
    Subscribed { number: u64 },
    /// 400 with this text.
    Invalid(&'static str),
    /// 403 with this text.
    Forbidden(&'static str),
    /// 503 with this text.
    Busy(&'static str),
}

impl Transition<'_> {
    /// Handles an executor call. Checks the framework, then the executor, then its subscription, as Mesos does.
    pub(super) fn call(&mut self, call: ExecutorCall, reply: oneshot::Sender<ExecutorResponse>) {
        let ExecutorCall { executor, request } = call;
        let is_update = matches!(request, ExecutorRequest::Update(_));
        let response = self.response(&executor, request);
        if is_update
            && matches!(response, ExecutorResponse::Invalid(_) | ExecutorResponse::Forbidden(_))
        {
            self.live.counts.invalid_status_updates += 1;
        }
        self.effect(Effect::RespondToExecutor(reply, response));
    }

    fn response(&mut self, key: &ExecutorKey, request: ExecutorRequest) -> ExecutorResponse {
        if !self.state.frameworks.contains_key(&key.framework_id) {
            return ExecutorResponse::Invalid("Framework cannot be found");
        }
        let registered = self.state.executors.get(key);
        if registered.is_none_or(|executor| executor.has_ended || !executor.is_custom()) {
            return ExecutorResponse::Invalid("Executor cannot be found");
        }
        // An executor whose stream has closed may still send final updates.
        let has_subscribed = self.live.executors.get(key).is_some_and(|live| live.has_subscribed);
        match request {
            ExecutorRequest::Subscribe(subscribe, outlet) => self.subscribe(key, subscribe, outlet),
            _ if !has_subscribed => ExecutorResponse::Forbidden("Executor is not subscribed"),
            ExecutorRequest::Update(status) => {
                let rejection = self.validate_update(key, &status);
                rejection.unwrap_or_else(|| {
                    self.executor_update(key, *status);
                    ExecutorResponse::Accepted
                })
            }
            ExecutorRequest::Message(data) => {
                self.live.counts.valid_framework_messages += 1;
                self.send(from_agent::Message::ExecutorMessage(ExecutorMessage {
                    framework_id: key.framework_id.clone(),
                    executor_id: key.executor_id.clone(),
                    data: data.into(),
                }));
                ExecutorResponse::Accepted
            }
        }
    }

    /// Forwards a framework message, or drops it if the executor is not subscribed.
    pub(super) fn framework_message(&mut self, message: FrameworkMessage) {
        let FrameworkMessage { framework_id, executor_id, data } = message;
        let key = ExecutorKey { framework_id, executor_id };
        let Some(stream) = self.live.executors.get(&key).and_then(|live| live.stream.clone())
        else {
            self.live.counts.invalid_framework_messages += 1;
            return;
        };
        self.live.counts.valid_framework_messages += 1;
        let message = event::Message { data: data.to_vec() };
        self.send_to_executor(
            &key,
            &stream,
            executor::Event {
                r#type: Some(event::Type::Message.into()),
                message: Some(message),
                ..Default::default()
            },
        );
    }

    pub(super) fn send_to_executor(
        &mut self,
        key: &ExecutorKey,
        stream: &Stream,
        event: executor::Event,
    ) {
        let (executor, stream) = (key.clone(), stream.clone());
        self.effect(Effect::SendToExecutor { executor, stream, event: Box::new(event) });
    }

    /// Clears an executor's closed stream, unless a newer one has replaced it.
    pub(super) fn unsubscribed(&mut self, key: &ExecutorKey, number: u64) {
        if let Some(live) = self.live.executors.get_mut(key)
            && live.stream.as_ref().is_some_and(|stream| stream.number == number)
        {
            live.stream = None;
        }
    }
}
