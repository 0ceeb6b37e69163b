//! Translates bind mounts of paths on the agent, and keeps their users on the agent that has the files.

use scheduler_core::template::{
    Disk, GroupVolume, Lifecycle, Mount, MountSource, Rule, Template, Volume, VolumeKind,
    is_system_path,
};

use super::application::Kind;
use super::context::{Context, Draft, EXTENSION, add};
use super::existing::{Backing, Home};
use super::identity::{ANCHOR_PREFIX, anchors, describe, group_name};
use super::index::User;
use super::names::{label, name_of_kind};
use super::volumes::users;
use crate::node::Node;

/// Where a container has the empty volume that keeps it on its agent.
pub(super) const ANCHOR_PATH: &str = "/.mesolith";

/// The instances that may write to a host path together.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sharing {
    None,
    /// Those on one agent. Each agent has its own files there.
    OneHost,
    /// Every agent has the same files there.
    AllHosts,
}

impl Sharing {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "false" => Some(Self::None),
            "host" => Some(Self::OneHost),
            "true" => Some(Self::AllHosts),
            _ => None,
        }
    }
}

/// Returns whether an agent can get several instances of a service, now or when it is scaled.
fn can_have_neighbors(draft: &Draft<'_>) -> bool {
    let placement = draft.node.get("deploy").and_then(|it| it.get("placement"));
    (draft.kind == Kind::Service || draft.kind == Kind::Step && draft.instances() > 1)
        && !draft.is_global()
        && placement.is_none_or(|it| it.str_of("max_replicas_per_node") != "1")
}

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

impl Home {
    /// Describes a deployed service from the hostnames of its instances, unless it writes to no path of the agent.
    pub fn of<'a>(
        service: &str,
        (template, lifecycle): (&Template, &Lifecycle),
        running: impl Iterator<Item = &'a str>,
    ) -> Option<Self> {
        let paths: Vec<String> = template.written_host_paths().map(str::to_owned).collect();
        let mut hosts: Vec<String> =
            running.filter(|it| !it.is_empty()).map(str::to_owned).collect();
        // Only the scheduler knows the hosts of a service without `keeps_containers` that is between two instances.
        let is_between =
            hosts.is_empty() && !lifecycle.keeps_containers && template.has_unanchored_host_paths();
        let declared = lifecycle.homes.clone().or_else(|| is_between.then(Vec::new));
        let idle: Vec<_> =
            declared.iter().flatten().filter(|it| !hosts.contains(it)).cloned().collect();
        hosts.extend(idle);
        (!paths.is_empty() || declared.is_some()).then(|| Self {
            service: service.into(),
            paths,
            hosts,
            declared,
        })
    }
}

/// Returns where a service has the files of its host paths: under its own name, or one that the files no longer have.
fn home<'a>(context: &Context<'a>, draft: &Draft<'_>, service: &str) -> Option<&'a Home> {
    let (homes, id) = (&context.target.existing.homes, context.names.service(service));
    let ids =
        || context.project.service_names.iter().map(|name| context.names.service(name)).collect();
    let is_former = |home: &&Home| {
        !context.index.service_ids.get_or_init(ids).contains(&home.service)
            && draft.host_paths.iter().any(|(path, _)| home.paths.contains(path))
    };
    homes.iter().find(|home| home.service == id).or_else(|| homes.iter().find(is_former))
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
    if let Some(it) = mount.get("bind").and_then(|it| it.get("create_host_path"))
        && it.as_str() == "false"
    {
        add(&mut draft.container.required_paths, path.into());
    }
    if !is_system_path(path) {
        draft.is_exclusive |= !mount.is_set("read_only");
        let own = context.extension(mount, &["backup", "seed", "shared", "size"]);
        let sharing = context.setting(own, ("shared", "true, false or host"), Sharing::parse);
        let is_shared = sharing == Some(Sharing::AllHosts);
        if sharing.is_some_and(|it| it != Sharing::None) && can_have_neighbors(draft) {
            add(&mut draft.container.shared_paths, path.into());
        }
        if !is_shared {
            draft.host_paths.push((path.into(), mount.clone()));
        }
        // A snapshot must pause every writer.
        let is_requested = |(_, it): &User<'_>| {
            it.get(EXTENSION).is_some_and(|own| own.str_of("backup") == "true")
        };
        let is_saved = context.flag(own, "backup") == Some(true)
            || !mount.is_set("read_only") && users(context, mount).iter().any(is_requested);
        if is_saved {
            back_up(context, draft, (mount, path), is_shared);
        }
    }
    draft.show(mount, MountSource::Host(path.into()));
}

/// Mounts the empty volume that stands for a host path in backups.
fn back_up(
    context: &mut Context<'_>,
    draft: &mut Draft<'_>,
    (mount, path): (&Node, &str),
    is_shared: bool,
) {
    let (name, existing) = (name_of_kind(path, VolumeKind::HostPath), &context.target.existing);
    let other = context.volumes.entry(name.clone()).or_insert_with(|| path.into()).clone();
    let is_spread = draft.instances() > 1
        && draft.node.get("deploy").is_some_and(|it| it.get("placement").is_some());
    let obstacle = if mount.is_set("read_only") {
        "this mount is read-only; set `backup` on a writable one"
    } else if is_shared || draft.is_global() || is_spread {
        "several agents have it; use a named volume, or back it up in another way"
    } else if other != path || existing.origin(&name).is_some_and(|it| it != path) {
        "another path has the same name on the cluster; rename one"
    } else {
        let (kind, origin) = (Some(VolumeKind::HostPath), Some(path.to_owned()));
        let volume = describe(context, &name, VolumeKind::HostPath, path);
        let volume = GroupVolume { kind, origin, no_copy: true, ..volume };
        let (path, source) = (format!("{ANCHOR_PATH}-{name}"), MountSource::Group(volume.into()));
        return add(
            &mut draft.container.mounts,
            Mount { path, source, read_only: true, mode: None, owner: None },
        );
    };
    context.error(mount, format!("cannot back up {path}: {obstacle}"));
}

/// Returns whether a service mounts a path that only some agents have.
pub(super) fn has_host_path(context: &Context<'_>, service: &Node) -> bool {
    let mut mounts = service.items_of("volumes").iter();
    mounts.any(|it| agent_path(context, it).is_some())
}

/// Returns whether a mount writes to data that only one agent has.
fn is_written(context: &Context<'_>, mount: &Node) -> bool {
    agent_path(context, mount).is_some() && !mount.is_set("read_only")
}

/// Returns the source of a mount, if it is a path that only one agent has.
fn agent_path<'a: 'm, 'm>(context: &Context<'a>, mount: &'m Node) -> Option<&'m str> {
    let source = mount.str_of("source");
    let path = match mount.str_of("type") {
        "bind" if !is_local(context, mount) => Some(source),
        "volume" => context.resource("volumes", source).and_then(bound_device),
        _ => None,
    };
    let is_shared = mount.get(EXTENSION).is_some_and(|it| it.str_of("shared") == "true");
    path.filter(|it| !(is_system_path(it) || is_shared))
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
    let placement = draft.service.placement.clone();
    let (deployed, rules) = (context.deployed_at(name, ANCHOR_PATH), &placement.constraints);
    let names_agent = rules.iter().any(|it| it.field == "hostname" && it.operator == "IS");
    let is_placed = draft.host_paths.is_empty() || names_agent || draft.is_global();
    let home = home(context, draft, name);
    let declared = home.and_then(|it| it.declared.clone());
    let is_service = draft.kind == Kind::Service;
    let stays = is_service && !is_placed && declared.is_some();
    draft.service.lifecycle.homes = declared.filter(|_| stays);
    // A service with instances cannot lose its last volume.
    if is_service && matches!(deployed, Some(MountSource::Volume(_))) {
        return anchor_each(draft);
    } else if is_placed || stays && context.deployed(name).is_some() {
        return;
    }
    let writes = draft.host_paths.iter().any(|(_, it)| !it.is_set("read_only"));
    // A preference asks for several agents as much as a constraint does.
    let has_rules = !rules.is_empty() || !placement.preferences.is_empty();
    let is_spread = draft.instances() > 1 && has_rules;
    let mut all = context.services.values().flat_map(|it| it.items_of("volumes"));
    let has_data = writes
        || deployed.is_some()
        || !is_spread
            && rules.iter().all(spreads)
            && *context
                .index
                .writes_host_paths
                .get_or_init(|| all.any(|it| is_written(context, it)));
    let effect = if !has_data && has_rules {
        return;
    } else if !has_data {
        "must be on every agent; use a relative path, or a placement constraint"
    } else if !is_spread || deployed.is_some() {
        anchor_all(context, draft, (name, home), writes);
        "is on one agent, which the service stays on; to choose it, add a constraint on node.hostname"
    } else if is_service {
        let anchor = || anchored_host(context, draft, name).map(|host| vec![host]);
        let hosts = home.map(|it| it.hosts.clone()).or_else(anchor);
        if context.deployed(name).is_none() {
            anchor_each(draft);
            draft.service.lifecycle.homes = hosts;
        } else {
            // It cannot get its first volume while it has instances.
            draft.service.lifecycle.homes = Some(hosts.unwrap_or_default());
        }
        "is separate on each agent, and each instance stays on its own"
    } else {
        "is separate on each agent, and an instance can move"
    };
    for (path, mount) in &draft.host_paths {
        context.warn(mount, format!("{path} {effect}"));
    }
}

/// Keeps each instance on its own agent.
fn anchor_each(draft: &mut Draft<'_>) {
    let name = ANCHOR_PREFIX.to_owned();
    let (path, source) = (ANCHOR_PATH.into(), MountSource::Volume(name.clone()));
    draft.container.mounts.push(Mount { path, source, read_only: true, mode: None, owner: None });
    let volume =
        Volume { name, size: 1, max_size: None, disk: Disk::Root, constraints: Vec::new() };
    draft.service.template.volumes.push(volume);
}

fn own_anchor(service: &str) -> String {
    name_of_kind(&format!("{ANCHOR_PREFIX}.{:.40}", label(service)), VolumeKind::Anchor)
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

/// Returns the host of the anchor that a service had while all its instances were on one agent.
fn anchored_host(context: &Context<'_>, draft: &Draft<'_>, service: &str) -> Option<String> {
    let existing = &context.target.existing;
    let has_path = |name: &str| draft.host_paths.iter().any(|(it, _)| anchors(existing, name, it));
    let other = || existing.hosts.iter().find(|(name, _)| has_path(name)).map(|(_, host)| host);
    existing.hosts.get(&own_anchor(service)).or_else(other).cloned()
}

/// Keeps all instances on one agent: that of the other services with host paths, unless it selects or already has its own.
fn anchor_all(
    context: &mut Context<'_>,
    draft: &mut Draft<'_>,
    (service, home): (&str, Option<&Home>),
    writes: bool,
) {
    let target = context.target;
    let existing = &target.existing;
    let paths: Vec<&str> = draft.host_paths.iter().map(|(path, _)| path.as_str()).collect();
    let has_path = |it: &Mount| matches!(&it.source, MountSource::Host(path) if paths.contains(&path.as_str()));
    let running = context.deployed(service).filter(|it| writes && it.mounts.iter().any(has_path));
    // A renamed service finds its anchor by its paths.
    let is_anchored = |it: &&Home| {
        context.deployed(service).is_some()
            || existing
                .mount(&it.service, ANCHOR_PATH)
                .and_then(|it| group_name(&it.source))
                .is_some()
    };
    let former =
        home.filter(|it| writes && !is_anchored(it)).and_then(|it| it.hosts.first().cloned());
    let host = running.and_then(|it| it.host.clone()).or(former);
    let own = own_anchor(service);
    let (name, host) = match context.deployed_at(service, ANCHOR_PATH) {
        Some(MountSource::Group(it)) if context.has_volume(&it.name) => {
            (it.name.clone(), it.host.clone())
        }
        Some(MountSource::Group(it)) => (it.name.clone(), host),
        _ if host.is_some() || context.has_volume(&own) => {
            if let Some((host, other)) =
                host.as_ref().zip(existing.hosts.get(&own)).filter(|(one, other)| one != other)
            {
                context.error(draft.node, format!(
                    "its files are on {host}, but the volume '{own}' would move it to {other}; run `mesolith service wipe {} {own}`",
                    context.names.group()
                ));
            }
            (own, host)
        }
        _ => {
            let selects = !draft.service.placement.constraints.iter().all(spreads);
            let known = existing.volumes.keys().find(|name| {
                paths.iter().any(|it| anchors(existing, name, it))
                    && !(selects && is_taken(context, name))
            });
            let new = if selects { own } else { name_of_kind(ANCHOR_PREFIX, VolumeKind::Anchor) };
            (known.cloned().unwrap_or(new), None)
        }
    };
    let exclusive = writes
        && draft.kind == Kind::Service
        && draft.instances() <= 1
        && draft.service.update.maximum_surge == Some(0.0);
    // Any of its users may create it, so all give it the same origin.
    let is_common = name == name_of_kind(ANCHOR_PREFIX, VolumeKind::Anchor);
    let all =
        context.binds.iter().filter(|(path, it)| **it == Backing::Host && !is_system_path(path));
    let common = || all.map(|(path, _)| *path).collect::<Vec<_>>().join(":");
    let origin =
        if is_common { context.index.host_paths.get_or_init(common) } else { &paths.join(":") };
    let volume = GroupVolume {
        exclusive,
        no_copy: true,
        host,
        ..describe(context, &name, VolumeKind::Anchor, origin)
    };
    let (path, source) = (ANCHOR_PATH.into(), MountSource::Group(Box::new(volume)));
    draft.container.mounts.push(Mount { path, source, read_only: true, mode: None, owner: None });
}
