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

/// Refuses a directory without a checkpoint that holds anything else than what an agent keeps in it.
pub(crate) fn check_own(dir: &Path, configured: &[PathBuf]) -> Result<(), RunError> {
    let failed = |source| RunError::Directory { path: dir.to_owned(), source };
    // No container could start: the way to its sandbox must have no link in it.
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
            fs::create_dir(dir.path().join(name)).expect("made");
        }
        let refused = check_own(dir.path(), &[dir.path().join("log/agent.log")])
            .err()
            .map(|error| error.to_string());
        let expected = expected.map(|name| {
            let dir = dir.path().display();
            format!("{dir} is neither empty nor an agent work directory: it contains {name}")
        });
        assert_eq!(refused, expected, "{names:?}");
    }

    #[test]
    fn sandboxes_are_behind_no_link() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        std::os::unix::fs::symlink("/tmp", dir.path().join("slaves")).expect("a link");
        assert!(check_own(dir.path(), &[]).expect_err("refused").to_string().ends_with("/slaves"));
    }

    #[test]
    fn only_an_agent_is_found_in_its_directory() {
        check(&[], None);
        check(&["lost+found", "journal", "log"], None);
        check(&["meta", "run", "slaves", "volumes"], None);
        check(&["identity"], Some("identity"));
        check(&["meta", "diary"], Some("diary"));
        check(&["meta", CHECKPOINT, "diary"], None);
    }
}
