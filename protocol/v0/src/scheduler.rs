//! Translates a v0 scheduler's messages to v1 calls, and v1 events to v0 messages.

use protocol::v1::offer::{Operation, operation};
use protocol::v1::scheduler::call::{self, Type};
use protocol::v1::scheduler::{Call, Event, event};
use protocol::v1::{AgentId, FrameworkId, FrameworkInfo, TaskStatus};

use crate::lossy::from_slice;
use crate::messages::{self as v0, Encoded, MessageError, Named};

/// What a scheduler requests.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// SUBSCRIBE. With `force` it may replace another scheduler of the same framework.
    Subscribe { call: Box<Call>, force: bool },
    /// Any other v1 call.
    Call(Box<Call>),
    /// The driver was aborted: offers stop and tasks keep running. v1 has no such call.
    Deactivate(FrameworkId),
}

/// Decodes a `Call` or one of the older messages.
pub fn decode(name: &str, body: &[u8]) -> Result<Request, MessageError> {
    match name {
        v0::CallHead::NAME => decode_call(body),
        v0::RegisterFramework::NAME => {
            let v0::RegisterFramework { framework_info } = from_slice(body)?;
            if has_id(&framework_info) {
                return Err(MessageError::Invalid("Registering with 'id' already set"));
            }
            Ok(subscribe(None, v0::Subscribe { framework_info, ..Default::default() }))
        }
        v0::ReregisterFramework::NAME => {
            let v0::ReregisterFramework { framework_info, failover } = from_slice(body)?;
            if !has_id(&framework_info) {
                return Err(MessageError::Invalid("Re-registering without an 'id'"));
            }
            let (id, force) = (framework_info.id.clone(), Some(failover));
            Ok(subscribe(id, v0::Subscribe { framework_info, force, ..Default::default() }))
        }
        v0::DeactivateFramework::NAME => {
            Ok(Request::Deactivate(from_slice::<v0::DeactivateFramework>(body)?.framework_id))
        }
        _ => Ok(Request::Call(Box::new(decode_legacy(name, body)?))),
    }
}

/// Builds a call that has only a type and a framework id.
pub fn call(r#type: Type, framework_id: FrameworkId) -> Call {
    Call { r#type: Some(r#type.into()), framework_id: Some(framework_id), ..Call::default() }
}

fn has_id(info: &FrameworkInfo) -> bool {
    info.id.as_ref().is_some_and(|id| !id.value.is_empty())
}

fn subscribe(framework_id: Option<FrameworkId>, message: v0::Subscribe) -> Request {
    let v0::Subscribe { framework_info, force, suppressed_roles, offer_constraints } = message;
    let call = Call {
        r#type: Some(Type::Subscribe.into()),
        framework_id: framework_id.filter(|id| !id.value.is_empty()),
        subscribe: Some(call::Subscribe { framework_info, suppressed_roles, offer_constraints }),
        ..Call::default()
    };
    Request::Subscribe { call: Box::new(call), force: force.unwrap_or_default() }
}

fn decode_call(body: &[u8]) -> Result<Request, MessageError> {
    let head: v0::CallHead = from_slice(body)?;
    if head.call_type == Some(Type::Subscribe.into()) {
        let missing = MessageError::Invalid("Expecting 'subscribe' to be present");
        return Ok(subscribe(head.framework_id, head.subscribe.ok_or(missing)?));
    }
    let call: Call = from_slice(body)?;
    let mut operations = call.accept.iter().flat_map(|accept| &accept.operations);
    if operations.any(|operation| operation.id.is_some())
        || matches!(call.r#type(), Type::AcknowledgeOperationStatus | Type::ReconcileOperations)
    {
        return Err(MessageError::Invalid("operation feedback requires the v1 API"));
    }
    Ok(Request::Call(Box::new(call)))
}

fn decode_legacy(name: &str, body: &[u8]) -> Result<Call, MessageError> {
    Ok(match name {
        v0::UnregisterFramework::NAME => {
            call(Type::Teardown, from_slice::<v0::UnregisterFramework>(body)?.framework_id)
        }
        v0::LaunchTasks::NAME => launch(from_slice(body)?),
        v0::ReviveOffers::NAME => {
            let v0::ReviveOffers { framework_id, roles } = from_slice(body)?;
            Call { revive: Some(call::Revive { roles }), ..call(Type::Revive, framework_id) }
        }
        v0::KillTask::NAME => {
            let v0::KillTask { framework_id, task_id, kill_policy } = from_slice(body)?;
            let kill = Some(call::Kill { task_id, agent_id: None, kill_policy });
            Call { kill, ..call(Type::Kill, framework_id) }
        }
        v0::StatusUpdateAcknowledgement::NAME => {
            let v0::StatusUpdateAcknowledgement { agent_id, framework_id, task_id, uuid } =
                from_slice(body)?;
            let acknowledge = Some(call::Acknowledge { agent_id, task_id, uuid });
            Call { acknowledge, ..call(Type::Acknowledge, framework_id) }
        }
        v0::ReconcileTasks::NAME => {
            let v0::ReconcileTasks { framework_id, statuses } = from_slice(body)?;
            let task =
                |TaskStatus { task_id, agent_id, .. }| call::reconcile::Task { task_id, agent_id };
            let reconcile = call::Reconcile { tasks: statuses.into_iter().map(task).collect() };
            Call { reconcile: Some(reconcile), ..call(Type::Reconcile, framework_id) }
        }
        v0::ResourceRequest::NAME => {
            let v0::ResourceRequest { framework_id, requests } = from_slice(body)?;
            Call { request: Some(call::Request { requests }), ..call(Type::Request, framework_id) }
        }
        v0::FrameworkToExecutor::NAME => {
            let v0::FrameworkToExecutor { agent_id, framework_id, executor_id, data } =
                from_slice(body)?;
            let message = Some(call::Message { agent_id, executor_id, data });
            Call { message, ..call(Type::Message, framework_id) }
        }
        _ => return Err(MessageError::Unsupported),
    })
}

fn launch(message: v0::LaunchTasks) -> Call {
    let v0::LaunchTasks { framework_id, tasks, filters, offer_ids } = message;
    let filters = Some(filters);
    if tasks.is_empty() {
        let decline = Some(call::Decline { offer_ids, filters });
        return Call { decline, ..call(Type::Decline, framework_id) };
    }
    let operations = vec![Operation {
        r#type: Some(operation::Type::Launch.into()),
        launch: Some(operation::Launch { task_infos: tasks }),
        ..Operation::default()
    }];
    let accept = Some(call::Accept { offer_ids, operations, filters });
    Call { accept, ..call(Type::Accept, framework_id) }
}

/// Encodes an event that follows SUBSCRIBED. Returns `None` if v0 has no such message.
///
/// `pid_of` must return a valid pid, or the driver will not acknowledge the update.
pub fn encode(
    event: Event,
    framework_id: &FrameworkId,
    pid_of: impl FnOnce(&AgentId) -> String,
) -> Option<Encoded> {
    let framework_id = framework_id.clone();
    Some(match event.r#type() {
        event::Type::Offers => {
            let offers = event.offers?.offers;
            // Given an agent's pid, a driver would send framework messages straight to that agent,
            // which cannot authenticate the scheduler. An empty pid routes them through the master.
            v0::ResourceOffers { pids: vec![String::new(); offers.len()], offers }.into()
        }
        event::Type::Rescind => {
            v0::RescindResourceOffer { offer_id: event.rescind?.offer_id }.into()
        }
        event::Type::Update => {
            let status = event.update?.status;
            let pid = status.agent_id.as_ref().filter(|_| status.uuid.is_some()).map(pid_of);
            let update = v0::Update {
                framework_id,
                executor_id: status.executor_id.clone(),
                agent_id: status.agent_id.clone(),
                timestamp: status.timestamp(),
                uuid: status.uuid.clone(),
                status,
            };
            v0::StatusUpdate { update, pid }.into()
        }
        event::Type::Message => {
            let event::Message { agent_id, executor_id, data } = event.message?;
            v0::ExecutorToFramework { agent_id, framework_id, executor_id, data }.into()
        }
        event::Type::Failure => {
            let failure = event.failure?;
            let (status, agent_id) = (failure.status(), failure.agent_id?);
            match failure.executor_id {
                Some(executor_id) => {
                    v0::ExitedExecutor { agent_id, framework_id, executor_id, status }.into()
                }
                None => v0::LostSlave { agent_id }.into(),
            }
        }
        event::Type::Error => v0::FrameworkError { message: event.error?.message }.into(),
        event::Type::Subscribed
        | event::Type::Heartbeat
        | event::Type::InverseOffers
        | event::Type::RescindInverseOffer
        | event::Type::UpdateOperationStatus
        | event::Type::Unknown => return None,
    })
}
