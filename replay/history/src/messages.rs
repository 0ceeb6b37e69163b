//! Decodes the v1 messages embedded in events, such as `TaskInfo`, to JSON with secrets masked.

use prost::Message;
use protocol::v1::{AgentInfo, ExecutorInfo, FrameworkInfo, TaskInfo, TaskStatus};
use serde::Serialize;
use serde_json::Value;
use statemachine::Event;
use statemachine::task::NewExecutor;

/// A field name such as `task_info`, and the message in v1 JSON.
pub type EmbeddedMessage = (&'static str, Value);

/// Returns the v1 messages embedded in an event.
pub fn of(event: &Event) -> Vec<EmbeddedMessage> {
    let executor = |new: &Option<NewExecutor>| {
        new.as_ref().and_then(|new| read::<ExecutorInfo>("executor_info", &new.payload))
    };
    let framework = |payload: &[u8]| read::<FrameworkInfo>("framework_info", payload);
    let agent = |payload: &[u8]| read::<AgentInfo>("agent_info", payload);
    let status = |payload: &[u8]| read::<TaskStatus>("task_status", payload);
    let task = |payload: &[u8]| read::<TaskInfo>("task_info", payload);
    match event {
        Event::FrameworkSubscribed(it) => framework(&it.description.payload).into_iter().collect(),
        Event::FrameworkResubscribed(it) => {
            framework(&it.description.payload).into_iter().collect()
        }
        Event::FrameworkUpdated(it) => framework(&it.description.payload).into_iter().collect(),
        Event::FrameworkAdopted(it) => framework(&it.description.payload).into_iter().collect(),
        Event::ExecutorAdopted(it) => executor(&Some(it.executor.clone())).into_iter().collect(),
        Event::TaskAdopted(it) => task(&it.task.payload).into_iter().collect(),
        Event::AgentRegistered(it) => agent(&it.description.payload).into_iter().collect(),
        Event::AgentReregistered(it) => agent(&it.description.payload).into_iter().collect(),
        Event::TaskUpdated(it) => status(&it.status.payload).into_iter().collect(),
        Event::TaskLaunched(it) => {
            task(&it.payload).into_iter().chain(executor(&it.new_executor)).collect()
        }
        Event::GroupLaunched(it) => {
            let tasks = it.tasks.iter().filter_map(|it| task(&it.payload));
            executor(&it.new_executor).into_iter().chain(tasks).collect()
        }
        _ => Vec::new(),
    }
}

/// Decodes a payload. Returns `None` if it is empty or malformed.
fn read<M: Message + Default + Serialize>(
    name: &'static str,
    payload: &[u8],
) -> Option<EmbeddedMessage> {
    let message = M::decode(payload).ok().filter(|_| !payload.is_empty())?;
    let mut json = serde_json::to_value(message).ok()?;
    protocol::redact::json(&mut json);
    Some((name, json))
}
