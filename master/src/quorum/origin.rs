//! Recognizes a journal's directory as a copy, by a file that holds its own time of creation.
//!
//! A copy that follows a leader has caught up with the quorum. One that is elected first may lack acknowledged writes, so it
//! counts as a restore. A snapshot of the whole disk keeps the time, and only an agent with newer state reveals it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use tokio_util::task::AbortOnDropHandle;

use super::leadership::{LeaderStatus, LeadershipWatch};

const FILE: &str = "origin";
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns when a file was created, if its filesystem records that.
fn created(path: &Path) -> Option<String> {
    Some(
        fs::metadata(path)
            .ok()?
            .created()
            .ok()?
            .duration_since(UNIX_EPOCH)
            .ok()?
            .as_nanos()
            .to_string(),
    )
}

/// Returns whether the directory was copied since it was marked.
pub(crate) fn is_copy(directory: &Path) -> bool {
    let path = directory.join(FILE);
    let recorded = fs::read_to_string(&path).ok().filter(|text| !text.is_empty());
    recorded.zip(created(&path)).is_some_and(|(recorded, actual)| recorded != actual)
}

/// Marks the directory as an original. An interrupted call leaves an empty file, which counts as one too.
fn mark(directory: &Path) -> io::Result<()> {
    let path = directory.join(FILE);
    let mut file =
        File::options().write(true).create(true).truncate(true).mode(0o600).open(&path)?;
    file.write_all(created(&path).unwrap_or_default().as_bytes())?;
    file.sync_all()
}

/// Marks the directory once its master follows a leader, or has committed its first decision as one.
pub(crate) fn spawn_marking(
    directory: PathBuf,
    leadership: LeadershipWatch,
) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        while !matches!(leadership.now(), LeaderStatus::Leading(_) | LeaderStatus::Following(_)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || mark(&directory)).await {
            tracing::warn!(%error, "cannot mark the work directory as an original");
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_recognized_until_it_is_marked() {
        let [original, copy] =
            [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
        let (original, copy) = (original.path(), copy.path());
        assert!(!is_copy(original));
        mark(original).expect("marked");
        // The kernel's clock for files advances only every few milliseconds.
        std::thread::sleep(Duration::from_millis(20));
        fs::copy(original.join(FILE), copy.join(FILE)).expect("copied");
        assert!(!is_copy(original));
        assert_eq!(is_copy(copy), created(&copy.join(FILE)).is_some());
        mark(copy).expect("marked");
        assert!(!is_copy(copy));
    }
}
