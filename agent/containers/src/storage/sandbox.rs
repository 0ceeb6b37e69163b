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
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat, openat2};
use nix::sys::stat::{Mode, fstat};
use nix::unistd::geteuid;

/// The sandboxes of guests with a place of their own whose host, or what that lives in, has this one: beside it, with
/// more to their names.
pub(crate) fn beside(sandbox: &Path) -> Vec<PathBuf> {
    let name = sandbox.file_name().unwrap_or_default().to_string_lossy();
    let is_guests = |entry: &fs::DirEntry| {
        let other = entry.file_name();
        let rest = other.to_str().and_then(|other| other.strip_prefix(&*name));
        rest.is_some_and(|rest| rest.starts_with(container_id::SEPARATOR))
    };
    let entries = sandbox.parent().map(fs::read_dir).into_iter().flatten().flatten().flatten();
    entries.filter(is_guests).map(|entry| entry.path()).collect()
}

/// Makes the sandbox with its `stdout` and `stderr`, all owned by `owner`, and points `latest` at
/// it.
pub(crate) fn make(sandbox: &Path, owner: Option<&Credentials>) -> io::Result<()> {
    let parent = sandbox.parent().unwrap_or(sandbox);
    make_files(sandbox, owner, owner)?;
    let Some(name) = sandbox.file_name() else { return Ok(()) };
    point(&parent.join(LATEST), Path::new(name), name)
}

/// Makes the sandbox of a task's container, owned by `owner`, in that of its executor, whose output
/// belongs to `parent_owner`, and points `tasks/<task>` there at it.
///
/// The executor's own directory stays the agent's: tasks that may write to it could have the agent
/// follow links of theirs.
pub(crate) fn make_nested(
    sandbox: &Path,
    owner: Option<&Credentials>,
    parent: &ParentExecutor,
    parent_owner: Option<&Credentials>,
) -> io::Result<()> {
    let runs = parent.sandbox.parent().unwrap_or(&parent.sandbox);
    let (Some(name), Some(own)) = (parent.sandbox.file_name(), sandbox.file_name()) else {
        return Ok(());
    };
    make_files(&parent.sandbox, None, parent_owner)?;
    point(&runs.join(LATEST), Path::new(name), own)?;
    make_files(sandbox, owner, owner)?;
    let Some(task_id) = &parent.task_id else { return Ok(()) };
    let tasks = parent.sandbox.join("tasks");
    fs::create_dir_all(&tasks)?;
    point(&tasks.join(task_id), &Path::new("../containers").join(own), own)
}

/// Makes the sandbox with its `stdout` and `stderr`.
pub(crate) fn make_files(
    sandbox: &Path,
    owner: Option<&Credentials>,
    owner_of_files: Option<&Credentials>,
) -> io::Result<()> {
    fs::create_dir_all(sandbox.parent().unwrap_or(sandbox))?;
    match DirBuilder::new().mode(0o755).create(sandbox) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    let flags = OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
    let how = OpenHow::new().flags(flags).resolve(ResolveFlag::RESOLVE_NO_SYMLINKS);
    let directory = openat2(AT_FDCWD, sandbox, how)?;
    let found = fstat(&directory)?.st_uid;
    if found != geteuid().as_raw() && owner.is_none_or(|owner| owner.user != found) {
        return Err(io::Error::other("the directory exists and belongs to another user"));
    }
    for name in ["stdout", "stderr"] {
        make_file(&directory, name, owner_of_files)?;
    }
    give(directory, owner)
}

/// Makes an empty file that belongs to `owner`, unless he has one there.
fn make_file(directory: &OwnedFd, name: &str, owner: Option<&Credentials>) -> io::Result<()> {
    let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
    loop {
        match openat(directory, name, flags, Mode::from_bits_truncate(0o644)) {
            Ok(file) => return give(file, owner),
            Err(Errno::EEXIST) => {}
            Err(error) => return Err(error.into()),
        }
        let path = proc_fd_path(directory).join(name);
        // Somebody's whom others let move it here it stays.
        let is_his = |found: fs::Metadata| owner.is_none_or(|owner| owner.user == found.uid());
        if path.symlink_metadata().is_ok_and(is_his) {
            return Ok(());
        }
        fs::remove_file(path)?;
    }
}

/// Gives a sandbox in which nothing has run yet back as it was made.
pub(crate) fn renew(sandbox: &Path, owner: Option<&Credentials>) -> io::Result<()> {
    empty(sandbox)?;
    fs::set_permissions(sandbox, Permissions::from_mode(0o755))?;
    make_files(sandbox, owner, owner)
}

/// Makes `owner` the owner of a file or directory.
pub(crate) fn give(file: impl AsFd, owner: Option<&Credentials>) -> io::Result<()> {
    match owner {
        Some(owner) => fchown(file, Some(owner.user), Some(owner.group)),
        None => Ok(()),
    }
}

/// Makes a link, or changes where it points, at once. `name` is that of whom this is done for: others
/// may do the same meanwhile.
fn point(link: &Path, target: &Path, name: &OsStr) -> io::Result<()> {
    match symlink(target, link) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        made => return made,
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
    fn a_sandbox_can_be_made_twice() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let executor = ExecutorKey { framework_id: "f".to_owned(), executor_id: "e".to_owned() };
        for container in ["c1", "c2", "c2"] {
            let sandbox = path(work.path(), "a", &executor, container);
            make(&sandbox, None).expect("made");
            fs::write(sandbox.join("stdout"), "output").expect("written");
            let latest = runs(work.path(), "a", &executor).join(LATEST);
            assert_eq!(fs::read_link(latest).expect("a link"), Path::new(container));
        }
        let kept = path(work.path(), "a", &executor, "c2").join("stdout");
        assert_eq!(fs::read_to_string(kept).expect("read"), "output");
    }

    #[test]
    fn tasks_of_a_group_have_sandboxes_in_that_of_their_executor() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let executor = ExecutorKey { framework_id: "f".to_owned(), executor_id: "e".to_owned() };
        let whole = path(work.path(), "a", &executor, "c");
        // the second task has the id of the first, which is over
        for (container_id, task_id) in [("c.1", "t"), ("c.2", "t"), ("c.2", "t"), ("c.3", "u")] {
            let parent = ParentExecutor {
                sandbox: whole.clone(),
                task_id: Some(task_id.to_owned()),
                ..ParentExecutor::default()
            };
            let own = nested(&whole, container_id);
            make_nested(&own, None, &parent, None).expect("made");
            let through = whole.join("tasks").join(task_id).canonicalize().expect("a link");
            assert_eq!(through, own.canonicalize().expect("a sandbox"));
            assert!(through.join("stdout").exists() && whole.join("stderr").exists());
        }
        assert!(runs(work.path(), "a", &executor).join(LATEST).join("containers/1").exists());
    }

    #[test]
    fn what_is_above_a_sandbox_is_in_none() {
        let (work, key) =
            (Path::new("/w"), ExecutorKey { framework_id: "f".into(), executor_id: "e".into() });
        for sandbox in [path(work, "a", &key, "c"), standalone(work, "c")] {
            assert!(is_in_one(work, &sandbox) && is_in_one(work, &sandbox.join("x")));
            assert!(!sandbox.ancestors().skip(1).any(|above| is_in_one(work, above)));
        }
    }

    #[test]
    fn ids_that_would_leave_their_directory_are_no_names() {
        for id in ["", ".", "..", "a/b", "../a", "a\\b", "a\0b", "a\nb"] {
            assert!(!is_name(id), "{id:?}");
        }
        assert!(!is_name(&"a".repeat(256)));
        for id in ["a", "...", "a.b", "t-1", "ü", &"a".repeat(255)] {
            assert!(is_name(id), "{id:?}");
        }
    }
}
