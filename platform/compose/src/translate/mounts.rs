//! Translates volumes, bind mounts, secrets and configs.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::application::{Kind, Secret, Source, Upload};
use super::context::{Context, Draft, EXTENSION, add, megabytes};
use crate::model::RELATIVE;
use crate::node::Node;
use crate::syntax::units;

/// The disk space that a volume reserves. It is a limit only on agents that enforce disk quotas.
const VOLUME_MEGABYTES: f64 = 1024.0;
const VOLUME_NAME_BYTES_MAX: usize = 63;
/// A writable directory is taken for data if one of these is in its path in the container.
const DATA_PATHS: [&str; 7] =
    ["/var/lib/", "/var/log/", "/data/", "/logs/", "/uploads/", "/storage/", "/bitnami/"];

pub(super) fn volumes<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    for mount in draft.take_items("volumes") {
        let target = mount.str_of("target");
        if !target.starts_with('/') || target == "/" {
            context.error(mount, "the target must be an absolute path below /");
            continue;
        }
        for (key, harmless) in [
            ("bind", &["create_host_path", "selinux", "propagation"][..]),
            ("volume", &["nocopy", "labels"][..]),
        ] {
            mount.get(key).into_iter().for_each(|it| context.only(it, harmless));
        }
        match (mount.str_of("type"), mount.get("source")) {
            ("volume", None) => draft.parameters.push(("volume", target.into())),
            ("volume", Some(name)) => named(context, draft, mount, name.as_str()),
            ("bind", Some(path)) if path.as_str().ends_with("/docker.sock") => {
                context.error(
                    mount,
                    "the cluster has no Docker daemon; remove the mount or the service",
                );
            }
            ("bind", Some(_)) if is_local(context, mount) => local(context, draft, mount),
            ("bind", Some(path)) => host(context, draft, mount, path.as_str()),
            ("tmpfs", _) => {
                let option = |key| mount.get("tmpfs")?.get(key)?.as_str().parse::<u64>().ok();
                let options = [
                    option("size").map(|it| format!("size={it}")),
                    option("mode").map(|it| format!("mode={it:o}")),
                ];
                let options = options.into_iter().flatten().collect::<Vec<_>>().join(",");
                draft.parameters.push(("tmpfs", format!("{target}:{options}")));
            }
            _ => context.error(mount, "the type is not supported; use volume, bind or tmpfs"),
        }
    }
}

fn show(draft: &mut Draft<'_>, mount: &Node, source: &Value) {
    draft.mounts.push(json!({"path": mount.str_of("target"), "source": source, "readOnly": mount.is_set("read_only")}));
}

fn host(context: &mut Context<'_>, draft: &mut Draft<'_>, mount: &Node, path: &str) {
    if let Some(it) = mount
        .get("bind")
        .and_then(|it| it.get("propagation"))
        .filter(|it| it.as_str().ends_with("shared"))
    {
        context.error(it, "not supported; remove it");
    }
    let is_system = ["/etc/", "/proc/", "/sys/", "/dev/", "/run/", "/var/run/"]
        .iter()
        .any(|it| format!("{path}/").starts_with(it));
    if !is_system && !draft.is_global() {
        context.warn(mount, format!("{path} is on the agent that runs the instance; use a named volume, or a placement constraint"));
    }
    draft.is_exclusive |= !is_system && !mount.is_set("read_only");
    show(draft, mount, &json!({"host": path}));
}

fn is_local(context: &Context<'_>, mount: &Node) -> bool {
    let directory = &context.project.directory;
    mount.get(RELATIVE).is_some()
        || directory != "/" && Path::new(mount.str_of("source")).starts_with(directory)
}

/// Derives the name of a volume from a text, keeping its end.
fn volume_name(text: &str) -> String {
    let name = text.replace(|it: char| !it.is_ascii_alphanumeric() && !"_.".contains(it), "-");
    let name = name[name.len().saturating_sub(VOLUME_NAME_BYTES_MAX)..].trim_matches(['.', '-']);
    if name.is_empty() { "volume".into() } else { name.into() }
}

/// Returns the name that a bind mount has as a volume. It does not depend on where the project is.
fn bind_name(mount: &Node) -> String {
    volume_name(&format!("{}.bind", mount.str_of("target")))
}

/// Iterates over the mounts of all services that have the same source as this one.
fn users<'a>(context: &Context<'a>, mount: &Node) -> Vec<(&'a str, &'a Node)> {
    let mounts = |(&name, &service): (&&'a str, &&'a Node)| {
        service.items_of("volumes").iter().map(move |it| (name, it))
    };
    let is_copy = |name: &str| context.target.one_off.as_ref().is_some_and(|it| it.name == name);
    let all = context.services.iter().flat_map(mounts);
    all.filter(|(name, it)| it.get("source") == mount.get("source") && !is_copy(name)).collect()
}

/// Returns whether a service writes to a local bind mount.
fn is_written(context: &Context<'_>, service: &str, mount: &Node) -> bool {
    let source = Path::new(mount.str_of("source"));
    let is_empty = || {
        let is_placeholder = |it: std::io::Result<fs::DirEntry>| {
            it.is_ok_and(|it| it.file_name().to_string_lossy().starts_with(".git"))
        };
        fs::read_dir(source).map_or(!source.exists(), |mut all| all.all(is_placeholder))
    };
    let target = format!("{}/", mount.str_of("target"));
    match mount.get(EXTENSION).map_or("", |it| it.str_of("upload")) {
        "" if context
            .target
            .volumes
            .contains(&(context.names.service(service), bind_name(mount))) =>
        {
            true
        }
        "" if mount.is_set("read_only") || source.is_file() => false,
        "" => is_empty() || DATA_PATHS.iter().any(|it| target.contains(it)),
        given => given == "false",
    }
}

fn local<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>, mount: &'a Node) {
    let own = context.extension(mount, &["size", "upload"]);
    context.flag(own, "upload");
    let (source, users) = (mount.str_of("source"), users(context, mount));
    let shown = source
        .strip_prefix(&context.project.directory)
        .map_or(source.into(), |it| format!(".{it}"));
    if users.iter().any(|(name, it)| is_written(context, name, it)) {
        let note = format!(
            "{shown} becomes a volume, which starts without the local files and is never overwritten"
        );
        context.notes.push(mount.error(note));
        return persistent(context, draft, (mount, &bind_name(mount)), own);
    } else if !Path::new(source).exists() {
        return context.error(mount, format!("{shown} does not exist; create it"));
    }
    let remedy = if mount.is_set("read_only") {
        ""
    } else {
        "; use a named volume if the service writes to it"
    };
    context.notes.push(mount.error(format!("{shown} is uploaded, and mounted read-only{remedy}")));
    let (source, target) = (Source::Path(source.into()), mount.str_of("target").into());
    draft.uploads.push(Upload { source, target, mode: None, place: mount.place.clone() });
}

/// Returns the service that has a persistent volume of this name in the project, if not `except`.
fn holder<'a>(context: &Context<'a>, name: &str, except: &str) -> Option<&'a str> {
    let holders = context
        .target
        .volumes
        .iter()
        .filter(|(id, it)| it == name && context.names.of_service(id).is_some());
    let holders: Vec<&'a str> = holders.map(|(id, _)| id.as_str()).collect();
    holders.first().copied().filter(|_| !holders.contains(&except))
}

fn named<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>, mount: &'a Node, key: &str) {
    let Some(volume) = context.resource("volumes", key) else { return };
    let (own, name) = (context.extension(volume, &["host", "size"]), volume_name(key));
    let host = own.and_then(|it| it.get("host"));
    let driver = volume.get("driver").map_or("local", Node::as_str);
    let is_named = volume.str_of("name") != format!("{}_{key}", context.project.name);
    context.ignore(volume, &["labels"], "volumes have no labels; remove them");
    if let Some(it) = volume.get("driver_opts").filter(|_| driver == "local") {
        return context.error(it, "the local driver has no options; mount the filesystem on the agents, and bind its path");
    }
    let is_persistent = host.is_none() && driver == "local";
    if let Some(other) = holder(
        context,
        &name,
        &if is_persistent { context.names.service(draft.name) } else { String::new() },
    ) {
        let remedy = if is_persistent { "move-volumes" } else { "export-volume" };
        let message = format!(
            "it would start empty, because its data is in a volume of {other}; see `mesolith service {remedy}`"
        );
        return context.error(mount, message);
    }
    if !is_persistent {
        if let Some(it) = host {
            draft.constrain("hostname", "IS", it.as_str());
        }
        let name = if is_named { volume.str_of("name").into() } else { context.names.volume(key) };
        let options = volume.get("driver_opts").map_or(json!({}), Node::to_json);
        let is_shared = host.is_some()
            || draft.kind != Kind::Service
            || draft.is_global()
            || draft.instances() > 1
            || users(context, mount).len() > 1;
        draft.is_exclusive |= !mount.is_set("read_only");
        return show(
            draft,
            mount,
            &json!({"external": {"name": name, "driver": driver, "options": options, "shared": is_shared}}),
        );
    }
    if let Some(it) = volume.get("external") {
        return context.error(it, format!("the cluster has no such volume; remove the key, or name its agent as `host` in {EXTENSION}"));
    } else if is_named {
        context.ignore(volume, &["name"], "the volume belongs to this project's service");
    }
    persistent(context, draft, (mount, &name), own);
}

/// Mounts a persistent volume, which belongs to one instance.
fn persistent(
    context: &mut Context<'_>,
    draft: &mut Draft<'_>,
    (mount, name): (&Node, &str),
    own: Option<&Node>,
) {
    let cause = match users(context, mount).into_iter().find(|(it, _)| *it != draft.name) {
        _ if draft.kind != Kind::Service => "a job cannot have a volume of its own".into(),
        Some((other, _)) => format!("the service '{other}' has the same volume"),
        None if draft.instances() > 1 || draft.is_global() => {
            "several instances would share the volume".into()
        }
        None => String::new(),
    };
    if !cause.is_empty() {
        let message = format!(
            "{cause}; use a named volume with `{EXTENSION}: {{host: HOSTNAME}}`, which keeps its users on that agent"
        );
        return context.error(mount, message);
    }
    let size = context
        .setting(own, ("size", "a size such as 10g"), |it| units::bytes(it).filter(|it| *it > 0));
    let size = size.map_or(VOLUME_MEGABYTES, |it| megabytes(it as f64)) as u64;
    add(&mut draft.definition["template"]["volumes"], json!({"name": name, "size": size}));
    if !mount.get("volume").is_some_and(|it| it.is_set("nocopy")) {
        draft.parameters.push(("seed-volume", format!("{name}:{}", mount.str_of("target"))));
    }
    show(draft, mount, &json!({"volume": name}));
}

/// Translates secrets and configs.
pub(super) fn files<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    for (section, directory) in [("secrets", "/run/secrets"), ("configs", "")] {
        for mount in draft.take_items(section) {
            let key = mount.str_of("source");
            let Some(file) = context.resource(section, key) else { continue };
            context.only(file, &["name", "file", "environment", "content", "external", "labels"]);
            context.ignore(file, &["labels"], "files have no labels; remove them");
            let target = mount.get("target").map_or(key, Node::as_str);
            let target = if target.starts_with('/') {
                target.into()
            } else {
                format!("{directory}/{target}")
            };
            let (mode, source) = (mode(context, mount), source(context, file));
            if section == "secrets" {
                let name =
                    context.names.secret(if source.is_some() { key } else { file.str_of("name") });
                draft.mounts.push(json!({"path": target, "source": {"secret": name}, "readOnly": true, "mode": mode}));
                context.secrets.extend(source.map(|source| {
                    (name.clone(), Secret { name, source, place: file.place.clone() })
                }));
            } else if let Some(it) = file.get("external") {
                context.error(it, "the cluster has no named configs; use `file` or `content`");
            } else {
                draft.uploads.extend(source.map(|source| Upload {
                    source,
                    target,
                    mode,
                    place: mount.place.clone(),
                }));
            }
        }
    }
}

fn mode(context: &mut Context<'_>, mount: &Node) -> Option<u32> {
    if let Some(it) =
        ["uid", "gid"].iter().filter_map(|key| mount.get(key)).find(|it| it.as_str() != "0")
    {
        context.warn(it, "ignored, with `mode`: every user of the container can read the file");
        return None;
    }
    u32::from_str_radix(mount.str_of("mode"), 8).ok()
}

fn source(context: &mut Context<'_>, file: &Node) -> Option<Source> {
    if let Some(variable) = file.get("environment") {
        let value = context.project.variables.get(variable.as_str());
        if value.is_none() {
            context.error(
                variable,
                format!("the variable {} is unset; set it, or add it to .env", variable.as_str()),
            );
        }
        return value.cloned().map(Source::Content);
    }
    let inline = file.get("content").map(|it| Source::Content(it.as_str().into()));
    inline.or(file.get("file").map(|it| Source::Path(it.as_str().into())))
}
