//! Translates bind mounts of paths on the agent, and keeps their users on the agent that has the files.

use std::collections::BTreeMap;
use std::path::Path;

use scheduler_core::template::{GroupVolume, Mount, MountSource};

use super::application::Kind;
use super::context::{Context, Draft};
use super::names::BIND_SUFFIX;
use crate::model::RELATIVE;
use crate::node::Node;

/// The paths that every agent has, and that hold no data of a service.
const SYSTEM_PATHS: [&str; 9] = [
    "/proc",
    "/sys",
    "/dev",
    "/run",
    "/var/run",
    "/lib/modules",
    "/etc/localtime",
    "/etc/timezone",
    "/etc/ssl",
];
/// Where a container has the empty volume that keeps it on its agent.
const ANCHOR_PATH: &str = "/.mesolith";

/// Returns whether the source of a bind mount is on the caller's host, and not on an agent.
pub(super) fn is_local(context: &Context<'_>, mount: &Node) -> bool {
    let directory = &context.project.directory;
    mount.get(RELATIVE).is_some()
        || directory != "/" && Path::new(mount.str_of("source")).starts_with(directory)
}

fn is_system(path: &str) -> bool {
    SYSTEM_PATHS.iter().any(|it| Path::new(path).starts_with(it))
}

/// Translates the bind mount of a path on the agent.
pub(super) fn host(context: &mut Context<'_>, draft: &mut Draft<'_>, mount: &Node, path: &str) {
    let propagation = mount.get("bind").and_then(|it| it.get("propagation"));
    if let Some(it) = propagation.filter(|it| it.as_str().ends_with("shared")) {
        context.error(it, "not supported; remove it");
    }
    if !is_system(path) {
        draft.is_exclusive |= !mount.is_set("read_only");
        draft.host_paths.push((path.into(), mount.clone()));
    }
    draft.show(mount, MountSource::Host(path.into()));
}

/// Gives a service with paths of the agent a group volume, unless it has its own placement. Otherwise its next instance
/// could start on another agent, with empty directories.
pub(super) fn anchor<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    let is_placed = !draft.service.placement.constraints.is_empty() || draft.is_global();
    if draft.host_paths.is_empty() || is_placed {
        return;
    }
    let is_written = |it: &Node| {
        it.str_of("type") == "bind"
            && !(it.is_set("read_only") || is_local(context, it) || is_system(it.str_of("source")))
    };
    let writes = draft.host_paths.iter().any(|(_, it)| !it.is_set("read_only"));
    let is_anchored =
        writes || context.services.values().flat_map(|it| it.items_of("volumes")).any(is_written);
    for (path, mount) in &draft.host_paths {
        let message = if is_anchored {
            format!(
                "{path} is on one agent, which all services with such paths stay on; to choose it, add a placement constraint"
            )
        } else {
            format!("{path} must be on every agent; use a relative path, or a placement constraint")
        };
        context.warn(mount, message);
    }
    if is_anchored {
        let exclusive = writes
            && draft.kind == Kind::Service
            && draft.instances() <= 1
            && draft.service.update.maximum_surge == Some(0.0);
        let (group, name) = (context.names.group(), format!("host-paths{BIND_SUFFIX}"));
        let volume =
            GroupVolume { group, name, size: 1, exclusive, no_copy: true, seed: BTreeMap::new() };
        let (path, source) = (ANCHOR_PATH.into(), MountSource::Group(Box::new(volume)));
        draft.container.mounts.push(Mount { path, source, read_only: true, mode: None });
    }
}
