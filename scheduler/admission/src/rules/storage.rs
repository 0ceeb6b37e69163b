//! The rules for volumes, mounts and uploaded files.

use std::collections::{BTreeMap, BTreeSet};

use platform_state::secrets::is_digest;
use scheduler_core::model::Path;
use scheduler_core::template::{Container, File, MountSource, Template, VolumeKind};

use super::{Errors, NAME_BYTES_MAX, PATH_BYTES_MAX, is_label};
use crate::schema::ITEMS_MAX;

const FILE_NAME_BYTES_MAX: usize = 255;
const MODE_MAX: u32 = 0o777;
const DIRECTORY_MODE_MAX: u32 = 0o7777;
const VOLUME_MB_MAX: u64 = 1 << 40;

fn is_plain(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && !name.starts_with('.')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

/// Checks that a service or job mounts only the volumes of its own group.
pub(crate) fn check_group(name: &str, template: &Template, error: Errors<'_>) {
    if !template.has_group_volumes() {
        return;
    }
    let group = match name.strip_prefix('/') {
        Some(path) => path.rsplit_once('/').map(|(it, _)| format!("/{it}")),
        None => name.rsplit_once('.').map(|(it, _)| format!("/{}", it.replace('.', "/"))),
    };
    let group = group.filter(|it| it.parse::<Path>().is_ok_and(|path| path.as_str() == it));
    if template.group_volumes().any(|it| Some(&it.group) != group.as_ref()) {
        let cause = "a group volume must name the group of its service, such as /shop for /shop/db \
                     and for the job shop.backup";
        error("template", cause);
    } else if !template.volumes.is_empty() {
        error("template", "cannot have both group volumes and volumes of its own");
    }
}

pub(super) fn check_volumes(template: &Template, error: Errors<'_>) {
    let mut names = BTreeSet::new();
    for (index, volume) in template.volumes.iter().enumerate() {
        let (name, field) = (&volume.name, format!("volumes({index})"));
        if !is_plain(name) || !names.insert(name) {
            error(&field, "a persistent volume needs a unique, plain name such as \"data\"");
        }
        if [volume.size].iter().chain(&volume.max_size).any(|it| !(1..=VOLUME_MB_MAX).contains(it))
        {
            error(&field, &format!("its size must be from 1 to {VOLUME_MB_MAX} MB"));
        }
    }
}

pub(super) fn check_mounts(template: &Template, container: &Container, error: Errors<'_>) {
    // Outside a pod, the persistent volumes are in the task's own sandbox.
    let volumes = template.volumes.iter().filter(|_| template.pod.is_none());
    let mut paths: BTreeSet<&String> = volumes.map(|it| &it.name).collect();
    for (index, mount) in container.mounts.iter().enumerate() {
        let field = format!("mounts({index})");
        if mount.path.is_empty() || !paths.insert(&mount.path) {
            error(&field, "its path in the container must be unique and not empty");
        }
        match &mount.source {
            MountSource::Volume(name) if template.volumes.iter().all(|it| it.name != *name) => {
                error(&field, "must name a persistent volume of the template");
            }
            MountSource::Scratch(name) if !is_label(name) => {
                error(&field, "its name must consist of lowercase letters, digits and hyphens");
            }
            MountSource::Secret(name) if name.is_empty() => error(&field, "must refer to a secret"),
            MountSource::External(volume) if volume.driver.is_empty() => {
                error(&field, "an external volume must name its driver");
            }
            MountSource::Group(_) if !container.is_docker() || !mount.path.starts_with('/') => {
                error(&field, "a group volume requires the runtime docker, and an absolute path");
            }
            MountSource::Group(it)
                if !is_plain(&it.name) || !(1..=VOLUME_MB_MAX).contains(&it.size) =>
            {
                error(
                    &field,
                    "a group volume needs a plain name such as \"data\", and a size in MB",
                );
            }
            MountSource::Group(it)
                if it.kind == Some(VolumeKind::HostPath)
                    && !template
                        .written_host_paths()
                        .any(|own| it.origin.as_deref() == Some(own)) =>
            {
                error(&field, "its origin must be a host path that the definition mounts writable");
            }
            MountSource::Group(it) if !it.seed.is_empty() && !it.no_copy => {
                error(&field, "a seed requires noCopy");
            }
            _ => {}
        }
    }
}

fn is_relative(path: &str) -> bool {
    path.len() <= PATH_BYTES_MAX
        && !path.contains('\0')
        && path
            .split('/')
            .all(|it| !matches!(it, "" | "." | "..") && it.len() <= FILE_NAME_BYTES_MAX)
}

/// Checks files with metadata. None is below a symlink, so an agent that writes them follows none.
fn check_tree(files: &BTreeMap<String, File>, is_seed: bool) -> Result<(), &'static str> {
    let root = files.get("").filter(|it| it.is_directory() || !is_seed && it.link().is_none());
    root.ok_or("the empty path must be a directory or, outside a seed, a regular file")?;
    if files.len() > 2 * ITEMS_MAX + 1 {
        return Err("it has too many files and directories");
    }
    for (path, file) in files {
        let parent = files.get(path.rsplit_once('/').map_or("", |(parent, _)| parent));
        let is_target = |it: &str| (1..=PATH_BYTES_MAX).contains(&it.len()) && !it.contains('\0');
        if !(path.is_empty() || is_relative(path) && parent.is_some_and(File::is_directory)) {
            return Err("each path must be relative, and in a listed directory");
        } else if file.metadata.is_none() || file.mode > DIRECTORY_MODE_MAX {
            return Err("each entry must have metadata and a valid mode");
        } else if file.link().is_some_and(|it| !is_target(it) || !file.digest.is_empty()) {
            return Err("a symlink must have a valid target, and no digest");
        }
    }
    Ok(())
}

pub(super) fn check_files(container: &Container, error: Errors<'_>) {
    for (index, mount) in container.mounts.iter().enumerate() {
        let mut error = |cause: &str| error(&format!("mounts({index})"), cause);
        let is_single = matches!(mount.source, MountSource::Secret(_) | MountSource::File(_));
        if mount.mode.is_some_and(|it| !is_single || it > MODE_MAX) {
            error("only a secret or a single file has a mode, which must be at most 511 (0o777)");
        }
        // chown(2) reads the maximum as "unchanged".
        if mount.owner.is_some_and(|it| !is_single || [it.uid, it.gid].contains(&Some(u32::MAX))) {
            error(
                "only a secret or a single file has an owner, whose ids must be below 4294967295",
            );
        }
        if mount.is_uploaded() && !is_relative(mount.path.strip_prefix('/').unwrap_or(&mount.path))
        {
            error("its path must not be '/', end with a slash, or contain '.' or '..'");
        }
        if mount.files().any(|(_, digest, mode)| !is_digest(digest) || mode > MODE_MAX) {
            error(
                "a file must have a SHA-256 hash in lowercase hexadecimal, and a mode of at most 511 (0o777)",
            );
        }
        if let MountSource::Group(volume) = &mount.source {
            if volume.subpath.as_deref().is_some_and(|it| !is_relative(it)) {
                error("its subpath must be relative, without '.' and '..'");
            }
            if volume.prunes.len() > ITEMS_MAX
                || !volume.prunes.iter().all(|pattern| is_relative(pattern))
            {
                error(&format!("its prunes must be at most {ITEMS_MAX} relative paths"));
            }
            if volume.subpath.is_some() && !volume.seed.is_empty() && !mount.has_metadata() {
                error("with a subpath, its seed must have metadata");
            }
            if [&volume.origin, &volume.host, &volume.checkout]
                .into_iter()
                .flatten()
                .any(|it| it.len() > PATH_BYTES_MAX)
            {
                error(&format!(
                    "its origin, host and checkout must have at most {PATH_BYTES_MAX} bytes"
                ));
            }
        }
        let Some(files) = mount.entries() else { continue };
        if mount.has_metadata() {
            check_tree(files, !mount.is_uploaded()).unwrap_or_else(error);
            continue;
        }
        let is_below_file =
            |path: &str| path.match_indices('/').any(|(end, _)| files.contains_key(&path[..end]));
        if files.len() > ITEMS_MAX || files.keys().any(|it| !is_relative(it) || is_below_file(it)) {
            error(&format!(
                "must have at most {ITEMS_MAX} files, with relative paths that are not below another file"
            ));
        }
    }
}
