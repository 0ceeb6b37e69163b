//! Decides what a named volume or a bind mount becomes: a group volume, an upload, or something on the agent.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Component, Path};

use scheduler_core::template::{ExternalVolume, GroupVolume, MountSource};

use super::application::{Kind, Source, Upload};
use super::context::{Context, Draft, EXTENSION, megabytes};
use super::host_paths::{host, is_local};
use super::names::{ANONYMOUS_SUFFIX, BIND_SUFFIX, volume_name};
use crate::node::Node;
use crate::syntax::units;

/// The disk space that a volume reserves. It is no limit.
const VOLUME_MEGABYTES: f64 = 128.0;
/// A writable directory is taken for data if one of these is in its path in the container.
const DATA_PATHS: [&str; 7] =
    ["/var/lib/", "/var/log/", "/data/", "/logs/", "/uploads/", "/storage/", "/bitnami/"];
/// It is also taken for data if its local name is one of these, or ends with one after `-` or `_`.
const DATA_NAMES: [&str; 6] = ["data", "pgdata", "logs", "uploads", "storage", "backups"];
/// The `VOLUME` of common images, by the last part of their names. Only an agent reads an image's own.
const IMAGE_VOLUMES: [(&str, &str); 8] = [
    ("mariadb", "/var/lib/mysql"),
    ("mongo", "/data/db"),
    ("mysql", "/var/lib/mysql"),
    ("postgis", "/var/lib/postgresql"),
    ("postgres", "/var/lib/postgresql"),
    ("rabbitmq", "/var/lib/rabbitmq"),
    ("redis", "/data"),
    ("valkey", "/data"),
];

/// Lists the mounts of all services that have the same source as this one.
fn users<'a>(context: &Context<'a>, mount: &Node) -> Vec<(&'a Node, &'a Node)> {
    let mounts =
        |&service: &&'a Node| service.items_of("volumes").iter().map(move |it| (service, it));
    let all = context.services.values().flat_map(mounts);
    all.filter(|(_, it)| it.get("source") == mount.get("source")).collect()
}

/// Returns a local path relative to the project, so that it does not depend on where the project is.
fn relative(context: &Context<'_>, path: &str) -> Vec<String> {
    let names = |path: &str| -> Vec<String> {
        let parts = Path::new(path).components().filter(|it| matches!(it, Component::Normal(_)));
        parts.map(|it| it.as_os_str().to_string_lossy().into_owned()).collect()
    };
    let (base, own) = (names(&context.project.directory), names(path));
    let common = base.iter().zip(&own).take_while(|(first, second)| first == second).count();
    let parents = std::iter::repeat_n("..".to_owned(), base.len() - common);
    parents.chain(own.into_iter().skip(common)).collect()
}

/// Returns whether a service writes to a local bind mount.
fn is_written(mount: &Node, exists: bool) -> bool {
    let source = Path::new(mount.str_of("source"));
    let is_empty = || {
        let is_placeholder = |it: std::io::Result<fs::DirEntry>| {
            it.is_ok_and(|it| it.file_name().to_string_lossy().starts_with(".git"))
        };
        fs::read_dir(source).map_or(!source.exists(), |mut all| all.all(is_placeholder))
    };
    let target = format!("{}/", mount.str_of("target"));
    let last_word = mount.str_of("source").rsplit(['/', '-', '_', '.']).next().unwrap_or_default();
    match mount.get(EXTENSION).map_or("", |it| it.str_of("upload")) {
        "" if exists => true,
        "" if mount.is_set("read_only") || source.is_file() => false,
        "" => {
            is_empty()
                || DATA_PATHS.iter().any(|it| target.contains(it))
                || DATA_NAMES.contains(&last_word)
        }
        given => given == "false",
    }
}

/// Translates the bind mount of a local path to an upload or a volume.
pub(super) fn local<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>, mount: &'a Node) {
    if context.project.is_self_contained {
        return context.error(
            mount,
            "there are no local files; use a named volume, or a config with `content`",
        );
    }
    let own = context.extension(mount, &["seed", "size", "upload"]);
    context.flag(own, "upload");
    let (source, target) = (mount.str_of("source"), mount.str_of("target"));
    let parts = relative(context, source);
    let is_outside = parts.first().is_some_and(|it| it == "..");
    let shown = format!("{}{}", if is_outside { "" } else { "./" }, parts.join("/"));
    let words: Vec<&str> = parts.iter().map(|it| if it == ".." { "up" } else { it }).collect();
    let name = volume_name(&format!(
        "{}{BIND_SUFFIX}",
        if words.is_empty() { "project".into() } else { words.join(".") }
    ));
    let exists = context.has_volume(&name);
    let upload = Upload {
        source: Source::Path(source.into()),
        target: target.into(),
        mode: None,
        place: mount.place.clone(),
    };
    if !users(context, mount).iter().any(|(_, it)| is_written(it, exists)) {
        if !Path::new(source).exists() {
            return context.error(mount, format!("{shown} does not exist; create it"));
        }
        let remedy = match (mount.is_set("read_only"), Path::new(source).is_file()) {
            (true, _) => String::new(),
            (false, true) => "; if the service writes to it, mount its directory".into(),
            (false, false) => format!(
                "; if the service writes to it, set `upload: false` in the mount's {EXTENSION}"
            ),
        };
        context
            .notes
            .push(mount.error(format!("{shown} is uploaded, and mounted read-only{remedy}")));
        reject_secrets(context, mount);
        return draft.uploads.push(upload);
    } else if Path::new(source).is_file() {
        return context.error(
            mount,
            format!("{shown} is a file, which cannot be a volume; mount its directory"),
        );
    }
    let declines = |it: &Node| it.get(EXTENSION).is_some_and(|it| it.str_of("seed") == "false");
    context.flag(own, "seed");
    let has_seed =
        Path::new(source).is_dir() && !users(context, mount).iter().any(|it| declines(it.1));
    let start = match (exists, has_seed) {
        (true, _) => "keeps its content; local changes are not deployed",
        (false, true) => "starts with the local files, and is never overwritten",
        (false, false) => "starts empty, and is never overwritten",
    };
    if draft.is_global() {
        return per_agent(context, draft, mount, &name);
    }
    context.notes.push(mount.error(format!("{shown} is the volume '{name}', which {start}")));
    if has_seed && !exists {
        reject_secrets(context, mount);
    }
    warn_of_nesting(context, mount, &shown);
    draft.seeds.extend(has_seed.then_some(upload));
    group_volume(context, draft, (mount, &name), (own, true));
}

/// Rejects the upload of a directory that has the file of a secret, because uploads are not encrypted.
fn reject_secrets(context: &mut Context<'_>, mount: &Node) {
    let (project, source) = (context.project, Path::new(mount.str_of("source")));
    for (key, secret) in project.model.entries_of("secrets") {
        let file = Path::new(secret.str_of("file"));
        if file != source && file.starts_with(source) {
            let message = format!(
                "it would upload the secret '{key}' unencrypted; move its file out of the directory"
            );
            context.error(mount, message);
        }
    }
}

/// Warns of the mounts of other services that would share files with this volume in Docker.
fn warn_of_nesting<'a>(context: &mut Context<'a>, mount: &Node, shown: &str) {
    let own = Path::new(mount.str_of("source"));
    let mounts = context.services.values().map(|&it| it.items_of("volumes"));
    let others = mounts.filter(|all| all.iter().all(|it| it.get("source") != mount.get("source")));
    let is_nested = |it: &&Node| {
        let other = Path::new(it.str_of("source"));
        it.str_of("type") == "bind"
            && is_local(context, it)
            && (own.starts_with(other) || other.starts_with(own))
    };
    let nested: Vec<&'a Node> = others.flatten().filter(is_nested).collect();
    for it in nested {
        let message = format!(
            "it shares no files with {shown}, which is a separate volume; mount the same path in both services"
        );
        context.warn(it, message);
    }
}

/// Warns if no mount keeps the data of a common image.
pub(super) fn warn_of_image_volume(context: &mut Context<'_>, draft: &Draft<'_>) {
    let Some(image) = draft.node.get("image").filter(|_| draft.kind == Kind::Service) else {
        return;
    };
    let name = image.as_str().rsplit('/').next().and_then(|it| it.split([':', '@']).next());
    let Some((_, path)) = IMAGE_VOLUMES.iter().find(|it| name == Some(it.0)) else { return };
    let is_mounted = draft.node.items_of("volumes").iter().any(|it| {
        let target = Path::new(it.str_of("target"));
        target.starts_with(path) || Path::new(path).starts_with(target)
    });
    if !is_mounted {
        let message = format!(
            "its data in {path} is deleted with each instance, also by an update; mount a named volume to keep it"
        );
        context.warn(image, message);
    }
}

/// Translates the mount of a named volume.
pub(super) fn named<'a>(
    context: &mut Context<'a>,
    draft: &mut Draft<'a>,
    mount: &'a Node,
    key: &str,
) {
    let (name, no_copy) =
        (volume_name(key), mount.get("volume").is_some_and(|it| it.is_set("nocopy")));
    // `volumes_from` gives a name to an anonymous volume.
    let Some(volume) = context.resource("volumes", key) else {
        return group_volume(context, draft, (mount, &name), (None, no_copy));
    };
    let own = context.extension(volume, &["host", "size"]);
    let host = own.and_then(|it| it.get("host"));
    let driver = volume.get("driver").map_or("local", Node::as_str);
    let is_named = volume.str_of("name") != format!("{}_{key}", context.project.name);
    context.ignore(volume, &["labels"], "volumes have no labels; remove them");
    if let Some(it) = host {
        draft.constrain(it, "hostname", "IS", it.as_str());
    }
    if driver != "local" || host.is_some() && volume.get("external").is_some() {
        if context.has_volume(&name) {
            return context.error(mount, format!("it would lack the data of the cluster's volume '{name}'; export and wipe that first"));
        }
        let name = if is_named { volume.str_of("name").into() } else { context.names.volume(key) };
        let options = volume.entries_of("driver_opts");
        let options = options.map(|(key, value)| (key.into(), value.as_str().into())).collect();
        let shared = draft.kind != Kind::Service
            || draft.is_global()
            || draft.instances() > 1
            || users(context, mount).len() > 1;
        draft.is_exclusive |= !mount.is_set("read_only");
        let external = ExternalVolume { name, driver: driver.into(), options, size: None, shared };
        draft.show(mount, MountSource::External(external));
    } else if let Some(it) = volume.get("external") {
        context.error(it, format!("the cluster has no such volume; remove the key, or name its agent as `host` in {EXTENSION}"));
    } else if let Some(options) = volume.get("driver_opts") {
        mounted_device(context, draft, mount, options);
    } else if draft.is_global() {
        per_agent(context, draft, mount, &name);
    } else {
        if is_named {
            context.ignore(volume, &["name"], "the cluster knows the volume by its key");
        }
        if let Some(old) = abandoned(context).filter(|_| !context.has_volume(&name)) {
            let problem = format!("'{name}' starts empty, and the files no longer mount '{old}'");
            if is_named {
                let remedy = "restore its key, or remove `name` if this volume is new";
                return context.error(volume, format!("{problem}; {remedy}"));
            }
            context.warn(volume, format!("{problem}, which keeps its data"));
        }
        group_volume(context, draft, (mount, &name), (own, no_copy));
    }
}

/// Returns a named volume of the project that exists, and that the files no longer use.
fn abandoned(context: &Context<'_>) -> Option<String> {
    let is_used = |name: &str| {
        name.ends_with(BIND_SUFFIX)
            || name.ends_with(ANONYMOUS_SUFFIX)
            || context.project.model.entries_of("volumes").any(|(key, _)| volume_name(key) == name)
    };
    let group = context.names.group();
    let mut existing = context.target.volumes.iter();
    existing.find(|(owner, name)| *owner == group && !is_used(name)).map(|(_, name)| name.clone())
}

/// Translates a volume of the local driver that has options.
fn mounted_device(context: &mut Context<'_>, draft: &mut Draft<'_>, mount: &Node, options: &Node) {
    let device = options.str_of("device");
    if options.str_of("o").split(',').any(|it| it == "bind") && device.starts_with('/') {
        host(context, draft, mount, device);
    } else {
        context.error(
            options,
            "the local driver mounts no filesystem; mount it on the agents, and bind its path",
        );
    }
}

/// Gives each instance of a global service a volume on its own agent.
fn per_agent(context: &mut Context<'_>, draft: &mut Draft<'_>, mount: &Node, name: &str) {
    let is_global = |it: &Node| it.get("deploy").is_some_and(|it| it.str_of("mode") == "global");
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

fn group_volume(
    context: &mut Context<'_>,
    draft: &mut Draft<'_>,
    (mount, name): (&Node, &str),
    (own, no_copy): (Option<&Node>, bool),
) {
    let (source, group) = (mount.str_of("source"), context.names.group());
    let other = context.volumes.entry(name.into()).or_insert_with(|| source.into()).clone();
    if other != source {
        return context.error(
            mount,
            format!("{other} has the same name on the cluster, '{name}'; rename one"),
        );
    }
    let size = context
        .setting(own, ("size", "a size such as 10g"), |it| units::bytes(it).filter(|it| *it > 0));
    // Two instances of a database must never have the same files open.
    let is_exclusive =
        draft.kind == Kind::Service && draft.instances() <= 1 && !mount.is_set("read_only");
    draft.has_data |= is_exclusive;
    let size = size.map_or(VOLUME_MEGABYTES, |it| megabytes(it as f64)) as u64;
    let (name, seed) = (name.into(), BTreeMap::new());
    let volume = GroupVolume { group, name, size, exclusive: is_exclusive, no_copy, seed };
    draft.show(mount, MountSource::Group(Box::new(volume)));
}
