//! Verifies that the work directory is empty or belongs to an agent. Unrelated files in it could be exposed or deleted.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use agent_config::Config;
use agent_model::layout::{CHECKPOINT, TOP_LEVEL_ENTRIES};
use agent_model::sandbox_layout::STANDALONE;

use super::RunError;

/// Entries of the filesystem, and of a master that shares the directory.
const IGNORED: [&str; 3] = ["lost+found", "journal", "replicated_log"];

/// Returns the existing paths that flags name, which may be inside the work directory.
pub(crate) fn configured_paths(config: &Config) -> Vec<PathBuf> {
    let values = config.flags().into_iter().map(|(_, value)| PathBuf::from(value));
    let paths = values.filter(|path| path.is_absolute()).chain(config.logs.own_log());
    paths.filter_map(|path| path.canonicalize().ok()).collect()
}

/// Rejects a directory that has no checkpoint but contains entries that an agent does not create.
pub(crate) fn check_own(dir: &Path, configured: &[PathBuf]) -> Result<(), RunError> {
    let failed = |source| RunError::Directory { path: dir.to_owned(), source };
    // No container could start, because a sandbox path must not contain symlinks.
    if let Some(path) =
        ["slaves", STANDALONE].map(|it| dir.join(it)).into_iter().find(|it| it.is_symlink())
    {
        let source = io::Error::other("expected a directory or a mount point, found a symlink");
        return Err(RunError::Directory { path, source });
    }
    if dir.join(CHECKPOINT).exists() || super::mesos::is_work_dir(dir) {
        return Ok(());
    }
    if dir.join("identity").is_file() {
        let reason = "it holds a master's journal; give the agent its own --work-dir";
        return Err(failed(io::Error::other(reason)));
    }
    for entry in fs::read_dir(dir).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name().to_string_lossy().into_owned();
        let is_configured = configured.iter().any(|path| path.starts_with(dir.join(&name)));
        if !is_configured
            && !IGNORED.contains(&name.as_str())
            && !TOP_LEVEL_ENTRIES.contains(&name.as_str())
        {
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
            fs::create_dir(dir.path().join(name)).expect("created");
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
    fn foreign_entries_in_the_work_directory_are_rejected() {
        check(&[], None);
        check(&["lost+found", "journal", "log"], None);
        check(&["meta", "run", "slaves", "volumes"], None);
        check(&["identity"], Some("identity"));
        check(&["meta", "diary"], Some("diary"));
        check(&["meta", CHECKPOINT, "diary"], None);
    }
}
