//! Translates a v0 executor's messages to v1 calls, and v1 events to v0 messages.

use protocol::pb::from_slice;
use protocol::v1::executor::call::{self, Type};
use protocol::v1::executor::{Call, Event, event};
use protocol::v1::task_status::Source;
use protocol::v1::{ExecutorId, FrameworkId, TaskStatus};

use crate::messages::{self as v0, Encoded, MessageError, Named};

/// Decodes a message. Both kinds of registration become SUBSCRIBE.
pub fn decode(name: &str, body: &[u8]) -> Result<Call, MessageError> {
    Ok(match name {
        v0::RegisterExecutor::NAME => {
            let v0::RegisterExecutor { framework_id, executor_id } = from_slice(body)?;
            let subscribe = Some(call::Subscribe::default());
            Call { subscribe, ..call(Type::Subscribe, framework_id, executor_id) }
        }
        v0::ReregisterExecutor::NAME => {
            let v0::ReregisterExecutor { executor_id, framework_id, tasks, mut updates } =
                from_slice(body)?;
            // mesos-go resends updates in hash order, with timestamps in whole seconds.
            updates.sort_by(|left, right| {
                let is_terminal = |update: &v0::Update| update.status.state().is_terminal();
                let by_time = left.timestamp.total_cmp(&right.timestamp);
                is_terminal(left).cmp(&is_terminal(right)).then(by_time)
            });
            let subscribe = Some(call::Subscribe {
                unacknowledged_tasks: tasks,
                unacknowledged_updates: updates.into_iter().map(to_v1).collect(),
            });
            Call { subscribe, ..call(Type::Subscribe, framework_id, executor_id) }
        }
        v0::StatusUpdate::NAME => {
            let v0::StatusUpdate { update, .. } = from_slice(body)?;
            let missing = MessageError::Invalid("Expecting 'executor_id' to be present");
            let executor_id = update.executor_id.clone().ok_or(missing)?;
            let call = call(Type::Update, update.framework_id.clone(), executor_id);
            Call { update: Some(to_v1(update)), ..call }
        }
        v0::ExecutorToFramework::NAME => {
            let v0::ExecutorToFramework { framework_id, executor_id, data, .. } = from_slice(body)?;
            let message = Some(call::Message { data });
            Call { message, ..call(Type::Message, framework_id, executor_id) }
        }
        _ => return Err(MessageError::Unsupported),
    })
}

fn call(r#type: Type, framework_id: FrameworkId, executor_id: ExecutorId) -> Call {
    Call { r#type: Some(r#type.into()), framework_id, executor_id, ..Call::default() }
}

/// Fills in the fields that a v1 executor sets itself.
fn to_v1(update: v0::Update) -> call::Update {
    let status = TaskStatus {
        source: Some(Source::Executor.into()),
        executor_id: update.executor_id,
        uuid: update.uuid.or(update.status.uuid),
        timestamp: update.status.timestamp.or(Some(update.timestamp)),
        ..update.status
    };
    call::Update { status }
}

/// Encodes SUBSCRIBED as the reply to a first or a repeated registration.
pub fn registered(subscribed: &event::Subscribed, is_first: bool) -> Encoded {
    let event::Subscribed { executor_info, framework_info, agent_info, .. } = subscribed.clone();
    let agent_id = agent_info.id.clone().unwrap_or_default();
    if !is_first {
        return v0::ExecutorReregistered { agent_id, agent_info }.into();
    }
    let framework_id = framework_info.id.clone().unwrap_or_default();
    v0::ExecutorRegistered { executor_info, framework_id, framework_info, agent_id, agent_info }
        .into()
}

/// Encodes an event that follows `subscribed`. v0 has no task groups, so each task of a group is
/// launched by a message of its own.
pub fn encode(event: Event, subscribed: &event::Subscribed) -> Vec<Encoded> {
    let agent_id = subscribed.agent_info.id.clone().unwrap_or_default();
    let framework_id = subscribed.framework_info.id.clone().unwrap_or_default();
    let run = |task| {
        let framework_info = subscribed.framework_info.clone();
        let framework_id = framework_info.id.clone();
        Encoded::from(v0::RunTask { framework_id, framework_info, pid: Some(String::new()), task })
    };
    let message = match event.r#type() {
        event::Type::Launch => event.launch.map(|launch| run(launch.task)),
        event::Type::LaunchGroup => {
            let group = event.launch_group.unwrap_or_default().task_group;
            return group.tasks.into_iter().map(run).collect();
        }
        event::Type::Kill => event.kill.map(|event::Kill { task_id, kill_policy }| {
            v0::KillTask { framework_id, task_id, kill_policy }.into()
        }),
        event::Type::Acknowledged => {
            event.acknowledged.map(|event::Acknowledged { task_id, uuid }| {
                v0::StatusUpdateAcknowledgement { agent_id, framework_id, task_id, uuid }.into()
            })
        }
        event::Type::Message => event.message.map(|event::Message { data }| {
            let executor_id = subscribed.executor_info.executor_id.clone();
            v0::FrameworkToExecutor { agent_id, framework_id, executor_id, data }.into()
        }),
        event::Type::Shutdown => Some(v0::ShutdownExecutor {}.into()),
        event::Type::Error => {
            event.error.map(|event::Error { message }| v0::FrameworkError { message }.into())
        }
        event::Type::Subscribed | event::Type::Heartbeat | event::Type::Unknown => None,
    };
    message.into_iter().collect()
}
