//! Translates volumes, bind mounts, secrets and configs.

use container_model::{Flag, Tmpfs};
use scheduler_core::template::{FileOwner, Mount, MountSource, Variable};

use super::application::{Kind, Secret, Source, Upload};
use super::context::{Context, Draft, EXTENSION};
use super::extension::one_or_many;
use super::host_paths::{host, is_local};
use super::local_paths::local;
use super::volumes::{complete, named};
use super::{slots, traefik};
use crate::node::Node;

pub(super) fn volumes<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    for it in draft.take_items("volumes_from") {
        if it.as_str().starts_with("container:") {
            context.error(it, "the cluster has no such container; name a service");
        } else {
            context.warn(
                it,
                "it shares the mounts that the files declare, but no VOLUME of the image",
            );
        }
    }
    for mount in draft.take_items("volumes") {
        let target = mount.str_of("target");
        if !target.starts_with('/') || target == "/" {
            context.error(mount, "the target must be an absolute path below /");
            continue;
        }
        for (key, harmless) in [
            ("bind", &["create_host_path", "selinux", "propagation"][..]),
            ("volume", &["nocopy", "labels", "subpath"][..]),
        ] {
            mount.get(key).into_iter().for_each(|it| context.only(it, harmless));
        }
        let kind = (mount.str_of("type"), mount.get("source"));
        if mount.is_set("read_only") && matches!(kind, ("volume", None) | ("tmpfs", _)) {
            context.cannot_honor(
                mount,
                "an anonymous volume or a tmpfs is always writable; remove `read_only`",
            );
        }
        match kind {
            ("volume", None) => {
                if draft.kind == Kind::Scheduled {
                    context.warn(
                        mount,
                        "its files are deleted with each instance; name the volume to keep them",
                    );
                }
                context.set(draft, mount, Flag::Volume, target);
            }
            ("volume", Some(name)) => match context.resource("volumes", name.as_str()) {
                Some(own) if slots::is_per_slot(own) => {
                    slots::volume(context, draft, mount, (name.as_str(), own));
                }
                _ => named(context, draft, mount, name.as_str()),
            },
            ("bind", Some(path)) if path.as_str().ends_with("/docker.sock") => {
                if traefik::reads_labels(draft.node) {
                    traefik::translate(context, draft, mount);
                    continue;
                }
                context.error(
                    mount,
                    "the cluster has no Docker daemon; remove the mount or the service",
                );
            }
            ("bind", Some(_)) if is_local(context, mount) => local(context, draft, mount),
            ("bind", Some(path)) => host(context, draft, mount, path.as_str()),
            ("tmpfs", _) => {
                let option = |key| mount.get("tmpfs")?.get(key)?.as_str().parse::<u64>().ok();
                let tmpfs = Tmpfs::format(target, option("size"), option("mode"));
                context.set(draft, mount, Flag::Tmpfs, tmpfs);
            }
            _ => context.error(mount, "the type is not supported; use volume, bind or tmpfs"),
        }
        complete(context, draft, mount);
    }
}

/// Translates secrets and configs.
pub(super) fn files<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    for (section, directory) in [("secrets", "/run/secrets"), ("configs", "")] {
        for mount in draft.take_items(section) {
            let key = mount.str_of("source");
            let Some(file) = context.resource(section, key) else { continue };
            let target = mount.get("target").map_or(key, Node::as_str);
            let target = if target.starts_with('/') {
                target.into()
            } else {
                format!("{directory}/{target}")
            };
            let ((mode, owner), source) = (permissions(context, mount), source(context, file));
            if section == "secrets" {
                let name = secret(context, key, file, source);
                variables(context, draft, mount, &name);
                let secret = MountSource::Secret(name);
                // An uploaded directory can have its file at the same path.
                draft
                    .container
                    .mounts
                    .retain(|earlier| earlier.path != target || earlier.source != secret);
                draft.mount(
                    mount,
                    Mount { path: target, source: secret, read_only: true, mode, owner },
                );
            } else if let Some(it) = mount.get(EXTENSION) {
                context.error(it, "only a secret can be a variable; use `environment`");
            } else if let Some(it) = file.get("external") {
                context.error(it, "the cluster has no named configs; use `file` or `content`");
            } else {
                draft.uploads.extend(source.map(|source| Upload {
                    source,
                    target,
                    mode,
                    owner,
                    is_bind: false,
                    is_writable: false,
                    prunes: Vec::new(),
                    secrets: Vec::new(),
                    place: mount.place.clone(),
                }));
            }
        }
    }
}

/// Gives a secret to the variables that its mount names. It replaces their values in the files, but not that of `run -e`.
fn variables<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>, mount: &'a Node, secret: &str) {
    let Some(extension) = context.extension(mount, &["variable"]) else { return };
    let run = context.target.one_off.as_ref().filter(|run| run.name == draft.name);
    for node in one_or_many(extension, "variable") {
        let (name, environment) = (node.as_str(), &mut draft.container.environment);
        if name.is_empty() || name.contains(['=', '\0']) {
            context.error(node, "expected the name of a variable");
        } else if matches!(environment.get(name), Some(Variable::Secret { .. })) {
            context.error(node, "the variable already has a secret; remove one");
        } else if run.is_none_or(|run| run.environment.iter().all(|(given, _)| given != name)) {
            environment.insert(name.into(), Variable::Secret { secret: secret.into() });
        }
    }
}

/// Returns the name of a secret on the cluster, and stores it there unless it is external.
pub(super) fn secret(
    context: &mut Context<'_>,
    key: &str,
    file: &Node,
    source: Option<Source>,
) -> String {
    let name = context.names.secret(if source.is_some() { key } else { file.str_of("name") });
    let stored =
        source.map(|source| Secret { name: name.clone(), source, place: file.place.clone() });
    context.secrets.extend(stored.map(|it| (name.clone(), it)));
    name
}

/// Returns the mode and the owner of a secret or config.
fn permissions(context: &mut Context<'_>, mount: &Node) -> (Option<u32>, Option<FileOwner>) {
    let mode = u32::from_str_radix(mount.str_of("mode"), 8).ok();
    let ids = ["uid", "gid"].map(|key| mount.get(key).filter(|id| !id.as_str().is_empty()));
    let Some(first) = ids.iter().flatten().next() else { return (mode, None) };
    if !context.honors(first) {
        // The mode without its owner would lock the program out.
        return (mode.filter(|_| ids.iter().flatten().all(|id| id.as_str() == "0")), None);
    }
    let [uid, gid] = ids.map(|id| {
        let parsed = id?.as_str().parse().ok();
        if parsed.is_none() {
            context.error(id?, "expected a numeric id");
        }
        parsed
    });
    (mode, Some(FileOwner { uid, gid }))
}

pub(super) fn source(context: &mut Context<'_>, file: &Node) -> Option<Source> {
    context.only(file, &["name", "file", "environment", "content", "external", "labels"]);
    context.ignore(file, &["labels"], "files have no labels; remove them");
    if let Some(variable) = file.get("environment") {
        let value = context.project.variables.get(variable.as_str());
        if value.is_none() && context.project.base.is_some() {
            return Some(Source::Path(format!("the variable {}", variable.as_str())));
        } else if value.is_none() {
            context.error(
                variable,
                format!("the variable {} is unset; set it, or add it to .env", variable.as_str()),
            );
        }
        return content(context, variable, value?);
    }
    if let Some(it) = file
        .get("file")
        .filter(|_| context.project.is_self_contained && context.project.base.is_none())
    {
        context.error(it, "there are no local files; use `environment`, or for a config `content`");
    }
    let inline = file.get("content").and_then(|it| content(context, it, it.as_str()));
    inline.or(file.get("file").map(|it| Source::Path(it.as_str().into())))
}

/// Copies the content of a secret or config, which any number of mounts may name.
fn content(context: &mut Context<'_>, origin: &Node, text: &str) -> Option<Source> {
    context
        .growth
        .add(text.len(), &origin.place)
        .map_err(|error| context.errors.push(error))
        .ok()?;
    Some(Source::Content(text.into()))
}
