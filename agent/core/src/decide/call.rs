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

/// A call whose shape is right: each kind has what it needs.
#[derive(Debug)]
pub struct ExecutorCall {
    pub executor: ExecutorKey,
    pub ask: ExecutorRequest,
}

/// See [`ExecutorCall`].
#[derive(Debug)]
pub enum ExecutorRequest {
    /// The call, and the stream for the events of this subscription.
    Subscribe(executor::call::Subscribe, Arc<dyn Outlet<executor::Event>>),
    Update(Box<v1::TaskStatus>),
    Message(Vec<u8>),
}

/// What an executor is answered.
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
    /// Answers an executor, in the order of checks of semantics 253.
    pub(super) fn call(&mut self, call: ExecutorCall, reply: oneshot::Sender<ExecutorResponse>) {
        let ExecutorCall { executor, ask } = call;
        let is_update = matches!(ask, ExecutorRequest::Update(_));
        let answer = self.answer(&executor, ask);
        if is_update
            && matches!(answer, ExecutorResponse::Invalid(_) | ExecutorResponse::Forbidden(_))
        {
            self.live.counts.invalid_status_updates += 1;
        }
        self.effect(Effect::Answer(reply, answer));
    }

    fn answer(&mut self, key: &ExecutorKey, ask: ExecutorRequest) -> ExecutorResponse {
        if !self.state.frameworks.contains_key(&key.framework_id) {
            return ExecutorResponse::Invalid("Framework cannot be found");
        }
        let known = self.state.executors.get(key);
        if known.is_none_or(|executor| executor.has_ended || !executor.is_custom()) {
            return ExecutorResponse::Invalid("Executor cannot be found");
        }
        // One that has left its stream may still have last words.
        let has_subscribed = self.live.executors.get(key).is_some_and(|live| live.has_subscribed);
        match ask {
            ExecutorRequest::Subscribe(subscribe, outlet) => self.subscribe(key, subscribe, outlet),
            _ if !has_subscribed => ExecutorResponse::Forbidden("Executor is not subscribed"),
            ExecutorRequest::Update(status) => {
                let refused = self.refuse_update(key, &status);
                refused.unwrap_or_else(|| {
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

    /// A framework's message to an executor; dropped if it does not listen (semantics 208).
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
        self.tell(
            &key,
            &stream,
            executor::Event {
                r#type: Some(event::Type::Message.into()),
                message: Some(message),
                ..Default::default()
            },
        );
    }

    pub(super) fn tell(&mut self, key: &ExecutorKey, stream: &Stream, event: executor::Event) {
        let (executor, stream) = (key.clone(), stream.clone());
        self.effect(Effect::Tell { executor, stream, event: Box::new(event) });
    }

    /// An executor's stream is closed, unless a newer one has taken its place.
    pub(super) fn unsubscribed(&mut self, key: &ExecutorKey, number: u64) {
        if let Some(live) = self.live.executors.get_mut(key)
            && live.stream.as_ref().is_some_and(|stream| stream.number == number)
        {
            live.stream = None;
        }
    }
}
