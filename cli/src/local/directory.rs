//! Checks that a work directory is new, empty, or from an earlier local cluster.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Why a directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DirectoryError {
    /// The directory contains unrelated files.
    #[error("cannot use {dir}: it is not a cluster directory (found {name})")]
    Foreign { dir: PathBuf, name: String },
    #[error("cannot read the directory {0}")]
    Read(PathBuf, #[source] io::Error),
}

/// Filesystems create this in an otherwise empty directory.
const IGNORED: &str = "lost+found";

/// Rejects a directory that contains anything but a local cluster's files.
pub(crate) fn check_own(dir: &Path) -> Result<(), DirectoryError> {
    let failed = |error| DirectoryError::Read(dir.to_owned(), error);
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(failed)?,
    };
    for entry in entries {
        let name = entry.map_err(failed)?.file_name().to_string_lossy().into_owned();
        if !is_cluster_file(&name) {
            return Err(DirectoryError::Foreign { dir: dir.to_owned(), name });
        }
    }
    Ok(())
}

/// Returns whether a name is like `master-1` or `master-1.log`.
fn is_cluster_file(name: &str) -> bool {
    let member = name.strip_suffix(".log").unwrap_or(name);
    let number = member.strip_prefix("master-").or_else(|| member.strip_prefix("agent-"));
    name == IGNORED || number.is_some_and(|number| number.parse::<u16>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(names: &[&str], expected: Result<(), &str>) {
        let dir = tempfile::tempdir().expect("a temporary directory");
        for name in names {
            fs::write(dir.path().join(name), "").expect("written");
        }
        let checked = check_own(dir.path()).map_err(|error| error.to_string());
        match expected {
            Ok(()) => assert_eq!(checked, Ok(()), "{names:?}"),
            Err(expected) => assert!(checked.expect_err("refused").contains(expected)),
        }
    }

    #[test]
    fn directory_with_unrelated_files_is_rejected() {
        check(&[], Ok(()));
        check(&["lost+found"], Ok(()));
        check(&["master-1", "master-1.log", "agent-12", "agent-12.log"], Ok(()));
        check(&["master-1", "diary"], Err("found diary"));
        check(&["master-one"], Err("is not a cluster directory"));
        check(&["agent-1.txt"], Err("is not a cluster directory"));
        check_own(Path::new("/nowhere/to/be/found")).expect("a new directory");
    }
}
