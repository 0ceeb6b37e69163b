//! Renders a task's command, artifacts and environment.

use std::collections::BTreeMap;

use protocol::v1::environment::{Variable, variable};
use protocol::v1::{self, command_info};
use serde_json::Value;

use super::Rendering;
use crate::json::{Fields, timestamp};

/// Longer labels are not copied to the environment, as in Marathon.
const LABEL_BYTES_MAX: usize = 512;

/// Builds a shell command if there is one, and otherwise runs the argument list.
pub(super) fn invocation(shell: &Value, arguments: &Value) -> v1::CommandInfo {
    let arguments: Vec<String> = arguments.items().iter().map(|it| it.text().to_owned()).collect();
    let value = shell.as_str().map(str::to_owned).or_else(|| arguments.first().cloned());
    v1::CommandInfo {
        shell: Some(shell.is_string()),
        value,
        arguments,
        ..v1::CommandInfo::default()
    }
}

pub(super) fn of_task(rendering: &Rendering<'_>, task: &Value, id: &str) -> v1::CommandInfo {
    let mut command = invocation(&task["cmd"], &task["args"]);
    // With an image, the arguments go to its entrypoint.
    if !task["container"]["docker"].is_null()
        && !task["cmd"].is_string()
        && !task["overrideEntrypoint"].flag()
    {
        command.value = None;
    }
    let uri = |it: &Value| command_info::Uri {
        value: it["uri"].text().to_owned(),
        executable: it["executable"].as_bool(),
        extract: it["extract"].as_bool(),
        cache: it["cache"].as_bool(),
        output_file: it["destPath"].as_str().map(str::to_owned),
    };
    let mut generated = generated(rendering, task, id);
    generated.retain(|name, _| task["env"][name].is_null());
    let plain =
        |name: String, value: String| Variable { name, value: Some(value), ..Variable::default() };
    let own = task["env"].entries().map(|(name, value)| match value.get("secret") {
        None => plain(name.clone(), value.text().to_owned()),
        Some(entry) => Variable {
            name: name.clone(),
            r#type: Some(variable::Type::Secret as i32),
            secret: Some(rendering.secret(entry)),
            value: None,
        },
    });
    let variables =
        generated.into_iter().map(|(name, value)| plain(name, value)).chain(own).collect();
    v1::CommandInfo {
        uris: task["fetch"].items().iter().map(uri).collect(),
        environment: Some(v1::Environment { variables }),
        user: task["user"].as_str().map(str::to_owned),
        ..command
    }
}

/// Returns the variables that Marathon sets.
fn generated(rendering: &Rendering<'_>, task: &Value, id: &str) -> BTreeMap<String, String> {
    let mut variables = BTreeMap::new();
    let mut set = |name: &str, value: String| drop(variables.insert(name.to_owned(), value));
    set("HOST", rendering.hostname.to_owned());
    set("MESOS_TASK_ID", id.to_owned());
    set("MARATHON_APP_ID", rendering.launch.service.to_string());
    set("MARATHON_APP_VERSION", timestamp(rendering.launch.version.at));
    if let Some(image) = task["container"]["docker"]["image"].as_str() {
        set("MARATHON_APP_DOCKER_IMAGE", image.to_owned());
    }
    let prefix = if rendering.is_pod() { "MARATHON_CONTAINER" } else { "MARATHON_APP" };
    for name in ["cpus", "mem", "disk", "gpus"] {
        set(&format!("{prefix}_RESOURCE_{}", variable_name(name)), task[name].to_string());
    }
    let is_short = |(key, value): &(&String, &Value)| {
        key.len() < LABEL_BYTES_MAX && value.text().len() < LABEL_BYTES_MAX
    };
    let labels: Vec<_> = task["labels"]
        .entries()
        .filter(is_short)
        .map(|(key, it)| (variable_name(key), it))
        .collect();
    set(
        "MARATHON_APP_LABELS",
        labels.iter().map(|(key, _)| key.as_str()).collect::<Vec<_>>().join(" "),
    );
    for (key, value) in labels {
        set(&format!("MARATHON_APP_LABEL_{key}"), value.text().to_owned());
    }
    if rendering.is_pod() {
        set("MARATHON_CONTAINER_ID", task["name"].text().to_owned());
    }
    for (index, port) in rendering.ports.iter().enumerate() {
        let (name, number) = (
            port.endpoint.name.as_deref().map(variable_name),
            port.host.unwrap_or(port.container).to_string(),
        );
        match name {
            Some(name) if rendering.is_pod() => {
                set(&format!("ENDPOINT_{name}"), number.clone());
                if port.host.is_some() {
                    set(&format!("EP_HOST_{name}"), number);
                }
                set(&format!("EP_CONTAINER_{name}"), port.container.to_string());
            }
            name => {
                let declared =
                    port.endpoint.container.or(port.endpoint.service).map(|it| it.to_string());
                for suffix in name.into_iter().chain(declared) {
                    set(&format!("PORT_{suffix}"), number.clone());
                }
                set(&format!("PORT{index}"), number);
            }
        }
    }
    let numbers: Vec<String> =
        rendering.ports.iter().map(|it| it.host.unwrap_or(it.container).to_string()).collect();
    if let Some(first) = numbers.first().filter(|_| !rendering.is_pod()) {
        set("PORT", first.clone());
        set("PORTS", numbers.join(","));
    }
    variables
}

fn variable_name(text: &str) -> String {
    text.chars()
        .map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' })
        .collect()
}
