//! Adds the files that a job's task has written in its working directory to its sandbox, because its writable layer is deleted.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use agent_sys::file::proc_fd_path;
use agent_sys::root::Root;
use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, openat};
use nix::sys::stat::{Mode, mkdirat};
use nix::unistd::{UnlinkatFlags, linkat, symlinkat, unlinkat};

use crate::container::image_root::Backend;
use crate::container::spec::Spec;

/// The directories in which interpreters and package managers cache files.
const CACHES: [&str; 3] = ["__pycache__", ".cache", ".npm"];
/// The directories of the Filesystem Hierarchy Standard. What a task in `/` writes there is no result.
const SYSTEM: [&str; 20] = [
    "bin", "boot", "dev", "etc", "home", "lib", "lib32", "lib64", "libx32", "media", "mnt", "opt",
    "proc", "root", "run", "sbin", "sys", "tmp", "usr", "var",
];
/// The maximum depth below the working directory. Each level holds three descriptors.
const DEPTH_MAX: usize = 128;

fn directory_flags() -> OFlag {
    OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC
}

/// Keeps the results of a task whose processes have all exited. An entry that the sandbox already has stays as it is.
pub(crate) fn keep(spec: &Spec) -> io::Result<()> {
    let directory = spec.working_directory.as_deref();
    let file_system = spec.file_system.as_ref().filter(|own| spec.is_job && own.is_image());
    let Some((directory, file_system)) = directory.zip(file_system) else { return Ok(()) };
    let root = file_system.images().last().filter(|root| root.backend == Backend::Overlay);
    let Some(root) = root.filter(|_| spec.joined_parent.is_none()) else { return Ok(()) };
    let mounts: Vec<&Path> = file_system.targets().collect();
    keep_files((&root.own_files(), directory), &spec.directory, &mounts)
}

fn keep_files(
    (layer, directory): (&Path, &Path),
    sandbox: &Path,
    mounts: &[&Path],
) -> io::Result<()> {
    let source = Root::open(layer).and_then(|root| Ok(root.find(directory, directory_flags())?));
    let source = match source {
        // The task has written nothing there, or has deleted the directory.
        Err(error)
            if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENOTDIR | libc::ELOOP)) =>
        {
            return Ok(());
        }
        source => source?,
    };
    let target = Root::open(sandbox)?.find(Path::new("/"), directory_flags())?;
    merge((&source, &target), (directory, mounts), 0)
}

/// Links the entries of `source`, which is at `path` in the container, into `target`. It follows no symlink.
fn merge(
    (source, target): (&OwnedFd, &OwnedFd),
    (path, mounts): (&Path, &[&Path]),
    depth: usize,
) -> io::Result<()> {
    if depth > DEPTH_MAX {
        return Err(io::Error::other(format!("it has more than {DEPTH_MAX} levels")));
    }
    for entry in fs::read_dir(proc_fd_path(source))? {
        let entry = entry?;
        let (name, metadata) = (entry.file_name(), entry.metadata()?);
        let (name, inner) = (name.as_os_str(), path.join(&name));
        let is_system = path.parent().is_none() && SYSTEM.iter().any(|own| name == *own);
        if is_system
            || mounts.contains(&inner.as_path())
            || CACHES.iter().any(|cache| name == *cache)
        {
            continue;
        }
        if metadata.is_dir() {
            let is_new = mkdirat(target, name, Mode::S_IRWXU)
                .map(|()| true)
                .or_else(|error| if error == Errno::EEXIST { Ok(false) } else { Err(error) })?;
            let own = match openat(target, name, directory_flags(), Mode::empty()) {
                Err(Errno::ENOTDIR | Errno::ELOOP) => continue,
                own => own?,
            };
            let written = openat(source, name, directory_flags(), Mode::empty())?;
            merge((&written, &own), (&inner, mounts), depth + 1)?;
            // Only an empty one is removed, such as the parent of a mount point.
            if is_new && unlinkat(target, name, UnlinkatFlags::RemoveDir).is_err() {
                adopt(&File::from(own), &metadata)?;
            }
        } else if metadata.is_file() || metadata.is_symlink() {
            match linkat(source, name, target, name, AtFlags::empty()) {
                Ok(()) | Err(Errno::EEXIST) => {}
                Err(_) if metadata.is_symlink() => {
                    symlinkat(&fs::read_link(entry.path())?, target, name)?;
                }
                Err(_) => copy((source, target), name, &metadata)?,
            }
        }
    }
    Ok(())
}

/// Copies a file that cannot be linked, as from another filesystem.
fn copy(
    (source, target): (&OwnedFd, &OwnedFd),
    name: &OsStr,
    metadata: &fs::Metadata,
) -> io::Result<()> {
    let flags = OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let creation = flags | OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL;
    let mut written = File::from(openat(source, name, flags, Mode::empty())?);
    let mut own = File::from(openat(target, name, creation, Mode::S_IRUSR)?);
    io::copy(&mut written, &mut own)?;
    adopt(&own, metadata)
}

/// Gives a new entry the owner and the permissions of its original.
fn adopt(own: &File, original: &fs::Metadata) -> io::Result<()> {
    fchown(own, Some(original.uid()), Some(original.gid()))?;
    own.set_permissions(fs::Permissions::from_mode(original.mode() & 0o777))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn the_sandbox_gets_what_was_written_in_the_working_directory() -> io::Result<()> {
        let base = tempfile::tempdir()?;
        let [layer, sandbox, outside] =
            ["layer", "sandbox", "outside"].map(|name| base.path().join(name));
        let written = [
            "app/out.csv",
            "app/plots/a.png",
            "app/stdout",
            "app/in/data",
            "app/__pycache__/a",
            "app/link/b",
            "etc/c",
        ];
        for file in written.map(|file| layer.join(file)) {
            fs::create_dir_all(file.with_file_name(""))?;
            fs::write(file, "new")?;
        }
        [&sandbox, &outside].into_iter().try_for_each(fs::create_dir)?;
        fs::write(sandbox.join("stdout"), "log")?;
        symlink(&outside, sandbox.join("link"))?;

        keep_files((&layer, Path::new("/absent")), &sandbox, &[])?;
        keep_files((&layer, Path::new("/app")), &sandbox, &[Path::new("/app/in/data")])?;
        let read = |name: &str| fs::read_to_string(sandbox.join(name));
        assert_eq!(
            [read("out.csv")?, read("plots/a.png")?, read("stdout")?],
            ["new", "new", "log"]
        );
        assert_eq!((fs::read_dir(&sandbox)?.count(), fs::read_dir(&outside)?.count()), (4, 0));
        Ok(())
    }

    #[test]
    fn the_root_directory_is_kept_without_the_systems_own() -> io::Result<()> {
        let (layer, sandbox) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let written =
            [("out.csv", true), ("plots/etc/a", true), ("etc/hosts", false), ("tmp/b", false)];
        for file in written.map(|(file, _)| layer.path().join(file)) {
            fs::create_dir_all(file.with_file_name(""))?;
            fs::write(file, "new")?;
        }
        keep_files((layer.path(), Path::new("/")), sandbox.path(), &[])?;
        assert_eq!(written.map(|(file, _)| (file, sandbox.path().join(file).exists())), written);
        Ok(())
    }
}
