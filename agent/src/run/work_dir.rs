//! Checks a work directory before its first use, so that the agent deletes and exposes no unrelated files.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use agent_config::Flags;
use agent_model::layout::{CHECKPOINT, TOP_LEVEL_ENTRIES};
use agent_model::sandbox_layout::STANDALONE;

use super::RunError;

/// Entries of the filesystem, and of a master that shares the directory.
const IGNORED: [&str; 3] = ["lost+found", "journal", "replicated_log"];

/// Returns the existing paths that flags name, which may be inside the work directory.
pub(crate) fn configured_paths(config: &Flags) -> Vec<PathBuf> {
    let values = config.list().into_values().map(PathBuf::from);
    let paths = values.filter(|path| path.is_absolute()).chain(config.logs.own_log());
    paths.filter_map(|path| path.canonicalize().ok()).collect()
}

/// Rejects a directory without a checkpoint in which unrelated files may use the names of the agent's own entries.
/// Otherwise unrelated entries are left alone.
pub(crate) fn check_own(dir: &Path, configured: &[PathBuf]) -> Result<(), RunError> {
    let failed = |source| RunError::Directory { path: dir.to_owned(), source };
    // No container could start, because a sandbox path must not contain symlinks.
    if let Some(path) =
        ["slaves", STANDALONE].map(|it| dir.join(it)).into_iter().find(|it| it.is_symlink())
    {
        let source = io::Error::other("expected a directory or a mount point, found a symlink");
        return Err(RunError::Directory { path, source });
    }
    if dir.join("identity").is_file()
        && dir.metadata().is_ok_and(|it| it.permissions().mode() & 0o001 == 0)
    {
        tracing::warn!(
            "{} is private because it holds a master's journal, so only its owner's tasks can reach their sandboxes; \
             for other users, give the agent its own --work-dir",
            dir.display()
        );
    }
    if dir.join(CHECKPOINT).exists() || super::mesos::is_work_dir(dir) {
        return Ok(());
    }
    // An earlier start that failed leaves only empty directories.
    let is_occupied = |name: &&str| {
        let path = dir.join(name);
        fs::read_dir(&path).map_or_else(|_| path.exists(), |mut entries| entries.next().is_some())
    };
    let Some(occupied) = TOP_LEVEL_ENTRIES.into_iter().find(is_occupied) else { return Ok(()) };
    for entry in fs::read_dir(dir).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name().to_string_lossy().into_owned();
        let is_configured = configured.iter().any(|path| path.starts_with(dir.join(&name)));
        if !is_configured
            && !IGNORED.contains(&name.as_str())
            && !TOP_LEVEL_ENTRIES.contains(&name.as_str())
        {
            let name = format!("{name}, and the agent would take over the existing {occupied}");
            return Err(RunError::Foreign { path: dir.to_owned(), name });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(names: &[&str], expected: Option<&str>) {
        let dir = tempfile::tempdir().expect("a temporary directory");
        for name in names {
            fs::create_dir_all(dir.path().join(name)).expect("created");
        }
        let rejection = check_own(dir.path(), &[dir.path().join("log/agent.log")])
            .err()
            .map(|error| error.to_string());
        let expected = expected.map(|name| {
            let dir = dir.path().display();
            format!("{dir} is neither empty nor an agent work directory: it contains {name}")
        });
        assert_eq!(rejection, expected, "{names:?}");
    }

    #[test]
    fn symlinked_sandbox_root_is_rejected() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        std::os::unix::fs::symlink("/tmp", dir.path().join("slaves")).expect("a link");
        assert!(check_own(dir.path(), &[]).expect_err("rejected").to_string().ends_with("/slaves"));
    }

    #[test]
    fn unrelated_entries_are_rejected_only_if_the_agents_names_are_in_use() {
        check(&[], None);
        check(&["lost+found", "journal", "log", "run/x"], None);
        check(&["meta", "run", "slaves", "volumes/roles"], None);
        check(&["identity", "acls", "meta", "run"], None);
        check(
            &["diary", "images/holiday"],
            Some("diary, and the agent would take over the existing images"),
        );
        check(&[CHECKPOINT, "diary"], None);
    }
}
