//! Translates bind mounts of paths on the agent, and keeps their users on the agent that has the files.

use std::path::Path;

use scheduler_core::template::{Disk, GroupVolume, Mount, MountSource, Rule, Volume};

use super::application::Kind;
use super::context::{Context, Draft, EXTENSION};
use super::existing::Backing;
use super::identity::{ANCHOR_PREFIX, anchors, describe, group_name};
use super::names::{BIND_SUFFIX, label};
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
pub(super) const ANCHOR_PATH: &str = "/.mesolith";

/// Returns whether the source of a bind mount is on the caller's host, and not on an agent.
pub(super) fn is_local(context: &Context<'_>, mount: &Node) -> bool {
    context.binds.get(mount.str_of("source")).is_some_and(|it| *it != Backing::Host)
}

/// Returns the path that a volume of the local driver binds.
pub(super) fn bound_device(volume: &Node) -> Option<&str> {
    let options =
        volume.get("driver_opts").filter(|_| ["", "local"].contains(&volume.str_of("driver")))?;
    options
        .str_of("o")
        .split(',')
        .any(|it| it == "bind" || it == "rbind")
        .then(|| options.str_of("device"))
}

fn is_system(path: &str) -> bool {
    SYSTEM_PATHS.iter().any(|it| Path::new(path).starts_with(it))
}

/// Translates the bind mount of a path on the agent.
pub(super) fn host<'a>(
    context: &mut Context<'a>,
    draft: &mut Draft<'_>,
    mount: &'a Node,
    path: &str,
) {
    let propagation = mount.get("bind").and_then(|it| it.get("propagation"));
    if let Some(it) = propagation.filter(|it| it.as_str().ends_with("shared")) {
        context.error(it, "not supported; remove it");
    }
    if !is_system(path) {
        draft.is_exclusive |= !mount.is_set("read_only");
        let own = context.extension(mount, &["seed", "shared", "size"]);
        if context.flag(own, "shared") != Some(true) {
            draft.host_paths.push((path.into(), mount.clone()));
        }
    }
    draft.show(mount, MountSource::Host(path.into()));
}

/// Returns whether a mount writes to data that only one agent has.
fn is_written(context: &Context<'_>, mount: &Node) -> bool {
    let source = mount.str_of("source");
    let path = match mount.str_of("type") {
        "bind" if !is_local(context, mount) => Some(source),
        "volume" => context.resource("volumes", source).and_then(bound_device),
        _ => None,
    };
    let is_shared = mount.get(EXTENSION).is_some_and(|it| it.str_of("shared") == "true");
    path.is_some_and(|it| !(is_system(it) || is_shared || mount.is_set("read_only")))
}

/// Returns whether a rule distributes instances, instead of selecting agents.
fn spreads(rule: &Rule) -> bool {
    ["UNIQUE", "MAX_PER", "GROUP_BY"].contains(&rule.operator.as_str())
}

/// Gives a service with paths of the agent an empty volume, unless it names its agent. Otherwise its next instance could
/// start on another agent, with empty directories.
pub(super) fn anchor<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    let run = context.target.one_off.as_ref().filter(|_| draft.kind == Kind::Run);
    let name = run.map_or(draft.name, |it| it.service.as_str());
    let (deployed, rules) =
        (context.deployed_at(name, ANCHOR_PATH), &draft.service.placement.constraints);
    // A service with instances cannot lose its last volume.
    if draft.kind == Kind::Service && matches!(deployed, Some(MountSource::Volume(_))) {
        return anchor_each(draft);
    }
    let names_agent = rules.iter().any(|it| it.field == "hostname" && it.operator == "IS");
    if draft.host_paths.is_empty() || names_agent || draft.is_global() {
        return;
    }
    let writes = draft.host_paths.iter().any(|(_, it)| !it.is_set("read_only"));
    let is_spread = draft.instances() > 1 && !rules.is_empty();
    let mut all = context.services.values().flat_map(|it| it.items_of("volumes"));
    let has_data = writes
        || deployed.is_some()
        || !is_spread && rules.iter().all(spreads) && all.any(|it| is_written(context, it));
    let effect = if !has_data && !rules.is_empty() {
        return;
    } else if !has_data {
        "must be on every agent; use a relative path, or a placement constraint"
    } else if !is_spread || deployed.is_some() {
        anchor_all(context, draft, name, writes);
        "is on one agent, which the service stays on; to choose it, add a constraint on node.hostname"
    } else if draft.kind == Kind::Service && context.deployed(name).is_none() {
        anchor_each(draft);
        "is separate on each agent, and each instance stays on its own"
    } else {
        "is separate on each agent, and an instance can move; those of a service stay after `down` and `up`"
    };
    for (path, mount) in &draft.host_paths {
        context.warn(mount, format!("{path} {effect}"));
    }
}

/// Keeps each instance on its own agent.
fn anchor_each(draft: &mut Draft<'_>) {
    let name = ANCHOR_PREFIX.to_owned();
    let (path, source) = (ANCHOR_PATH.into(), MountSource::Volume(name.clone()));
    draft.container.mounts.push(Mount { path, source, read_only: true, mode: None });
    let volume =
        Volume { name, size: 1, max_size: None, disk: Disk::Root, constraints: Vec::new() };
    draft.service.template.volumes.push(volume);
}

fn own_anchor(service: &str) -> String {
    format!("{ANCHOR_PREFIX}.{:.40}{BIND_SUFFIX}", label(service))
}

/// Returns whether an anchor belongs to a service of the files, and was not left by `down` or a rename.
fn is_taken(context: &Context<'_>, anchor: &str) -> bool {
    context.project.service_names.iter().any(|name| {
        own_anchor(name) == anchor
            || context
                .deployed_at(name, ANCHOR_PATH)
                .and_then(group_name)
                .is_some_and(|it| it == anchor)
    })
}

/// Keeps all instances on one agent: that of the other services with host paths, unless it selects or already has its own.
fn anchor_all(context: &Context<'_>, draft: &mut Draft<'_>, service: &str, writes: bool) {
    let existing = &context.target.existing;
    let paths: Vec<&str> = draft.host_paths.iter().map(|(path, _)| path.as_str()).collect();
    let has_path = |it: &Mount| matches!(&it.source, MountSource::Host(path) if paths.contains(&path.as_str()));
    let running = context.deployed(service).filter(|it| writes && it.mounts.iter().any(has_path));
    let host = running.and_then(|it| it.host.clone()).filter(|_| !existing.has_older_masters);
    let own = own_anchor(service);
    let (name, host) = match context.deployed_at(service, ANCHOR_PATH) {
        Some(MountSource::Group(it)) if context.has_volume(&it.name) => {
            (it.name.clone(), it.host.clone())
        }
        Some(MountSource::Group(it)) => (it.name.clone(), host),
        _ if host.is_some() || context.has_volume(&own) => (own, host),
        _ => {
            let selects = !draft.service.placement.constraints.iter().all(spreads);
            let known = existing.volumes.keys().find(|name| {
                paths.iter().any(|it| anchors(existing, name, it))
                    && !(selects && is_taken(context, name))
            });
            let new = if selects { own } else { format!("{ANCHOR_PREFIX}{BIND_SUFFIX}") };
            (known.cloned().unwrap_or(new), None)
        }
    };
    let exclusive = writes
        && draft.kind == Kind::Service
        && draft.instances() <= 1
        && draft.service.update.maximum_surge == Some(0.0);
    // Any of its users may create it, so all give it the same origin.
    let is_common = name == format!("{ANCHOR_PREFIX}{BIND_SUFFIX}");
    let all = context.binds.iter().filter(|(path, it)| **it == Backing::Host && !is_system(path));
    let paths = if is_common { all.map(|(path, _)| *path).collect() } else { paths };
    let volume = GroupVolume {
        exclusive,
        no_copy: true,
        host,
        ..describe(context, &name, &paths.join(":"))
    };
    let (path, source) = (ANCHOR_PATH.into(), MountSource::Group(Box::new(volume)));
    draft.container.mounts.push(Mount { path, source, read_only: true, mode: None });
}
