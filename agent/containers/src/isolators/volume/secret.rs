//! Isolator `volume/secret`: mounts secrets, and the files of services and jobs, from memory.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, chown};
use std::path::{Component, Path, PathBuf};

use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use agent_shim::memory_directory;
use agent_sys::impersonate::{Credentials, as_user};
use agent_sys::remove::remove;
use agent_sys::root::Root;
use protocol::v1;
use protocol::v1::volume::Mode;
use task_launch::Owner;
use task_secrets::Content;

use crate::container::Container;
use crate::container::settings::Source;
use crate::isolators::Isolator;
use crate::isolators::filesystem::linux::MountTarget;
use crate::storage::{identity, sandbox, tree};

/// The mode of a secret that the task or a resolver provides.
const RESOLVED_MODE: u32 = 0o400;
/// The directory in which a container without an image can mount anything, whatever its user.
const SECRETS_DIRECTORY: &str = "/run/secrets";

#[derive(Debug)]
pub(crate) struct SecretVolumes {
    runtime_dir: PathBuf,
}

/// A file or directory in memory, and its path in the container.
struct Written<'a> {
    source: PathBuf,
    inside: &'a str,
    /// Whether the masters provided it.
    is_stored: bool,
    is_writable: bool,
}

impl SecretVolumes {
    pub(crate) fn new(runtime_dir: PathBuf) -> Self {
        Self { runtime_dir }
    }

    /// Writes one volume to the container's memory directory, with which it is removed.
    fn write(
        &self,
        container: &Container,
        number: usize,
        secret: &v1::Secret,
        spec: &Spec,
    ) -> io::Result<PathBuf> {
        let path = memory_directory::create(&self.runtime_dir.join(&container.id))?
            .join(number.to_string());
        let owner = spec.user.as_ref();
        match container.contents.get(&number) {
            None => {
                let data = secret.value.as_ref().map_or_default(|value| &value.data[..]);
                write_file(&path, data, RESOLVED_MODE, owner)?;
            }
            Some(Content::File(file)) => write_file(&path, &file.bytes, file.mode, owner)?,
            Some(Content::Tree(entries, _)) => {
                fs::remove_file(&path).or_else(|_| remove(&path))?;
                tree::write(&path, &tree::restrict(entries, spec.has_root_authority(), owner)?)?;
            }
            Some(Content::Directory(files)) => {
                fs::create_dir_all(&path)?;
                for (name, file) in files {
                    let path = below(&path, Path::new(name))?;
                    path.parent().map_or(Ok(()), fs::create_dir_all)?;
                    write_file(&path, &file.bytes, file.mode, owner)?;
                }
            }
        }
        if let Some(task) =
            container.task.as_ref().filter(|_| container.message.identity == Some(number))
        {
            identity::register(task, &path)?;
        }
        if let Some(requested) = container.message.owners.get(&number) {
            change_owner(&path, *requested, spec)?;
        }
        Ok(path)
    }
}

impl Isolator for SecretVolumes {
    fn name(&self) -> &'static str {
        "volume/secret"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let mut written = Vec::new();
        for (number, volume) in container.volumes().enumerate() {
            let Source::Secret(secret) = &volume.source else { continue };
            let (inside, is_stored) =
                (volume.container_path.as_str(), container.contents.contains_key(&number));
            let source = match container.kept_uploads.get(&number) {
                Some(kept) => kept.clone(),
                None => self.write(container, number, secret, spec).map_err(failed(inside))?,
            };
            let is_writable = matches!(container.contents.get(&number), Some(Content::Tree(_, it)) if it.is_writable);
            if container.message.value.is_some_and(|(volume, _)| volume == number) {
                spec.values = Some(source.clone());
            }
            written.push(Written { source, inside, is_stored, is_writable });
        }
        // A directory is mounted before what is inside it.
        written.sort_by_key(|it| Path::new(it.inside).components().count());
        let is_covered =
            cover_secrets_directory(&written, spec).map_err(failed(SECRETS_DIRECTORY))?;
        for it in &written {
            if it.source.is_dir() {
                keep_inner_volumes(container, (it, &written), spec).map_err(failed(it.inside))?;
            }
            let target = Path::new(it.inside);
            let is_inner = written.iter().any(|outer| is_below(target, outer.inside))
                || is_covered && is_below(target, SECRETS_DIRECTORY);
            mount(container, it, is_inner, spec)?;
        }
        Ok(())
    }
}

/// Gives a file the owner that its mount names. A container that cannot become root gets no file of another user.
fn change_owner(path: &Path, Owner { uid, gid }: Owner, spec: &Spec) -> io::Result<()> {
    let is_own = |user: &Credentials| {
        uid.is_none_or(|uid| uid == user.user)
            && gid.is_none_or(|gid| gid == user.group || user.groups.contains(&gid))
    };
    if !spec.has_root_authority() && !spec.user.as_ref().is_none_or(is_own) {
        let cause = "only a task of root can give it another owner than the task's user";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, cause));
    }
    chown(path, uid, gid)
}

fn failed(inside: &str) -> impl FnOnce(io::Error) -> IsolateError {
    move |source| IsolateError::Io {
        doing: format!("cannot prepare the mount at '{inside}'"),
        source,
    }
}

/// Mounts one source. The mount point of an inner one is in a directory that this isolator has mounted.
fn mount(
    container: &Container,
    it: &Written<'_>,
    is_inner: bool,
    spec: &mut Spec,
) -> Result<(), IsolateError> {
    let (target, absolute) = (Path::new(it.inside), spec.sandbox().join(it.inside));
    let (is_root, is_sealed) = (spec.has_root_authority(), spec.is_sealed());
    match &mut spec.file_system {
        // An agent without root cannot mount anything.
        None if it.is_stored && target.is_relative() => {
            return MountTarget::new(&container.sandbox, it.inside, Mode::Rw)
                .link(&it.source, spec);
        }
        Some(file_system) if is_inner => {
            file_system.bind(&it.source, &absolute, !it.is_writable);
            spec.no_new_privileges |= !is_root;
            return Ok(());
        }
        Some(file_system) if it.is_stored && target.is_absolute() && !file_system.is_image() => {
            let is_directory = it.source.is_dir();
            let create =
                || as_user(spec.user.as_ref(), || create_mount_point(target, is_directory));
            if !target.exists() && (is_sealed || create().is_err()) {
                return Err(IsolateError::Refused(format!(
                    "cannot mount at '{}' without an image: the host lacks that path, and the task's user cannot \
                     create it; use a path below {SECRETS_DIRECTORY}, or one relative to the sandbox",
                    it.inside
                )));
            }
        }
        _ => {}
    }
    let mode = if it.is_writable { Mode::Rw } else { Mode::Ro };
    MountTarget::new(&container.sandbox, it.inside, mode).mount(&it.source, spec)
}

/// Gives a container without an image its own [`SECRETS_DIRECTORY`] if it needs one, and returns whether it does.
fn cover_secrets_directory(written: &[Written<'_>], spec: &mut Spec) -> io::Result<bool> {
    let inner: Vec<_> =
        written.iter().filter(|it| is_below(Path::new(it.inside), SECRETS_DIRECTORY)).collect();
    let is_mounted = written.iter().any(|it| Path::new(SECRETS_DIRECTORY).starts_with(it.inside));
    let file_system = spec.file_system.as_mut().filter(|it| !it.is_image() && !is_mounted);
    let Some((file_system, first)) = file_system.zip(inner.iter().find(|it| it.is_stored)) else {
        return Ok(false);
    };
    let cover = first.source.with_file_name("mount-points");
    remove(&cover)?;
    for it in &inner {
        let rest =
            Path::new(it.inside).strip_prefix(SECRETS_DIRECTORY).map_err(io::Error::other)?;
        create_mount_point(&below(&cover, rest)?, it.source.is_dir())?;
    }
    fs::create_dir_all(SECRETS_DIRECTORY)?;
    file_system.bind(&cover, Path::new(SECRETS_DIRECTORY), true);
    Ok(true)
}

/// Creates the mount points of the volumes inside a directory, which is read-only once it is mounted.
fn keep_inner_volumes(
    container: &Container,
    (outer, all): (&Written<'_>, &[Written<'_>]),
    spec: &mut Spec,
) -> io::Result<()> {
    let image = container.image.iter().filter(|_| container.message.replica.is_some());
    let declared = image.flat_map(|it| it.runtime.volumes.keys()).map(|it| Path::new("/").join(it));
    for path in declared.chain(container.settings.mounts.anonymous_volumes.iter().cloned()) {
        if let Ok(rest) = path.strip_prefix(outer.inside) {
            Root::open(&outer.source)?.make_directory(&Path::new("/").join(rest))?;
        }
    }
    for volume in
        container.volumes().filter(|it| is_below(Path::new(&it.container_path), outer.inside))
    {
        let inside = volume.container_path.as_str();
        let own = all.iter().find(|it| it.inside == inside).map(|it| it.source.as_path());
        let on_host = volume.host_path().map(Path::new).filter(|it| it.is_absolute());
        let named = container.docker_volumes.iter().find(|(it, _)| it.container_path == inside);
        let is_file = own
            .or(on_host)
            .or(named.map(|(_, source)| source.as_path()))
            .is_some_and(|it| it.exists() && !it.is_dir());
        let rest = Path::new(inside).strip_prefix(outer.inside).map_err(io::Error::other)?;
        // The directory may have symlinks.
        let (root, rest) = (Root::open(&outer.source)?, below(Path::new("/"), rest)?);
        let _mount_point =
            if is_file { root.make_file(&rest)? } else { root.make_directory(&rest)? };
        let target = spec.sandbox().join(inside);
        spec.file_system.iter_mut().for_each(|it| it.kept_visible.push(target.clone()));
    }
    Ok(())
}

fn is_below(path: &Path, directory: &str) -> bool {
    path.starts_with(directory) && path != Path::new(directory)
}

/// Joins a path that must not leave the directory.
fn below(directory: &Path, relative: &Path) -> io::Result<PathBuf> {
    if relative.components().all(|it| matches!(it, Component::Normal(_))) {
        return Ok(directory.join(relative));
    }
    Err(io::Error::new(io::ErrorKind::InvalidInput, "the path must not contain '..'"))
}

fn create_mount_point(path: &Path, is_directory: bool) -> io::Result<()> {
    if path.exists() {
        return Ok(());
    } else if is_directory {
        return fs::create_dir_all(path);
    }
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    File::create_new(path).map(drop)
}

fn write_file(path: &Path, data: &[u8], mode: u32, owner: Option<&Credentials>) -> io::Result<()> {
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(data)?;
    sandbox::set_owner(&file, owner)?;
    file.set_permissions(Permissions::from_mode(mode & 0o777))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn a_task_of_another_user_than_root_gets_only_its_own_ids() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let group = file.as_file().metadata().expect("metadata").gid();
        let user = Credentials { user: 1234, group: 1234, groups: vec![group] };
        let spec = Spec { user: Some(user), ..Spec::default() };
        let change = |uid, gid| change_owner(file.path(), Owner { uid, gid }, &spec).is_ok();
        assert!(change(None, Some(group)));
        assert!(!change(Some(0), None) && !change(None, Some(4321)));
    }
}
