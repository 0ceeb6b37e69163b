//! Decides what a named volume becomes: a group volume, or something on the agent.

use std::collections::BTreeMap;

use scheduler_core::template::{
    ExternalVolume, File, FileMetadata, GroupVolume, Mount, MountSource, VolumeKind,
};

use super::application::Kind;
use super::context::{Context, Draft, EXTENSION, add, megabytes};
use super::host_paths::{ANCHOR_PATH, bound_device, has_host_path, host};
use super::identity::{EXTERNAL_PREFIX, describe, find_named, group_name, new_name};
use super::index::User;
use super::names::{name_of_kind, volume_name};
use crate::node::Node;
use crate::syntax::units;

/// The disk space that a volume reserves. It is no limit.
pub(super) const VOLUME_MEGABYTES: f64 = 128.0;

/// Lists the mounts of all services that have the same source as this one.
pub(super) fn users<'a, 'c>(context: &'c Context<'a>, mount: &Node) -> &'c [User<'a>] {
    context.index.users.get(std::path::Path::new(mount.str_of("source"))).map_or(&[], Vec::as_slice)
}

pub(super) fn is_global(service: &Node) -> bool {
    service.get("deploy").is_some_and(|it| it.str_of("mode") == "global")
}

/// Returns whether a mount lets several instances write at a time.
fn is_shared(context: &mut Context<'_>, mount: &Node) -> bool {
    context.flag(mount.get(EXTENSION), "shared") == Some(true)
}

/// Translates the mount of a named volume.
pub(super) fn named<'a>(
    context: &mut Context<'a>,
    draft: &mut Draft<'a>,
    mount: &'a Node,
    key: &str,
) {
    let no_copy = mount.get("volume").is_some_and(|it| it.is_set("nocopy"));
    // `volumes_from` gives a name to an anonymous volume.
    let Some(volume) = context.resource("volumes", key) else {
        let volume = GroupVolume {
            no_copy,
            ..describe(context, &volume_name(key), VolumeKind::Anonymous, "")
        };
        return group_volume(context, draft, (mount, key), None, volume);
    };
    let own = context.extension(volume, &["host", "size"]);
    let host = own.and_then(|it| it.get("host"));
    context.ignore(volume, &["labels"], "volumes have no labels; remove them");
    let (given, is_external) = (volume.str_of("name"), volume.is_set("external"));
    let found = find_named(context.project, &context.target.existing, (key, volume));
    let is_elsewhere = !["", "local"].contains(&volume.str_of("driver"))
        || volume.entries_of("driver_opts").any(|(key, _)| key != "size");
    // Only a volume of the cluster can move, and not while its users have files on its host.
    let can_move = !(is_elsewhere
        || is_external && found.is_none()
        || draft.is_global()
        || host.is_some() && has_host_path(context, draft.node));
    if let Some(it) = host.filter(|_| !can_move) {
        draft.constrain(it, "hostname", "IS", it.as_str());
    }
    if let Some(size) =
        volume.get("driver_opts").and_then(|it| it.get("size")).filter(|_| !is_elsewhere)
    {
        let remedy = format!("remove it, or reserve the space with `size` in {EXTENSION}");
        context.cannot_honor(size, &format!("a volume has no size limit; {remedy}"));
    }
    if let Some(name) = found.as_ref().filter(|_| is_elsewhere) {
        return context.error(mount, format!("it would lack the data of the cluster's volume '{name}'; export and wipe that first"));
    } else if is_elsewhere
        || is_external && found.is_none() && (host.is_some() || draft.is_global())
    {
        return docker_volume(context, draft, mount, (key, volume));
    } else if draft.is_global() {
        return per_agent(context, draft, mount, &found.unwrap_or_else(|| volume_name(key)));
    }
    if let Some(described) = identify(context, draft, mount, (key, volume), found) {
        let host = host.filter(|_| can_move).map(|it| it.as_str().to_owned());
        let mut described = GroupVolume { no_copy, host, ..described };
        if no_copy {
            set_seed(context, (draft.name, mount.str_of("target")), &mut described, true);
        }
        group_volume(context, draft, (mount, given), own, described);
    }
}

/// Keeps the seed with which a volume is deployed at a service's path. A new volume that `starts_empty` belongs to root, as
/// under Docker.
pub(super) fn set_seed(
    context: &Context<'_>,
    (service, target): (&str, &str),
    volume: &mut GroupVolume,
    starts_empty: bool,
) {
    if context.has_volume(&volume.name) {
        if let Some(MountSource::Group(deployed)) = context.deployed_at(service, target)
            && deployed.name == volume.name
        {
            volume.seed.clone_from(&deployed.seed);
            volume.checkout.clone_from(&deployed.checkout);
            volume.prunes.clone_from(&deployed.prunes);
        }
    } else if starts_empty {
        volume.seed = empty_directory();
    }
}

/// Returns the entries of a directory that Docker creates for a missing path.
pub(super) fn empty_directory() -> BTreeMap<String, File> {
    let metadata = Some(FileMetadata { uid: 0, gid: 0, mtime: 0, link: None });
    BTreeMap::from([(String::new(), File { digest: String::new(), mode: 0o755, metadata })])
}

/// Describes the group volume of an entry of `volumes`: the one that was `found`, or a new one if that is allowed.
fn identify(
    context: &mut Context<'_>,
    draft: &Draft<'_>,
    mount: &Node,
    (key, volume): (&str, &Node),
    found: Option<String>,
) -> Option<GroupVolume> {
    let (given, is_external) = (volume.str_of("name"), volume.is_set("external"));
    let is_new = found.is_none();
    let name = found.unwrap_or_else(|| new_name(context.project, &context.target.existing, given));
    let is_renamed = given != format!("{}_{key}", context.project.name) && !is_external;
    if is_renamed && !is_new && context.target.existing.origin(&name).is_none() {
        context.ignore(volume, &["name"], "the cluster knows this volume only by its key");
    }
    // A scheduled job creates its volumes at its first run.
    let is_deployed =
        context.deployed_at(draft.name, mount.str_of("target")).and_then(group_name) == Some(&name);
    if is_new && is_external && !is_deployed && !context.target.creates_external {
        context.error(volume, format!(
            "the project has no volume '{given}'; create it with `mesolith compose up --create-external`, or name the agent \
             of a Docker volume as `host` in {EXTENSION}"
        ));
        return None;
    }
    if is_new
        && let Some(old) = context.index.abandoned_volume.get_or_init(|| abandoned(context)).clone()
    {
        let problem = format!("'{name}' starts empty, and the files no longer mount '{old}'");
        // The name of a volume without an origin is unknown, so it may be this one.
        if is_renamed && context.target.existing.origin(&old).is_none() {
            context.error(
                volume,
                format!("{problem}; restore its key, or remove `name` if this volume is new"),
            );
            return None;
        }
        context.warn(volume, format!("{problem}, which keeps its data"));
    }
    let origin = format!("{}{given}", if is_external { EXTERNAL_PREFIX } else { "" });
    let kind = if is_external { VolumeKind::External } else { VolumeKind::Named };
    Some(describe(context, &name, kind, &origin))
}

/// Returns a named volume of the project that exists, and that the files no longer use.
fn abandoned(context: &Context<'_>) -> Option<String> {
    let (project, existing) = (context.project, &context.target.existing);
    let used: Vec<_> = project
        .model
        .entries_of("volumes")
        .filter_map(|it| find_named(project, existing, it))
        .collect();
    let is_used = |name: &String| {
        !matches!(existing.kind(name), Some(VolumeKind::Named | VolumeKind::External))
            || used.contains(name)
    };
    existing.volumes.keys().find(|name| !is_used(name)).cloned()
}

/// Translates a volume of a plugin, a filesystem that the local driver mounts, or a Docker volume of an agent.
fn docker_volume<'a>(
    context: &mut Context<'a>,
    draft: &mut Draft<'a>,
    mount: &'a Node,
    (key, volume): (&str, &Node),
) {
    if let Some(device) = bound_device(volume) {
        if !device.starts_with('/') {
            return context.error(volume, "the device of a bind mount must be an absolute path");
        }
        return host(context, draft, mount, device);
    }
    let (driver, given) =
        (volume.get("driver").map_or("local", Node::as_str), volume.str_of("name"));
    let is_named = given != format!("{}_{key}", context.project.name);
    let name = if is_named { given.into() } else { context.names.volume(key) };
    let options = volume.entries_of("driver_opts");
    let options: BTreeMap<String, String> =
        options.map(|(key, value)| (key.into(), value.as_str().into())).collect();
    let is_memory = driver == "local" && options.get("type").is_some_and(|it| it == "tmpfs");
    let has_others = draft.instances() > 1 || users(context, mount).len() > 1;
    if is_memory && has_others && !draft.is_global() {
        // Its users share files only on one agent.
        let anchor = describe(
            context,
            &name_of_kind(VolumeKind::TMPFS_PREFIX, VolumeKind::Anonymous),
            VolumeKind::Anonymous,
            "",
        );
        let source = MountSource::Group(Box::new(GroupVolume { no_copy: true, ..anchor }));
        let path = format!("{ANCHOR_PATH}-tmpfs");
        add(
            &mut draft.container.mounts,
            Mount { path, source, read_only: true, mode: None, owner: None },
        );
    }
    let is_scaled_writer = draft.instances() > 1 && !mount.is_set("read_only");
    let was_shared = matches!(
        context.deployed_at(draft.name, mount.str_of("target")),
        Some(MountSource::External(deployed)) if deployed.shared
    );
    // The masters reject several instances on a volume that is not shared.
    let shared = is_shared(context, mount)
        || is_memory
        || draft.kind != Kind::Service
        || draft.is_global()
        || if is_scaled_writer { was_shared } else { has_others };
    draft.is_exclusive |= !mount.is_set("read_only");
    let external = ExternalVolume { name, driver: driver.into(), options, size: None, shared };
    draft.show(mount, MountSource::External(external));
}

/// Gives each instance of a global service a volume on its own agent.
pub(super) fn per_agent(
    context: &mut Context<'_>,
    draft: &mut Draft<'_>,
    mount: &Node,
    name: &str,
) {
    if context.has_volume(name) || !users(context, mount).iter().all(|(it, _)| is_global(it)) {
        return context.error(
            mount,
            "a global service cannot share a volume that is on one agent; give it its own",
        );
    }
    context
        .warn(mount, "each agent has its own volume, which starts empty and which `down -v` keeps");
    let (name, driver, options) = (context.names.volume(name), "local".into(), BTreeMap::new());
    let external = ExternalVolume { name, driver, options, size: None, shared: true };
    draft.show(mount, MountSource::External(external));
}

/// Mounts the volume of a path or a name in the files, with the settings of `own`.
pub(super) fn group_volume(
    context: &mut Context<'_>,
    draft: &mut Draft<'_>,
    (mount, source): (&Node, &str),
    own: Option<&Node>,
    volume: GroupVolume,
) {
    let name = &volume.name;
    let other = context.volumes.entry(name.clone()).or_insert_with(|| source.into()).clone();
    if other != source {
        return context.error(
            mount,
            format!("{other} has the same name on the cluster, '{name}'; rename one"),
        );
    }
    let size = context
        .setting(own, ("size", "a size such as 10g"), |it| units::bytes(it).filter(|it| *it > 0));
    let writes = draft.kind.is_service() && !mount.is_set("read_only");
    let shared = is_shared(context, mount) && writes;
    // The masters reject further instances, unless the mount is shared or already has several.
    let exclusive = writes && !shared && draft.kind == Kind::Service && draft.instances() <= 1;
    draft.has_data |= exclusive;
    let size = size.map_or(VOLUME_MEGABYTES, |it| megabytes(it as f64)) as u64;
    let volume = GroupVolume { size, exclusive, shared, ..volume };
    draft.show(mount, MountSource::Group(Box::new(volume)));
}

/// Applies `subpath` to a translated mount, and warns if the mount no longer has its deployed volume.
pub(super) fn complete(context: &mut Context<'_>, draft: &mut Draft<'_>, mount: &Node) {
    let target = mount.str_of("target");
    let source =
        draft.container.mounts.iter_mut().find(|it| it.path == target).map(|it| &mut it.source);
    if let Some(old) = context.deployed_at(draft.name, target).and_then(group_name)
        && context.has_volume(old)
        && source.as_deref().and_then(group_name) != Some(old)
    {
        context
            .warn(mount, format!("{target} is no longer the volume '{old}', which keeps its data"));
    }
    let Some(subpath) = mount.get("volume").and_then(|it| it.get("subpath")) else { return };
    if let Some(MountSource::Group(volume)) = source.filter(|_| mount.str_of("type") == "volume") {
        volume.subpath =
            Some(subpath.as_str().trim_start_matches("./").trim_end_matches('/').into());
    } else {
        context.error(subpath, "not supported for this kind of volume; remove it");
    }
}
