//! Converts the path of a typed field to its path in an app or pod, for errors.

use scheduler_admission::json::Fields;
use scheduler_core::model::Kind;

use super::shape::Shape;

/// The starts of typed fields of a container, and their names in an app.
const TASK_FIELDS: [(&str, &str); 8] = [
    ("linux/ipc", "container/linuxInfo/ipcInfo"),
    ("command", "cmd"),
    ("environment", "env"),
    ("image/name", "container/docker/image"),
    ("image/pullSecret", "container/docker/pullConfig"),
    ("image", "container/docker"),
    ("resources/", ""),
    ("limits", "resourceLimits"),
];
const POLICY_FIELDS: [(&str, &str); 5] = [
    ("placement/constraints", "constraints"),
    ("placement/avoidsUnreserved", "acceptedResourceRoles"),
    ("update/maximumSurge", "upgradeStrategy/maximumOverCapacity"),
    ("unreachable/replace/expungeAfter", "unreachableStrategy/expungeAfterSeconds"),
    ("unreachable", "unreachableStrategy"),
];
const OTHER_FIELDS: [(&str, &str); 4] = [
    ("placement/", ""),
    ("update/", "mesolith/"),
    ("template/network", "networks"),
    ("template/", ""),
];

pub(super) fn path(shape: &Shape<'_>, field: &str) -> String {
    if let Some((task, rest)) = indexed(field, "template/containers") {
        return shape.task_path(task, &in_task(shape, task, rest.trim_start_matches('/')));
    }
    if let Some((index, rest)) = indexed(field, "template/volumes") {
        let list = if shape.kind == Kind::App { "container/volumes" } else { "volumes" };
        let volumes = shape.document.pointer(&format!("/{list}")).map_or(&[][..], Fields::items);
        let mut persistent = (0..volumes.len()).filter(|it| !volumes[*it]["persistent"].is_null());
        let rest = rest.replace("/constraints", "/persistent/constraints");
        return format!("/{list}({}){rest}", persistent.nth(index).unwrap_or(index));
    }
    match renamed(field, &POLICY_FIELDS) {
        Some(field) => shape.policy_path(&field),
        None => format!("/{}", renamed(field, &OTHER_FIELDS).as_deref().unwrap_or(field)),
    }
}

/// Returns the name in an app of a container's field.
fn in_task(shape: &Shape<'_>, task: usize, field: &str) -> String {
    if let Some((index, rest)) = indexed(field, "mounts") {
        let volumes =
            shape.tasks.get(task).map_or(&[][..], |it| it["container"]["volumes"].items());
        let mut mounts = (0..volumes.len()).filter(|it| volumes[*it]["persistent"].is_null());
        return format!("container/volumes({}){rest}", mounts.nth(index).unwrap_or(index));
    }
    if let Some(rest) = field.strip_prefix("ports") {
        let list = match shape.kind {
            Kind::Pod => "endpoints",
            Kind::App if shape.document["portDefinitions"].is_null() => "container/portMappings",
            Kind::App => "portDefinitions",
        };
        return format!("{list}{rest}");
    }
    if let Some(rest) = field.strip_prefix("artifacts").filter(|_| shape.kind == Kind::App) {
        return format!("fetch{rest}");
    }
    if field.starts_with("readinessChecks") {
        return field.replace("/port", "/portName");
    }
    renamed(field, &TASK_FIELDS)
        .unwrap_or_else(|| field.replace("/probe/port", "/portIndex").replace("/probe", ""))
}

/// Splits `list(index)rest`.
fn indexed<'a>(field: &'a str, list: &str) -> Option<(usize, &'a str)> {
    let (index, rest) = field.strip_prefix(list)?.strip_prefix('(')?.split_once(')')?;
    Some((index.parse().ok()?, rest))
}

fn renamed(field: &str, names: &[(&str, &str)]) -> Option<String> {
    names.iter().find_map(|(from, to)| Some(format!("{to}{}", field.strip_prefix(from)?)))
}
