//! Provisions the group volumes of the built-in scheduler's tasks.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use agent_model::container_id::is_name;
use agent_model::volume::{DiskSource, Volume};
use agent_shim::container::log;
use agent_shim::container::spec::Spec;
use agent_sys::impersonate::Credentials;
use agent_sys::resolve;
use nix::fcntl::{OFlag, ResolveFlag};
use task_launch::SkippedEdits;
use task_launch::{GroupVolume, Reference};
use task_preparation::replica::KEPT_FILES;
use task_secrets::Content;
use task_secrets::rpc::Layout;
use tokio::task::block_in_place;

use super::Components;
use crate::container::{Container, settings};
use crate::isolators::registry::DockerSupport;
use crate::storage::merge::{Skipped, Upload, merge};
use crate::storage::seed::{fill, seed};
use crate::storage::tree;

/// The maximum number of paths in a warning, and their maximum length. Every status update repeats it.
const PATHS_SHOWN_MAX: usize = 20;
const CHARS_SHOWN_MAX: usize = 1000;

impl Components {
    /// Returns the user of a container's program.
    pub(super) fn owner(&self, container: &Container) -> io::Result<Option<Credentials>> {
        match &container.image_user {
            Some(user) => Ok(Some(user.clone())),
            None => self.users.of(container).map_err(io::Error::other),
        }
    }

    /// Gives a group volume its uploaded files. Returns the path to mount, and the paths in the container whose edits
    /// were not applied.
    pub(super) async fn acquire_group_volume(
        &self,
        (container, support): (&Container, &DockerSupport),
        mount: &settings::Volume,
        GroupVolume { role, id, no_copy }: &GroupVolume,
    ) -> io::Result<(PathBuf, Vec<Skipped>)> {
        let path = &mount.container_path;
        // The leader authorizes the path, so no other mount may have it.
        let is_unique = container.volumes().filter(|it| it.container_path == *path).count() == 1;
        let task = container.task.as_ref().filter(|_| is_unique);
        let task = task.ok_or_else(|| io::Error::other("only a service or job can mount it"))?;
        if !is_name(id) || !role.split('/').all(is_name) {
            return Err(io::Error::other("it is not on this agent"));
        }
        let reference = Reference::Mount(path);
        let fetched = self.store.fetch((&task.framework_id, &task.task_id), reference).await;
        let (files, entries, Layout { subpath, checkout, prunes, .. }) =
            match fetched.map_err(io::Error::other)? {
                Content::Directory(files) => (files, Vec::new(), Layout::default()),
                Content::Tree(entries, layout) => (BTreeMap::new(), entries, layout),
                Content::File(_) => (BTreeMap::new(), Vec::new(), Layout::default()),
            };
        let disk = DiskSource::Shared(PathBuf::new());
        let volume = Volume { role: role.into(), id: id.into(), disk };
        block_in_place(|| {
            let (directory, opened) = support.directories.find(&volume)?;
            support.directories.check_generation(&volume, &container.message.generations)?;
            let has_root = container.has_root_authority;
            let record = support.directories.merge_record(&volume);
            let mut skipped = Vec::new();
            if !entries.is_empty() {
                let upload = Upload {
                    entries: &tree::restrict(&entries, has_root, self.owner(container)?.as_ref())?,
                    workload: container.message.workload.as_deref().unwrap_or_default(),
                    is_job: container.message.is_job,
                    checkout: &checkout,
                    prunes: &prunes,
                };
                skipped = merge((&directory, &opened), (&record, None), upload)?;
            } else if let Some(image) =
                container.image.as_ref().filter(|_| has_root && !no_copy && subpath.is_none())
            {
                fill(&directory, |to| self.images.copy_directory(image, Path::new(path), to))?;
            } else if !files.is_empty() || !record.exists() {
                seed((&directory, &opened), &files, self.owner(container)?.as_ref())?;
            }
            let shown = |it: &Skipped| {
                let rest = Path::new(&it.path)
                    .strip_prefix(subpath.as_deref().unwrap_or_default())
                    .ok()?;
                let path = format!("{path}/{}", rest.display()).trim_end_matches('/').to_owned();
                Some(Skipped { path, ..*it })
            };
            let skipped: Vec<Skipped> = skipped.iter().filter_map(shown).collect();
            let Some(subpath) = &subpath else { return Ok((directory, skipped)) };
            // The shim follows no symlink either.
            let rules = ResolveFlag::RESOLVE_NO_SYMLINKS | ResolveFlag::RESOLVE_BENEATH;
            resolve::open(&opened, Path::new(subpath), OFlag::O_PATH, rules).map_err(|error| {
                io::Error::other(format!("cannot open its subpath '{subpath}': {error}"))
            })?;
            Ok((directory.join(subpath), skipped))
        })
    }
}

/// Describes the edits that a container's volumes have not received, if there are any.
pub(super) fn summarize_skipped_edits(edits: &[Skipped]) -> Option<SkippedEdits> {
    let describe = |is_deletion: bool, problem: &str| {
        let selected = edits.iter().filter(|it| it.is_deletion == is_deletion);
        let paths: Vec<&str> = selected.map(|it| it.path.as_str()).collect();
        let count = paths.len();
        let shown = paths[..count.min(PATHS_SHOWN_MAX)].join(", ");
        (count > 0)
            .then(|| format!("{problem} ({count}), which may be data: {shown:.CHARS_SHOWN_MAX$}"))
    };
    let parts =
        [describe(false, "cannot deploy local edits over files"), describe(true, KEPT_FILES)];
    let summary =
        parts.into_iter().flatten().reduce(|first, second| format!("{first}; {second}"))?;
    Some(SkippedEdits { summary, has_stale_files: edits.iter().any(|edit| !edit.is_deletion) })
}

/// Starts the container's stderr with those edits.
pub(super) fn report_skipped_edits(container: &Container, spec: &Spec) {
    let Some(SkippedEdits { summary, .. }) = summarize_skipped_edits(&container.skipped_edits)
    else {
        return;
    };
    tracing::warn!(
        container_id = container.id.as_str(),
        summary,
        "edits conflict with a volume's files"
    );
    block_in_place(|| {
        if let Ok([_, mut stderr]) = log::open_both(&spec.directory, spec.user.as_ref()) {
            let _ = writeln!(stderr, "mesolith: {summary}");
        }
    });
}
