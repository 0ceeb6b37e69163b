//! Converts task statuses.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use protocol::v1::{self, TaskStatus};
use statemachine::{
    ExecutorId, NamedAgent, Reason, Source, State, Status, TaskId, TaskState, TaskUpdate, UpdateId,
};

use super::{decode_own, from_seconds, seconds, time_info};
use crate::wire::validate::size;

/// An invalid status update.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StatusError {
    /// The uuid is missing or has the wrong length.
    #[error("a status update must carry a uuid of 16 bytes")]
    Uuid,
    /// The state is unknown.
    #[error("a status update must have a state")]
    State,
    #[error("{0}")]
    TooLarge(String),
}

/// Converts an agent's status update. The payload holds the fields that the state machine does not store itself.
pub(crate) fn read(status: TaskStatus) -> Result<Status, StatusError> {
    size::message("TaskStatus", &status, size::MESSAGE_BYTES_MAX).map_err(StatusError::TooLarge)?;
    let state = TaskState::from_number(status.state).ok_or(StatusError::State)?;
    let update = update_id(status.uuid()).ok_or(StatusError::Uuid)?;
    let source = match status.source() {
        v1::task_status::Source::Executor => Source::Executor,
        v1::task_status::Source::Agent | v1::task_status::Source::Master => Source::Agent,
    };
    Ok(Status {
        state,
        source,
        reason: status.reason.map(Reason),
        message: status.message.as_deref().map(Into::into),
        at: from_seconds(status.timestamp()),
        update: Some(update),
        unreachable_at: None,
        healthy: status.healthy,
        data: Bytes::from(status.data.clone().unwrap_or_default()),
        payload: TaskStatus {
            // These fields are stored outside the payload. Required fields cannot be omitted.
            data: None,
            message: None,
            uuid: None,
            agent_id: None,
            ..status
        }
        .encode_to_vec()
        .into(),
    })
}

/// Parses a status update's uuid, which must have exactly 16 bytes.
pub(crate) fn update_id(uuid: &[u8]) -> Option<UpdateId> {
    uuid.try_into().ok().map(UpdateId)
}

/// The task that a status belongs to.
#[derive(Clone, Debug)]
pub(crate) struct Subject<'a> {
    pub(crate) task: &'a TaskId,
    pub(crate) agent: Option<NamedAgent>,
    pub(crate) executor: Option<&'a ExecutorId>,
}

impl<'a> Subject<'a> {
    pub(crate) fn of_update(update: &'a TaskUpdate) -> Self {
        Self { task: &update.task, agent: update.agent.clone(), executor: update.executor.as_ref() }
    }

    pub(crate) fn of_task(task: &'a statemachine::task::Task) -> Self {
        Self {
            task: &task.key.task,
            agent: Some(task.agent.into()),
            executor: task.executor.as_ref(),
        }
    }
}

/// Converts a status for frameworks and operators.
pub(crate) fn write(state: &State, subject: &Subject<'_>, status: &Arc<Status>) -> TaskStatus {
    let stored = decode_or_default(&status.payload);
    // A reconciliation update repeats the stored payload with the master's source and message. It omits the executor id
    // that the agent generates for a command task.
    let executor = subject.executor.map(|executor| (**executor).into());
    TaskStatus {
        task_id: (**subject.task).into(),
        state: status.state as i32,
        source: Some(source(status.source) as i32),
        reason: status.reason.map(|reason| reason.0),
        message: status.message.as_deref().map(str::to_owned),
        data: (!status.data.is_empty()).then(|| status.data.to_vec()),
        agent_id: subject.agent.as_ref().map(|agent| match agent {
            NamedAgent::Ours(agent) => state.agent_text(*agent).into(),
            NamedAgent::Stranger(text) => (**text).into(),
        }),
        executor_id: executor
            .or_else(|| stored.executor_id.clone().filter(|_| status.update.is_some())),
        timestamp: Some(
            stored.timestamp.filter(|_| status.update.is_some()).unwrap_or(seconds(status.at)),
        ),
        uuid: status.update.map(|update| update.0.to_vec()),
        healthy: status.healthy,
        unreachable_time: status.unreachable_at.map(time_info),
        ..stored
    }
}

fn decode_or_default(payload: &[u8]) -> TaskStatus {
    if payload.is_empty() { TaskStatus::default() } else { decode_own(payload) }
}

fn source(source: Source) -> v1::task_status::Source {
    match source {
        Source::Master => v1::task_status::Source::Master,
        Source::Agent => v1::task_status::Source::Agent,
        Source::Executor => v1::task_status::Source::Executor,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::json;
    use statemachine::AgentId;

    #[test]
    fn status_updates_round_trip() {
        let text = r#"{"task_id":{"value":"t"},"state":"TASK_RUNNING","source":"SOURCE_EXECUTOR",
            "message":"up","agent_id":{"value":"c-S1"},"executor_id":{"value":"x"},
            "timestamp":1795177112.633,"uuid":"7hfX7eLnTiCJIcyvkhQCqg==","healthy":true,
            "data":"aGk=","container_status":{"container_id":{"value":"k"},"executor_pid":7}}"#;
        let sent: TaskStatus = json::from_slice(text.as_bytes()).expect("a status");
        let mut state = State::default();
        state.cluster.id = "c".into();
        let status = Arc::new(read(sent.clone()).expect("an update"));
        let subject = Subject { task: &"t".into(), agent: Some(AgentId(1).into()), executor: None };
        assert_eq!(write(&state, &subject, &status), sent);
    }

    /// A reconciliation update has the master's message and the sender's health, check and container status, but not
    /// the sender's uuid or timestamp.
    #[test]
    fn reconciliation_repeats_the_health_and_container_status() {
        let text = r#"{"task_id":{"value":"t"},"state":"TASK_RUNNING","source":"SOURCE_EXECUTOR",
            "message":"up","agent_id":{"value":"c-S1"},"executor_id":{"value":"e"},
            "timestamp":5.5,"uuid":"7hfX7eLnTiCJIcyvkhQCqg==","healthy":true,
            "check_status":{"type":"TCP","tcp":{"succeeded":true}},
            "container_status":{"container_id":{"value":"k"},"executor_pid":7}}"#;
        let sent: TaskStatus = json::from_slice(text.as_bytes()).expect("a status");
        let original = read(sent.clone()).expect("an update");
        let at = statemachine::Time(9_000);
        let reconciled_message = "Reconciliation: Latest task state";
        let mut reconciled =
            Status::by_master(original.state, Reason::RECONCILIATION, reconciled_message, at);
        (reconciled.healthy, reconciled.payload) = (original.healthy, original.payload);
        let (task, executor): (TaskId, ExecutorId) = ("t".into(), "e".into());
        let agent = Some(AgentId(1).into());
        let subject = Subject { task: &task, agent, executor: Some(&executor) };
        let mut state = State::default();
        state.cluster.id = "c".into();
        let expected = TaskStatus {
            source: Some(v1::task_status::Source::Master as i32),
            reason: Some(v1::task_status::Reason::Reconciliation as i32),
            message: Some(reconciled_message.to_owned()),
            timestamp: Some(9.0),
            uuid: None,
            ..sent
        };
        assert_eq!(write(&state, &subject, &Arc::new(reconciled)), expected);
    }

    #[test]
    fn updates_need_an_id() {
        let status = TaskStatus { state: 1, uuid: Some(vec![1; 15]), ..TaskStatus::default() };
        assert_eq!(read(status), Err(StatusError::Uuid));
    }
}
