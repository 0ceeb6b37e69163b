//! The validation rules that relate several fields.

use std::collections::BTreeSet;

use serde_json::Value;

use super::shape::Shape;
use crate::error::Report;
use crate::json::Fields;

pub(super) fn check(shape: &Shape<'_>, path: &str, report: &mut Report) {
    let mut error = |field: String, cause: &str| report.error(format!("{path}{field}"), cause);
    check_networks(shape, &mut error);
    check_ports(shape, &mut error);
    check_policy(shape, &mut error);
    for (index, task) in shape.tasks.iter().enumerate() {
        let mut error = |field: String, cause: &str| error(shape.task_path(index, &field), cause);
        check_command(shape, task, &mut error);
        check_volumes(shape, task, &mut error);
        check_probes(shape, task, &mut error);
    }
}

type Errors<'a> = &'a mut dyn FnMut(String, &str);

fn check_networks(shape: &Shape<'_>, error: Errors<'_>) {
    let networks = shape.document["networks"].items();
    for (index, network) in networks.iter().enumerate() {
        if network["mode"] != "container" && networks.len() > 1 {
            error(format!("/networks({index})/mode"), "only container networks can be combined");
        } else if (network["mode"] == "container") == network["name"].text().is_empty() {
            error(
                format!("/networks({index})/name"),
                "is required for mode container, and not allowed otherwise",
            );
        }
    }
    if networks.len() > 1 && shape.document["container"]["type"] == "DOCKER" {
        error("/networks".into(), "a DOCKER container can join only one network");
    }
}

fn check_ports(shape: &Shape<'_>, error: Errors<'_>) {
    let (mut names, mut hosts, mut services) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for endpoint in &shape.endpoints {
        let path = &endpoint.path;
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        if endpoint
            .name
            .as_ref()
            .is_some_and(|it| it.is_empty() || !it.chars().all(is_allowed) || !names.insert(it))
        {
            error(
                format!("{path}/name"),
                "must be unique, and consist of letters, digits and hyphens",
            );
        }
        if endpoint.host.is_some_and(|it| it != 0 && !hosts.insert(it))
            || endpoint.service.is_some_and(|it| !services.insert(it))
        {
            error(path.clone(), "repeats an earlier port");
        }
        if endpoint.host.is_none() && endpoint.container.is_none() {
            error(path.clone(), "must have a containerPort or a hostPort");
        }
    }
}

fn check_policy(shape: &Shape<'_>, error: Errors<'_>) {
    let (policy, extensions) = (&*shape.policy, &shape.document["mesolith"]);
    let unreachable = &policy["unreachableStrategy"];
    if unreachable["expungeAfterSeconds"].number() < unreachable["inactiveAfterSeconds"].number() {
        error(
            shape.policy_path("unreachableStrategy/expungeAfterSeconds"),
            "must be at least inactiveAfterSeconds",
        );
    }
    if extensions["autoRollback"].flag() && extensions["deadlineSeconds"].is_null() {
        error("/mesolith/autoRollback".into(), "requires deadlineSeconds");
    }
    if shape.persistent_volumes().is_empty() {
        return;
    }
    if policy["upgradeStrategy"]["maximumOverCapacity"].number() > 0.0 {
        error(
            shape.policy_path("upgradeStrategy/maximumOverCapacity"),
            "must be 0 with persistent volumes",
        );
    }
    if unreachable.is_object() {
        error(
            shape.policy_path("unreachableStrategy"),
            "must be \"disabled\" with persistent volumes",
        );
    }
}

fn check_command(shape: &Shape<'_>, task: &Value, error: Errors<'_>) {
    let (has_shell, has_arguments) =
        (!task["cmd"].text().is_empty(), !task["args"].items().is_empty());
    let docker = &task["container"]["docker"];
    if has_shell && has_arguments {
        error("cmd".into(), "cannot be combined with an argument list");
    } else if !has_shell && !has_arguments && docker.is_null() {
        error("cmd".into(), "a command, an argument list or an image is required");
    }
    if !docker.is_null() && docker["image"].text().is_empty() {
        error("container/docker/image".into(), "must not be empty");
    }
    if task["container"]["type"] == "MESOS"
        && (docker["privileged"].flag() || !docker["parameters"].items().is_empty())
    {
        error("container/docker".into(), "privileged and parameters require type DOCKER");
    }
    if task["container"]["type"] == "DOCKER" && !docker["pullConfig"].is_null() {
        error("container/docker/pullConfig".into(), "requires type MESOS");
    }
    if docker["parameters"].items().iter().any(|it| it["key"] == "name") {
        error("container/docker/parameters".into(), "must not set the container's name");
    }
    if task["cpus"].number() < 0.001 && task["mem"].number() < 0.001 {
        error("cpus".into(), "cpus or mem must be at least 0.001");
    }
    for (name, limit) in task["resourceLimits"].entries() {
        if task[name].number() < 0.001 || limit.as_f64().is_some_and(|it| it < task[name].number())
        {
            error(
                format!("resourceLimits/{name}"),
                "must be at least the requested amount, which must not be 0",
            );
        }
    }
    for (name, value) in task["env"].entries() {
        if name.is_empty() || name.contains(['=', '\0']) {
            error(format!("env/{name}"), "the name must not be empty or contain '='");
        }
        check_secret(shape, &value["secret"], format!("env/{name}"), error);
    }
    check_secret(
        shape,
        &docker["pullConfig"]["secret"],
        "container/docker/pullConfig".into(),
        error,
    );
}

fn check_secret(shape: &Shape<'_>, name: &Value, field: String, error: Errors<'_>) {
    if name.as_str().is_some_and(|name| shape.document["secrets"][name]["source"].text().is_empty())
    {
        error(field, "must refer to an entry of secrets");
    }
}

fn check_volumes(shape: &Shape<'_>, task: &Value, error: Errors<'_>) {
    let mut paths = BTreeSet::new();
    for (index, volume) in task["container"]["volumes"].items().iter().enumerate() {
        let (field, path) = (format!("container/volumes({index})"), volume["containerPath"].text());
        let sources = ["hostPath", "persistent", "external", "secret", "parentPath"];
        if sources.iter().filter(|it| !volume[**it].is_null()).count() != 1 {
            error(
                field.clone(),
                "must have exactly one of hostPath, persistent, external and secret",
            );
        }
        if path.is_empty() || !paths.insert(path) {
            error(field.clone(), "its path in the container must be unique and not empty");
        }
        let is_plain = path.len() <= 63
            && path.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        if !volume["persistent"].is_null()
            && (!is_plain || path.starts_with('.') || volume["mode"] != "RW")
        {
            let cause = "a persistent volume must be RW, and its containerPath a plain name such as \"data\"; a second \
                         volume with that hostPath mounts it at an absolute path";
            error(field.clone(), cause);
        }
        if !volume["external"].is_null() && volume["external"]["options"]["dvdi/driver"].is_null() {
            error(format!("{field}/external/options"), "must have dvdi/driver");
        }
        check_secret(shape, &volume["secret"], format!("{field}/secret"), error);
    }
}

fn check_probes(shape: &Shape<'_>, task: &Value, error: Errors<'_>) {
    for list in ["healthChecks", "readinessChecks"] {
        if task[list].items().len() > 1 {
            error(
                list.into(),
                "is not supported with more than one item: the agent runs one check of each kind per task",
            );
        }
    }
    if let Some(check) = task["healthChecks"].get(0) {
        let command = &check["command"];
        if check["protocol"] == "COMMAND"
            && command["value"].text().is_empty()
            && command["argv"].items().is_empty()
        {
            error("healthChecks(0)/command".into(), "is required");
        }
        if check["port"].is_null()
            && check["portIndex"].as_u64().is_some_and(|it| it >= shape.endpoints.len() as u64)
        {
            error("healthChecks(0)/portIndex".into(), "must refer to a declared port");
        }
    }
    if let Some(check) = task["readinessChecks"].get(0) {
        if shape.endpoints.iter().all(|it| it.name.as_deref() != check["portName"].as_str()) {
            error("readinessChecks(0)/portName".into(), "must be the name of a declared port");
        }
        if !check["path"].text().starts_with('/') {
            error("readinessChecks(0)/path".into(), "must start with '/'");
        }
    }
}
