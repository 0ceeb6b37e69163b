//! Names the fields of Mesos's messages in refusals.

use crate::error::FieldError;

/// The field of a `TaskInfo` that each field of a container comes from. The first match applies.
const ORIGINS: [(&str, &str); 13] = [
    ("image/privileged", "container.docker.privileged"),
    ("image/parameters", "container.docker.parameters"),
    ("image/pullSecret", "container.mesos.image.docker.config"),
    ("image/name", "container.image"),
    ("image", "container.image"),
    ("artifacts", "command.uris"),
    ("environment", "command.environment"),
    ("user", "command.user"),
    ("mounts", "container.volumes"),
    ("linux", "container.linux_info"),
    ("healthChecks", "health_check"),
    ("network", "container.network_infos"),
    ("volumes", "resources.disk.volume"),
];

/// What a template was translated from.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Task,
    /// A task's custom executor.
    Executor,
    Group,
}

/// Collects the fields that a template cannot express.
#[derive(Debug, Default)]
pub(super) struct Fields {
    /// Starts the path of each field, such as `tasks[1].`.
    pub(super) prefix: String,
    pub(super) refused: Vec<FieldError>,
}

impl Fields {
    pub(super) fn refuse(&mut self, field: &str, cause: impl Into<String>) {
        let path = format!("{}{field}", self.prefix);
        self.refused.push(FieldError { path, message: cause.into() });
    }

    /// Refuses those of the fields in a message that are set.
    pub(super) fn unsupported(&mut self, message: &str, fields: &[(&str, bool)]) {
        for (field, _) in fields.iter().filter(|(_, is_set)| *is_set) {
            let cause = "a namespace's containers do not support it; remove it";
            self.refuse(&format!("{message}{field}"), cause);
        }
    }
}

/// Converts the path of a template's field, such as `template/containers(1)/mounts(0)`, to `tasks[1].container.volumes[0]`.
pub(super) fn locate(path: &str, kind: Kind) -> String {
    let path = path.strip_prefix("template/").unwrap_or(path);
    let container = path.strip_prefix("containers(").and_then(|rest| rest.split_once(")/"));
    let field =
        container.map_or_else(|| path.strip_prefix("pod/").unwrap_or(path), |(_, field)| field);
    let owner = match (kind, container) {
        (Kind::Task, _) => String::new(),
        (Kind::Group, Some((index, _))) => format!("tasks[{index}]."),
        (Kind::Group | Kind::Executor, _) => "executor.".to_owned(),
    };
    let mut origins = ORIGINS.iter();
    let origin = origins.find_map(|(own, origin)| Some((*origin, field.strip_prefix(own)?)));
    let (origin, rest) = origin.unwrap_or(("", field));
    format!("{owner}{origin}{}", rest.replace('(', "[").replace(')', "]").replace('/', "."))
}
