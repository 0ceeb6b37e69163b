//! Creates sandbox directories and their output files.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown, symlink};
use std::path::{Path, PathBuf};

use agent_model::container_id;
use agent_model::launch::ParentExecutor;
use agent_model::sandbox_layout::LATEST;
use agent_sys::file::proc_fd_path;
use agent_sys::impersonate::Credentials;
use agent_sys::remove::empty;
use agent_sys::resolve;
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, ResolveFlag, openat};
use nix::sys::stat::{Mode, fstat};
use nix::unistd::geteuid;

/// Returns the sandboxes of a container's isolated descendants: sibling directories whose names extend its own.
pub(crate) fn descendants(sandbox: &Path) -> Vec<PathBuf> {
    let name = sandbox.file_name().unwrap_or_default().to_string_lossy();
    let is_descendant = |entry: &fs::DirEntry| {
        let other = entry.file_name();
        let rest = other.to_str().and_then(|other| other.strip_prefix(&*name));
        rest.is_some_and(|rest| rest.starts_with(container_id::SEPARATOR))
    };
    let entries = sandbox.parent().map(fs::read_dir).into_iter().flatten().flatten().flatten();
    entries.filter(is_descendant).map(|entry| entry.path()).collect()
}

/// Creates the sandbox with its `stdout` and `stderr`, all owned by `owner`, and points `latest` to it.
pub(crate) fn create(sandbox: &Path, owner: Option<&Credentials>) -> io::Result<()> {
    let parent = sandbox.parent().unwrap_or(sandbox);
    create_with_output_files(sandbox, owner, owner)?;
    let Some(name) = sandbox.file_name() else { return Ok(()) };
    replace_symlink(&parent.join(LATEST), Path::new(name), name)
}

/// Creates a task's sandbox, owned by `owner`, inside its executor's, whose output files belong to `parent_owner`.
/// Points `tasks/<task>` to it.
///
/// The agent owns the executor's directory: tasks with write access could make the agent follow their symlinks.
pub(crate) fn create_nested(
    sandbox: &Path,
    owner: Option<&Credentials>,
    parent: &ParentExecutor,
    parent_owner: Option<&Credentials>,
) -> io::Result<()> {
    let runs = parent.sandbox.parent().unwrap_or(&parent.sandbox);
    let (Some(name), Some(own)) = (parent.sandbox.file_name(), sandbox.file_name()) else {
        return Ok(());
    };
    create_with_output_files(&parent.sandbox, None, parent_owner)?;
    replace_symlink(&runs.join(LATEST), Path::new(name), own)?;
    create_with_output_files(sandbox, owner, owner)?;
    let Some(task_id) = &parent.task_id else { return Ok(()) };
    let tasks = parent.sandbox.join("tasks");
    fs::create_dir_all(&tasks)?;
    replace_symlink(&tasks.join(task_id), &Path::new("../containers").join(own), own)
}

/// Creates the sandbox with its `stdout` and `stderr`.
pub(crate) fn create_with_output_files(
    sandbox: &Path,
    owner: Option<&Credentials>,
    owner_of_files: Option<&Credentials>,
) -> io::Result<()> {
    fs::create_dir_all(sandbox.parent().unwrap_or(sandbox))?;
    match DirBuilder::new().mode(0o755).create(sandbox) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    let directory =
        resolve::open(AT_FDCWD, sandbox, OFlag::O_DIRECTORY, ResolveFlag::RESOLVE_NO_SYMLINKS)?;
    let found = fstat(&directory)?.st_uid;
    if found != geteuid().as_raw() && owner.is_none_or(|owner| owner.user != found) {
        return Err(io::Error::other("the directory exists and belongs to another user"));
    }
    for name in ["stdout", "stderr"] {
        make_file(&directory, name, owner_of_files)?;
    }
    set_owner(directory, owner)
}

/// Creates an empty file for `owner`, unless that user already has one there.
fn make_file(directory: &OwnedFd, name: &str, owner: Option<&Credentials>) -> io::Result<()> {
    let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
    loop {
        match openat(directory, name, flags, Mode::from_bits_truncate(0o644)) {
            Ok(file) => return set_owner(file, owner),
            Err(Errno::EEXIST) => {}
            Err(error) => return Err(error.into()),
        }
        let path = proc_fd_path(directory).join(name);
        // A file that was moved here from another user is replaced, never given away.
        let is_owned = |found: fs::Metadata| owner.is_none_or(|owner| owner.user == found.uid());
        if path.symlink_metadata().is_ok_and(is_owned) {
            return Ok(());
        }
        fs::remove_file(path)?;
    }
}

/// Resets a sandbox in which nothing has run to its initial state.
pub(crate) fn renew(sandbox: &Path, owner: Option<&Credentials>) -> io::Result<()> {
    empty(sandbox)?;
    fs::set_permissions(sandbox, Permissions::from_mode(0o755))?;
    create_with_output_files(sandbox, owner, owner)
}

/// Changes the owner of a file or directory.
pub(crate) fn set_owner(file: impl AsFd, owner: Option<&Credentials>) -> io::Result<()> {
    match owner {
        Some(owner) => fchown(file, Some(owner.user), Some(owner.group)),
        None => Ok(()),
    }
}

/// Creates or replaces a symlink atomically. `name` makes the temporary link unique among concurrent callers.
fn replace_symlink(link: &Path, target: &Path, name: &OsStr) -> io::Result<()> {
    match symlink(target, link) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        created => return created,
    }
    let draft = link.with_file_name(format!(".draft.{}", name.to_string_lossy()));
    match fs::remove_file(&draft) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    symlink(target, &draft)?;
    fs::rename(&draft, link)
}

#[cfg(test)]
mod tests {
    use agent_model::container_id::is_name;
    use agent_model::keys::ExecutorKey;
    use agent_model::sandbox_layout::{is_in_one, nested, path, runs, standalone};

    use super::*;

    #[test]
    fn sandbox_creation_is_idempotent() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let executor = ExecutorKey { framework_id: "f".to_owned(), executor_id: "e".to_owned() };
        for container in ["c1", "c2", "c2"] {
            let sandbox = path(work.path(), "a", &executor, container);
            create(&sandbox, None).expect("created");
            fs::write(sandbox.join("stdout"), "output").expect("written");
            let latest = runs(work.path(), "a", &executor).join(LATEST);
            assert_eq!(fs::read_link(latest).expect("a link"), Path::new(container));
        }
        let kept = path(work.path(), "a", &executor, "c2").join("stdout");
        assert_eq!(fs::read_to_string(kept).expect("read"), "output");
    }

    #[test]
    fn task_sandboxes_are_inside_their_executors() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let executor = ExecutorKey { framework_id: "f".to_owned(), executor_id: "e".to_owned() };
        let executor_sandbox = path(work.path(), "a", &executor, "c");
        // The second task reuses the id of the terminated first one.
        for (container_id, task_id) in [("c.1", "t"), ("c.2", "t"), ("c.2", "t"), ("c.3", "u")] {
            let parent = ParentExecutor {
                sandbox: executor_sandbox.clone(),
                task_id: Some(task_id.to_owned()),
                ..ParentExecutor::default()
            };
            let own = nested(&executor_sandbox, container_id);
            create_nested(&own, None, &parent, None).expect("created");
            let through =
                executor_sandbox.join("tasks").join(task_id).canonicalize().expect("a link");
            assert_eq!(through, own.canonicalize().expect("a sandbox"));
            assert!(through.join("stdout").exists() && executor_sandbox.join("stderr").exists());
        }
        assert!(runs(work.path(), "a", &executor).join(LATEST).join("containers/1").exists());
    }

    #[test]
    fn ancestors_of_a_sandbox_are_not_in_a_sandbox() {
        let (work, key) =
            (Path::new("/w"), ExecutorKey { framework_id: "f".into(), executor_id: "e".into() });
        for sandbox in [path(work, "a", &key, "c"), standalone(work, "c")] {
            assert!(is_in_one(work, &sandbox) && is_in_one(work, &sandbox.join("x")));
            assert!(!sandbox.ancestors().skip(1).any(|parent| is_in_one(work, parent)));
        }
    }

    #[test]
    fn ids_that_escape_their_directory_are_invalid() {
        for id in ["", ".", "..", "a/b", "../a", "a\\b", "a\0b", "a\nb"] {
            assert!(!is_name(id), "{id:?}");
        }
        assert!(!is_name(&"a".repeat(256)));
        for id in ["a", "...", "a.b", "t-1", "ü", &"a".repeat(255)] {
            assert!(is_name(id), "{id:?}");
        }
    }
}
