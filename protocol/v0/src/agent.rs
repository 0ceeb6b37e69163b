//! Translates a Mesos agent's messages to those of the agent RPC.

use protocol::agents::{self, from_agent};
use protocol::v1::{AgentInfo, TaskStatus};

use crate::lossy::from_slice;
use crate::messages::agent::{
    AcknowledgeOperationStatus, PongSlave, RegisterSlave, ReregisterSlave, StatusUpdate,
    UnregisterSlave, UpdateOperationStatus, UpdateSlave,
};
use crate::messages::{ExecutorToFramework, ExitedExecutor, MessageError, Named};

/// The names of all messages that an agent sends to a master, apart from authentication.
pub const NAMES: [&str; 9] = [
    RegisterSlave::NAME,
    ReregisterSlave::NAME,
    UnregisterSlave::NAME,
    UpdateSlave::NAME,
    StatusUpdate::NAME,
    UpdateOperationStatus::NAME,
    ExitedExecutor::NAME,
    ExecutorToFramework::NAME,
    PongSlave::NAME,
];

/// What an agent requests.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// A registration. `info.id` is unset for a new agent.
    Register(Box<ReregisterSlave>),
    /// A message that the agent RPC has too.
    Message(Box<from_agent::Message>),
    /// The status of an operation that a Mesos master sent. The agent resends it until it receives this reply.
    OperationStatus(AcknowledgeOperationStatus),
    /// The response to a ping.
    Pong,
    /// A valid message that needs no handling.
    Nothing,
}

impl From<from_agent::Message> for Request {
    fn from(message: from_agent::Message) -> Self {
        Self::Message(Box::new(message))
    }
}

/// Decodes a message. Agent ids outside a registration are dropped, because the session identifies the agent.
pub fn decode(name: &str, body: &[u8]) -> Result<Request, MessageError> {
    use from_agent::Message;
    Ok(match name {
        RegisterSlave::NAME => Request::Register(Box::new(without_id(from_slice(body)?))),
        ReregisterSlave::NAME => {
            let message: ReregisterSlave = from_slice(body)?;
            if message.info.id.as_ref().is_none_or(|id| id.value.is_empty()) {
                return Err(MessageError::Invalid("the re-registration has no agent id"));
            }
            Request::Register(Box::new(message))
        }
        UnregisterSlave::NAME => {
            from_slice::<UnregisterSlave>(body)?;
            Message::Unregister(agents::Unregister {}).into()
        }
        UpdateSlave::NAME => match from_slice(body)? {
            UpdateSlave { has_estimate: Some(false), .. } => Request::Nothing,
            UpdateSlave { estimate: resources, .. } => {
                Message::Oversubscribed(agents::Oversubscribed { resources }).into()
            }
        },
        StatusUpdate::NAME => Message::Update(update(from_slice(body)?)).into(),
        UpdateOperationStatus::NAME => {
            let UpdateOperationStatus { status, operation_uuid } = from_slice(body)?;
            status.uuid.zip(operation_uuid).map_or(
                Request::Nothing,
                |(status_uuid, operation_uuid)| {
                    Request::OperationStatus(AcknowledgeOperationStatus {
                        status_uuid,
                        operation_uuid,
                    })
                },
            )
        }
        ExitedExecutor::NAME => {
            let ExitedExecutor { framework_id, executor_id, status, .. } = from_slice(body)?;
            let (framework_id, executor_id) = (framework_id.value, executor_id.value);
            Message::ExecutorExited(agents::ExecutorExited { framework_id, executor_id, status })
                .into()
        }
        ExecutorToFramework::NAME => {
            let ExecutorToFramework { framework_id, executor_id, data, .. } = from_slice(body)?;
            let (framework_id, executor_id) = (framework_id.value, executor_id.value);
            let message = agents::ExecutorMessage { framework_id, executor_id, data: data.into() };
            Message::ExecutorMessage(message).into()
        }
        PongSlave::NAME => Request::Pong,
        _ => return Err(MessageError::Unsupported),
    })
}

fn without_id(message: RegisterSlave) -> ReregisterSlave {
    let RegisterSlave { info, version, checkpointed_resources, capabilities, resource_version } =
        message;
    ReregisterSlave {
        info: AgentInfo { id: None, ..info },
        version,
        checkpointed_resources,
        capabilities,
        resource_version,
        ..ReregisterSlave::default()
    }
}

fn update(StatusUpdate { update }: StatusUpdate) -> agents::Update {
    let latest_state = update.latest_state.unwrap_or(update.status.state);
    let status = TaskStatus {
        executor_id: update.executor_id.or(update.status.executor_id),
        uuid: update.uuid.or(update.status.uuid),
        timestamp: update.status.timestamp.or(Some(update.timestamp)),
        ..update.status
    };
    agents::Update { framework_id: update.framework_id.value, status: Some(status), latest_state }
}
