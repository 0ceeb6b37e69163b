//! Custom executors in `/state` and `/frameworks`.

use protocol::redact::redacted;
use protocol::v1::executor_info;
use protocol::v1::{CommandInfo, Environment, ExecutorInfo, Label};
use serde::Serialize;
use statemachine::State;
use statemachine::framework::Framework;
use statemachine::task::Executor;

use super::resources::flat;
use crate::wire::convert::task;

#[derive(Serialize)]
pub(super) struct ExecutorView {
    executor_id: String,
    name: String,
    framework_id: String,
    slave_id: String,
    command: Command,
    resources: serde_json::Value,
    role: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Vec<Label>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    r#type: Option<&'static str>,
}

#[derive(Serialize)]
struct Command {
    #[serde(skip_serializing_if = "Option::is_none")]
    shell: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    argv: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    environment: Option<Environment>,
    uris: Vec<Uri>,
}

#[derive(Serialize)]
struct Uri {
    value: String,
    executable: bool,
}

impl ExecutorView {
    pub(super) fn of(state: &State, framework: &Framework, it: &Executor) -> Self {
        let info: ExecutorInfo = redacted(task::write_executor(it));
        let kind = info.r#type.and_then(|kind| executor_info::Type::try_from(kind).ok());
        Self {
            executor_id: info.executor_id.value,
            name: info.name.unwrap_or_default(),
            framework_id: framework.wire_id.to_string(),
            slave_id: state.agent_text(it.key.agent),
            command: Command::of(info.command.unwrap_or_default()),
            resources: serde_json::to_value(flat(&it.resources)).unwrap_or_default(),
            role: it.role.to_string(),
            labels: info.labels.map(|labels| labels.labels),
            r#type: kind.map(|kind| kind.as_str_name()),
        }
    }
}

impl Command {
    fn of(info: CommandInfo) -> Self {
        let uri = |uri: protocol::v1::command_info::Uri| Uri {
            executable: uri.executable(),
            value: uri.value,
        };
        Self {
            shell: info.shell,
            value: info.value,
            argv: info.arguments,
            environment: info.environment,
            uris: info.uris.into_iter().map(uri).collect(),
        }
    }
}
