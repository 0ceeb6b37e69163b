//! Translates the bind mount of a local path: to a volume if a service may write to it, and otherwise to an upload.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use scheduler_core::template::{GroupVolume, MountSource};

use super::application::{Kind, Source, Upload};
use super::context::{Context, Draft, EXTENSION, number};
use super::existing::Backing;
use super::host_paths::is_local;
use super::identity::{FILE_SUFFIX, describe, relative};
use super::names::{ANONYMOUS_SUFFIX, BIND_SUFFIX, volume_name};
use super::volumes::{group_volume, is_global, per_agent, set_seed, users};
use crate::model::RELATIVE;
use crate::node::Node;

/// The name of a single file in its volume.
const FILE_NAME: &str = "file";

pub(super) fn local<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>, mount: &'a Node) {
    let own = context.extension(mount, &["seed", "size", "upload", "volume"]);
    context.flag(own, "upload");
    context.flag(own, "seed");
    let is_name = |it: &str| (it.ends_with(BIND_SUFFIX) && volume_name(it) == it).then_some(());
    context.setting(own, ("volume", "a name such as data.bind"), is_name);
    let (source, target) = (mount.str_of("source"), mount.str_of("target"));
    let parts = relative(context.project, source);
    let is_outside = parts.first().is_some_and(|it| it == "..");
    let shown = format!("{}{}", if is_outside { "" } else { "./" }, parts.join("/"));
    let name = match context.binds.get(source).cloned() {
        Some(Backing::Local(name)) => name,
        Some(Backing::Ambiguous { new, .. }) if setting(context, mount, "upload") == "true" => new,
        Some(Backing::Ambiguous { existing, new }) => {
            return context.error(mount, format!(
                "the unused volume '{existing}' may have the data of {shown}; in the mount's {EXTENSION}, set \
                 `volume: {existing}` to keep it, or `volume: {new}` to start again"
            ));
        }
        Some(Backing::Host) | None => return,
    };
    let is_pasted = context.project.is_self_contained;
    if is_pasted && (mount.get(RELATIVE).is_some() || !context.has_volume(&name)) {
        return context.error(
            mount,
            "there are no local files; use a named volume, or a config with `content`",
        );
    }
    let upload = Upload {
        source: Source::Path(source.into()),
        target: target.into(),
        mode: None,
        is_bind: true,
        is_writable: !(mount.is_set("read_only") || context.target.existing.has_older_masters),
        place: mount.place.clone(),
    };
    let (is_copy, kept) =
        (!is_pasted && is_upload(context, draft, mount, &name), job_copy(context, draft, &name));
    let kept = kept.filter(|it| is_copy && (upload.is_writable || context.has_volume(it)));
    if is_copy && kept.is_none() {
        explain_upload(context, mount, &shown, upload.is_writable);
        return draft.uploads.push(upload);
    } else if draft.is_global() {
        return per_agent(context, draft, mount, &name);
    }
    let is_file = name.ends_with(FILE_SUFFIX);
    let name = kept.unwrap_or(name);
    let has_seed =
        !is_pasted && Path::new(source).exists() && setting(context, mount, "seed") != "false";
    if has_seed && is_file == Path::new(source).is_dir() {
        let rule = format!("ends with {FILE_SUFFIX} if it is a single file, and only then");
        return context.error(mount, format!("the name of a volume {rule}"));
    } else if is_file && !has_seed && !context.has_volume(&name) {
        return context
            .error(mount, format!("the volume of {shown} cannot start without that file"));
    }
    explain_volume(context, mount, (&shown, &name), has_seed);
    draft.seeds.extend(has_seed.then_some(upload));
    let subpath = is_file.then(|| FILE_NAME.to_owned());
    let mut volume = GroupVolume { no_copy: true, subpath, ..describe(context, &name, source) };
    let is_missing = !context.project.is_self_contained && !Path::new(source).exists();
    set_seed(context, (draft.name, target), &mut volume, is_missing);
    group_volume(context, draft, (mount, source), own, volume);
}

/// Names the volume in which a job keeps its copy of an upload, because it has no replica. All `run`s of a service share one.
fn job_copy(context: &Context<'_>, draft: &Draft<'_>, name: &str) -> Option<String> {
    let run = context.target.one_off.as_ref().filter(|_| draft.kind == Kind::Run);
    let service = run.map_or(draft.name, |it| it.service.as_str());
    let stem = name.strip_suffix(BIND_SUFFIX).unwrap_or(name);
    (!draft.kind.is_service()).then(|| volume_name(&format!("{service}.{stem}{ANONYMOUS_SUFFIX}")))
}

/// Returns a setting of any mount with the same source.
fn setting<'a>(context: &Context<'a>, mount: &Node, key: &str) -> &'a str {
    let found = users(context, mount).into_iter().find_map(|(_, it)| it.get(EXTENSION)?.get(key));
    found.map_or("", Node::as_str)
}

fn is_upload(context: &Context<'_>, draft: &Draft<'_>, mount: &Node, name: &str) -> bool {
    let (source, all) = (Path::new(mount.str_of("source")), users(context, mount));
    let deployed = context.deployed_at(draft.name, mount.str_of("target"));
    let has_files = || {
        let mut entries = fs::read_dir(source).into_iter().flatten().flatten();
        source.is_file() || entries.any(|it| !it.file_name().to_string_lossy().starts_with(".git"))
    };
    match setting(context, mount, "upload") {
        "" if context.has_volume(name) || matches!(deployed, Some(MountSource::External(_))) => {
            false
        }
        "" if all.iter().all(|(_, it)| it.is_set("read_only")) => true,
        "" if needs_several_agents(&all) => has_files(),
        "" => {
            context.target.existing.has_older_masters
                && (source.is_file() || matches!(deployed, Some(MountSource::Directory(_))))
        }
        given => given == "true",
    }
}

/// Returns whether the services of these mounts cannot all run on the one agent of a volume.
fn needs_several_agents(users: &[(&Node, &Node)]) -> bool {
    let mut hosts = BTreeSet::new();
    for (service, _) in users {
        let Some(deploy) = service.get("deploy") else { continue };
        let placement = deploy.get("placement");
        let limit = placement.and_then(|it| it.get("max_replicas_per_node")).map(number);
        let count = service.get("scale").or(deploy.get("replicas")).map_or(1.0, number);
        if is_global(service) || limit.is_some_and(|limit| limit < count) {
            return true;
        }
        let rules = placement.into_iter().flat_map(|it| it.items_of("constraints"));
        hosts.extend(
            rules
                .map(|it| it.as_str().replace(' ', ""))
                .filter(|it| it.starts_with("node.hostname==")),
        );
    }
    hosts.len() > 1
}

fn explain_upload(context: &mut Context<'_>, mount: &Node, shown: &str, is_writable: bool) {
    reject_secrets(context, mount);
    if !Path::new(mount.str_of("source")).exists() {
        context.error(mount, format!("{shown} does not exist; create it"));
    } else if is_writable {
        let effect = "each instance has its own copy, which is kept like an anonymous volume";
        context.warn(mount, format!("{shown} is uploaded, and {effect}"));
    } else {
        context.notes.push(mount.error(format!("{shown} is uploaded, and mounted read-only")));
    }
}

fn explain_volume(
    context: &mut Context<'_>,
    mount: &Node,
    (shown, name): (&str, &str),
    has_seed: bool,
) {
    let effect = match (context.has_volume(name), has_seed) {
        (_, true) if context.target.existing.has_older_masters => {
            "receives local edits only once the masters are upgraded"
        }
        (true, true) if users(context, mount).iter().all(|(_, it)| it.is_set("read_only")) => {
            "receives local edits; if it has no data, `upload: true` in the mount's x-mesolith lets its services run anywhere"
        }
        (true, true) => {
            "receives local edits, except to data; `compose logs` names any that it skips"
        }
        (true, false) => "keeps its content",
        (false, true) => {
            "starts with the local files and keeps its services on one host; if they only read it, add `:ro`"
        }
        (false, false) => "starts empty",
    };
    context.notes.push(mount.error(format!("{shown} is the volume '{name}', which {effect}")));
    if has_seed {
        reject_secrets(context, mount);
    }
    warn_of_nesting(context, mount, shown);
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
