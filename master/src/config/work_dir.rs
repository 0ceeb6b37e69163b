//! Chooses where in `--work-dir` the journal is stored.

use std::fs;
use std::path::{Path, PathBuf};

use super::Flags;

/// The journal's directory in a shared work directory.
const SUBDIRECTORY: &str = "journal";
/// Name prefixes of a journal's files.
const JOURNAL_FILES: [&str; 4] = ["identity", "tail.redb", "history-", "snapshot-"];
/// Entries that a Mesos master or any agent creates.
const SHARED_MARKERS: [&str; 3] = ["replicated_log", "meta", "slaves"];

impl Flags {
    /// Returns the directory of the existing journal, or the one to create it in.
    ///
    /// A journal needs a private directory. Mesos configurations, which `--quorum` identifies, often share theirs
    /// with an agent that has not started yet.
    pub(crate) fn journal_dir(&self) -> PathBuf {
        let dir = &self.work_dir;
        let is_shared = self.zookeeper.quorum.is_some()
            || self.log_dir.as_ref().is_some_and(|logs| logs.starts_with(dir))
            || SHARED_MARKERS.iter().any(|name| dir.join(name).is_dir());
        existing_journal(dir)
            .unwrap_or_else(|| if is_shared { dir.join(SUBDIRECTORY) } else { dir.clone() })
    }
}

/// Finds the journal in a work directory, even an incomplete one.
pub fn existing_journal(work_dir: &Path) -> Option<PathBuf> {
    let is_journal_file = |entry: fs::DirEntry| {
        JOURNAL_FILES.iter().any(|prefix| entry.file_name().to_string_lossy().starts_with(prefix))
    };
    [work_dir.to_owned(), work_dir.join(SUBDIRECTORY)]
        .into_iter()
        .find(|dir| fs::read_dir(dir).into_iter().flatten().flatten().any(is_journal_file))
}
