//! Remembers the latest recovery of the masters that this agent has seen, so that it never returns to the quorum that
//! the recovery superseded.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use durable_file::Writer;
use protocol::recovery_term::RecoveryTerm;
use tonic::metadata::MetadataMap;

/// The file in the work directory.
const FILE: &str = "meta/master-recovery";

#[derive(Debug)]
pub(crate) struct RecoveryFence {
    path: PathBuf,
    latest: Mutex<Option<RecoveryTerm>>,
}

impl RecoveryFence {
    pub(crate) fn load(work_dir: &Path) -> Self {
        let path = work_dir.join(FILE);
        let latest = fs::read_to_string(&path).ok().and_then(|text| RecoveryTerm::parse(&text));
        Self { path, latest: Mutex::new(latest) }
    }

    /// Adds the latest recovery to a registration request.
    pub(super) fn announce(&self, request: &mut MetadataMap) {
        if let Some(latest) = &*self.lock() {
            latest.insert_into(request);
        }
    }

    /// Records the recovery that a leader reported, unless a later one of the same cluster is known.
    pub(super) async fn record(&self, recovery: RecoveryTerm) {
        let text = format!("{recovery}\n");
        {
            let mut latest = self.lock();
            if latest.as_ref().is_some_and(|it| {
                *it == recovery || it.supersedes(recovery.cluster_id(), recovery.term())
            }) {
                return;
            }
            *latest = Some(recovery);
        }
        let path = self.path.clone();
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || save(&path, &text)).await {
            tracing::warn!(%error, path = %self.path.display(), "cannot record the masters' recovery");
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<RecoveryTerm>> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn save(path: &Path, text: &str) -> io::Result<()> {
    Writer::durable().replace(path, text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_latest_recovery_survives_a_restart() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        fs::create_dir(dir.path().join("meta")).expect("created");
        for (cluster, term, expected) in
            [("a", 7, "a 7"), ("a", 5, "a 7"), ("a", 9, "a 9"), ("b", 2, "b 2")]
        {
            RecoveryFence::load(dir.path()).record(RecoveryTerm::new(cluster, term)).await;
            let mut request = MetadataMap::new();
            RecoveryFence::load(dir.path()).announce(&mut request);
            assert_eq!(RecoveryTerm::of(&request), RecoveryTerm::parse(expected));
        }
    }
}
