//! Checks a container's program, working directory and mount points against its image, without mounting its volumes.
//! Whatever a mount could provide passes.

use std::ffi::OsString;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_model::allocation::scalar;
use agent_model::launch::IsolateError;
use agent_shim::container::invocation::candidates;
use agent_shim::container::spec::Spec;
use agent_sys::root::Root;
use nix::errno::Errno;
use nix::fcntl::{OFlag, readlinkat};
use task_launch::{Mount, Reference};
use task_secrets::Content;

use super::Components;
use crate::container::Container;
use crate::container::settings::{Source, Volume};

/// The isolators that run an operator's code, which may add mounts and variables.
const EXTERNAL_ISOLATORS: [&str; 3] = ["program", "hooks", "module"];
/// The kernel's limit for one path.
const SYMLINKS_MAX: u32 = 40;

/// What a container finds at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Found {
    Directory,
    File {
        is_executable: bool,
    },
    /// A parent is a file.
    BelowFile,
    Nothing,
    /// The path leads into a mount, or cannot be examined.
    Unknown,
}

impl Components {
    /// Adds the uploads of group volumes to the container's contents, because they show which mounts are single files.
    pub(super) async fn describe_group_volumes(&self, container: &mut Container) {
        let Container { task: Some(task), settings, message, contents, .. } = container else {
            return;
        };
        let task = (task.framework_id.as_str(), task.task_id.as_str());
        for (index, volume) in settings.volumes.iter().enumerate() {
            if matches!(message.mounts.get(&index), Some(Mount::Group(_))) {
                let fetched =
                    self.store.fetch(task, Reference::Mount(&volume.container_path)).await;
                contents.extend(fetched.ok().map(|content| (index, content)));
            }
        }
    }

    /// Rejects a container whose image makes its launch fail.
    pub(super) fn check_image_paths(
        &self,
        container: &Container,
        spec: &Spec,
    ) -> Result<(), IsolateError> {
        let is_extended =
            self.isolation.isolators.iter().any(|it| EXTERNAL_ISOLATORS.contains(&it.name()));
        let Some(image) = container.image.as_ref().filter(|_| !is_extended) else { return Ok(()) };
        let checked = self.images.inspect(image, |root| check(root, container, spec));
        checked.and_then(|verdict| verdict).map_err(IsolateError::Refused)
    }
}

fn check(root: &Root, container: &Container, spec: &Spec) -> Result<(), String> {
    let mounts = mount_points(root, container);
    for (index, volume) in container.volumes().enumerate() {
        let target = container.sandbox_inside().join(&volume.container_path);
        let own = resolve(root, &target, &[]).0;
        let others: Vec<_> = mounts.iter().filter(|it| **it != own).cloned().collect();
        let conflict = match (is_file(container, index, volume), resolve(root, &target, &others).1)
        {
            (Some(true), Found::Directory) => {
                "the source is a file, and the image has a directory there"
            }
            (Some(false), Found::File { .. }) => {
                "the source is a directory, and the image has a file there"
            }
            (_, Found::BelowFile) => "one of its parents is a file in the image",
            _ => continue,
        };
        return Err(format!("cannot mount at {}: {conflict}", target.display()));
    }
    let start = Path::new("/").join(spec.start());
    if matches!(resolve(root, &start, &mounts).1, Found::File { .. } | Found::BelowFile) {
        return Err(format!(
            "the working directory {} is not a directory in the image",
            start.display()
        ));
    }
    // An environment file may set `PATH`, and a GPU's driver brings programs.
    if !container.settings.process.env_files.is_empty()
        || scalar(&container.share.resources, "gpus") > 0.0
    {
        return Ok(());
    }
    let (name, mut cause) =
        (spec.program.as_deref().unwrap_or_default(), "the image has no such program");
    for path in candidates(name, &spec.environment)? {
        match resolve(root, &start.join(&*path.to_string_lossy()), &mounts).1 {
            Found::Unknown | Found::File { is_executable: true } => return Ok(()),
            Found::File { .. } | Found::Directory => cause = "it is not an executable file",
            Found::BelowFile | Found::Nothing => {}
        }
    }
    Err(format!("cannot run '{name}': {cause}"))
}

/// Returns the paths whose content may differ from the image's, as declared and without symlinks.
fn mount_points(root: &Root, container: &Container) -> Vec<PathBuf> {
    let (options, sandbox) = (&container.settings.mounts, container.sandbox_inside());
    let mut all = vec![sandbox.to_owned(), "/dev".into(), "/proc".into(), "/sys".into()];
    all.extend(container.volumes().map(|it| sandbox.join(&it.container_path)));
    all.extend(options.tmpfs.iter().map(|it| it.0.clone()));
    all.extend(options.anonymous_volumes.iter().cloned());
    let declared = container.image.iter().flat_map(|it| it.runtime.volumes.keys());
    all.extend(declared.map(|it| Path::new("/").join(it)));
    all.into_iter().flat_map(|it| [resolve(root, &it, &[]).0, it]).collect()
}

/// Returns whether the source of a volume is a file, if that is known.
fn is_file(container: &Container, index: usize, volume: &Volume) -> Option<bool> {
    if let Some(content) = container.contents.get(&index) {
        let Content::Tree(entries, layout) = content else {
            return Some(matches!(content, Content::File(_)));
        };
        let path = layout.subpath.as_deref().unwrap_or_default();
        return entries
            .iter()
            .find(|it| it.path == path && it.link.is_none())
            .map(|it| !it.digest.is_empty());
    }
    if matches!(volume.source, Source::Secret(_)) {
        return Some(true);
    }
    let on_host = volume.host_path();
    // A confined task must not learn about the host's files through a symlink in a shared directory.
    let opened =
        agent_sys::file::open(Path::new(on_host.filter(|it| it.starts_with('/'))?)).ok()?;
    Some(!File::from(opened).metadata().ok()?.is_dir())
}

/// Follows a path through the image until it enters one of the `mounts`. Returns it without symlinks.
fn resolve(root: &Root, path: &Path, mounts: &[PathBuf]) -> (PathBuf, Found) {
    let mut pending: Vec<OsString> = path.iter().rev().map(ToOwned::to_owned).collect();
    let (mut current, mut found, mut links) = (PathBuf::from("/"), Found::Directory, 0);
    while let Some(part) = pending.pop() {
        if part == ".." {
            current.pop();
        } else {
            current.push(part);
        }
        if mounts.contains(&current) || links > SYMLINKS_MAX {
            return (current, Found::Unknown);
        }
        found = match root.find(&current, OFlag::O_PATH | OFlag::O_NOFOLLOW).map(File::from) {
            // The parents of a mount point are created.
            Err(Errno::ENOENT) => Found::Nothing,
            Err(Errno::ENOTDIR) => return (current, Found::BelowFile),
            Err(_) => return (current, Found::Unknown),
            Ok(file) => match (readlinkat(&file, ""), file.metadata()) {
                (Ok(target), _) => {
                    pending.extend(Path::new(&target).iter().rev().map(ToOwned::to_owned));
                    current.pop();
                    links += 1;
                    Found::Directory
                }
                (_, Ok(it)) if it.is_dir() => Found::Directory,
                (_, Ok(it)) => Found::File { is_executable: it.mode() & 0o111 != 0 },
                (_, Err(_)) => return (current, Found::Unknown),
            },
        };
    }
    (current, found)
}
