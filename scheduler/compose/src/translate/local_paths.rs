//! Translates the bind mount of a local path: to a volume if a service may write to it, and otherwise to an upload.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use scheduler_core::template::{GroupVolume, MountSource, VolumeKind};

use super::application::{Kind, Source, Upload};
use super::context::{Context, Draft, EXTENSION, number};
use super::existing::Backing;
use super::host_paths::is_local;
use super::identity::{describe, group_name, kind_of_path, relative};
use super::names::{name_of_kind, volume_name};
use super::volumes::{group_volume, is_global, per_agent, set_seed, users};
use super::{renames, uploads};
use crate::model::RELATIVE;
use crate::node::Node;

/// The name of a single file in its volume.
const FILE_NAME: &str = "file";

pub(super) fn local<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>, mount: &'a Node) {
    let own = context.extension(mount, &["seed", "shared", "size", "upload", "volume"]);
    context.flag(own, "upload");
    context.flag(own, "seed");
    let is_name = |it: &str| {
        (VolumeKind::of_unrecorded(it, None).is_local_path() && volume_name(it) == it).then_some(())
    };
    context.setting(own, ("volume", "a name such as data.bind"), is_name);
    let (source, target) = (mount.str_of("source"), mount.str_of("target"));
    let shown = show(context, source);
    let name = match context.binds.get(source).cloned() {
        Some(Backing::Local(name)) => name,
        Some(Backing::Ambiguous { new, .. }) if setting(context, mount, "upload") == "true" => new,
        Some(Backing::Ambiguous { existing, new }) => {
            return context.error(mount, choice(&shown, &[&existing], &format!("volume: {new}")));
        }
        Some(Backing::Host) | None => return,
    };
    let is_pasted = context.project.is_self_contained;
    let was_copy = released_as_copy(context, draft.name, source, target);
    if is_pasted
        && was_copy.is_none()
        && (mount.get(RELATIVE).is_some() || !context.has_volume(&name))
    {
        return context.error(
            mount,
            "there are no local files; use a named volume, or a config with `content`",
        );
    }
    let upload = Upload {
        source: Source::Path(source.into()),
        target: target.into(),
        mode: None,
        owner: None,
        is_bind: true,
        is_writable: !mount.is_set("read_only"),
        prunes: deletions(context, source),
        secrets: Vec::new(),
        place: mount.place.clone(),
    };
    let (is_copy, kept) = (
        was_copy.unwrap_or_else(|| !is_pasted && is_upload(context, draft, mount, &name)),
        job_copy(context, draft, &name),
    );
    let kept = kept.filter(|it| is_copy && (upload.is_writable || context.has_volume(it)));
    let is_chosen = !setting(context, mount, "volume").is_empty()
        || setting(context, mount, "upload") == "true";
    // A scheduled job creates its volumes at its first run.
    let is_deployed = context.deployed_at(draft.name, target).and_then(group_name) == Some(&name);
    let is_new = !(is_copy || is_deployed || draft.is_global() || context.has_volume(&name));
    let former = renames::candidates(context, draft.name, mount, is_new);
    if !is_chosen && !former.is_empty() {
        let other = if is_copy { "upload: true".into() } else { format!("volume: {name}") };
        return context.error(mount, choice(&shown, &former, &other));
    } else if is_copy && kept.is_none() {
        return uploads::add(context, draft, mount, &shown, upload);
    } else if draft.is_global() {
        return per_agent(context, draft, mount, &name);
    }
    mount_volume(context, draft, mount, upload, name, kept);
}

/// Selects the patterns of deletions that are in a local directory, relative to it.
fn deletions(context: &Context<'_>, source: &str) -> Vec<String> {
    let inside = context
        .target
        .deletes_missing
        .iter()
        .filter_map(|pattern| pattern.strip_prefix(source).ok()?.to_str());
    inside.filter(|rest| !rest.is_empty()).map(Into::into).collect()
}

/// Formats a local path relative to the project.
fn show(context: &Context<'_>, source: &str) -> String {
    let parts = relative(context.project, source);
    let is_outside = parts.first().is_some_and(|it| it == "..");
    format!("{}{}", if is_outside { "" } else { "./" }, parts.join("/"))
}

/// Mounts the volume with this name, or the one in which a job has `kept` its copy.
fn mount_volume(
    context: &mut Context<'_>,
    draft: &mut Draft<'_>,
    mount: &Node,
    upload: Upload,
    name: String,
    kept: Option<String>,
) {
    let (source, target) = (mount.str_of("source"), mount.str_of("target"));
    let (shown, is_pasted) = (show(context, source), context.project.is_self_contained);
    // A new volume's name must imply its kind, because that is all that an agent reports after a restore.
    let kind = context
        .target
        .existing
        .kind(&name)
        .unwrap_or_else(|| VolumeKind::of_unrecorded(&name, None));
    if !kind.is_local_path() {
        let choice = format!("set another `volume` in the mount's {EXTENSION}");
        return context
            .error(mount, format!("the volume '{name}' is not that of a path; {choice}"));
    }
    let (is_file, fits) =
        (kind == VolumeKind::File, kind_of_path(context.project, source) == Some(kind));
    let (name, kind) = kept.map_or((name, kind), |copy| (copy, VolumeKind::Anonymous));
    let has_seed =
        !is_pasted && Path::new(source).exists() && setting(context, mount, "seed") != "false";
    if has_seed && !fits {
        let rule = format!(
            "ends with {} if it is a single file, and only then",
            VolumeKind::File.suffix()
        );
        return context.error(mount, format!("the name of a volume {rule}"));
    } else if is_file && !has_seed && !context.has_volume(&name) {
        return context
            .error(mount, format!("the volume of {shown} cannot start without that file"));
    }
    explain_volume(context, mount, (&shown, &name), has_seed);
    draft.seeds.extend(has_seed.then_some(upload));
    let subpath = is_file.then(|| FILE_NAME.to_owned());
    let mut volume =
        GroupVolume { no_copy: true, subpath, ..describe(context, &name, kind, source) };
    let is_missing = !context.project.is_self_contained && !Path::new(source).exists();
    set_seed(context, (draft.name, target), &mut volume, is_missing);
    group_volume(context, draft, (mount, source), mount.get(EXTENSION), volume);
}

/// Names the settings that choose between the `former` volumes of a path and `other` storage.
fn choice(shown: &str, former: &[&str], other: &str) -> String {
    format!(
        "the volume '{}', which the files no longer mount, may have the data of {shown}; in the mount's {EXTENSION}, set \
         `volume: {}` to keep it, or `{other}` to go without",
        former.join("' or '"),
        former.join("` or `volume: ")
    )
}

/// Returns whether the release that is edited has uploaded a path, or `None` if it did not mount that path there.
fn released_as_copy(
    context: &Context<'_>,
    service: &str,
    source: &str,
    target: &str,
) -> Option<bool> {
    context
        .project
        .base
        .as_ref()
        .filter(|base| base.has(crate::load::Input::Path { service, source, target }))?;
    Some(match context.deployed_at(service, target)? {
        MountSource::Group(volume) => volume.kind() == VolumeKind::Anonymous,
        other => matches!(other, MountSource::File(_) | MountSource::Directory(_)),
    })
}

/// Names the volume in which a job keeps its copy of an upload, because it has no replica. All `run`s of a service share one.
fn job_copy(context: &Context<'_>, draft: &Draft<'_>, name: &str) -> Option<String> {
    let run = context.target.one_off.as_ref().filter(|_| draft.kind == Kind::Run);
    let service = run.map_or(draft.name, |it| it.service.as_str());
    let stem = name.strip_suffix(VolumeKind::Directory.suffix()).unwrap_or(name);
    (!draft.kind.is_service())
        .then(|| name_of_kind(&format!("{service}.{stem}"), VolumeKind::Anonymous))
}

/// Returns a setting of any mount with the same source.
fn setting<'a>(context: &Context<'a>, mount: &Node, key: &str) -> &'a str {
    let found = users(context, mount).iter().find_map(|&(_, it)| it.get(EXTENSION)?.get(key));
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
        "" if needs_several_agents(all) => has_files(),
        "" => false,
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

fn explain_volume(
    context: &mut Context<'_>,
    mount: &Node,
    (shown, name): (&str, &str),
    has_seed: bool,
) {
    let effect = match (context.has_volume(name), has_seed) {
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
        uploads::reject_secrets(context, mount);
    }
    warn_of_nesting(context, mount, shown);
}

/// Warns of the mounts of other services that would share files with this volume in Docker.
fn warn_of_nesting<'a>(context: &mut Context<'a>, mount: &Node, shown: &str) {
    let own = Path::new(mount.str_of("source"));
    let is_other = |service: &Node| {
        service.items_of("volumes").iter().all(|it| it.get("source") != mount.get("source"))
    };
    let others =
        context.index.nested(own).filter(|(service, _)| is_other(service)).map(|(_, it)| *it);
    let nested: Vec<&'a Node> =
        others.filter(|it| it.str_of("type") == "bind" && is_local(context, it)).collect();
    for it in nested {
        let message = format!(
            "it shares no files with {shown}, which is a separate volume; mount the same path in both services"
        );
        context.warn(it, message);
    }
}
