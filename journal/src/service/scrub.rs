//! Periodically verifies segments and snapshots, to repair corruption while peers still have the data.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::raft::run::{JournalContext, RaftInstance};
use crate::runtime;
use crate::storage::history::{self, range_in_name};
use crate::types::error::{OpenError, Report};

/// The pause after each file, as a multiple of the time it took to read.
const PAUSE_FACTOR: u32 = 20;
/// The pause between two rounds.
const ROUND_PAUSE: Duration = Duration::from_hours(24);

/// Verifies all segments and snapshots in rounds, until it is aborted.
pub(crate) async fn scrub(core: &JournalContext, run: &RaftInstance) {
    loop {
        for path in closed(run).unwrap_or_default() {
            let began = runtime::now();
            repair_all(run, [path]).await;
            runtime::sleep(PAUSE_FACTOR * runtime::elapsed(began)).await;
        }
        let snapshots = core.snapshots.clone();
        let checked = runtime::spawn_blocking(move || snapshots.quarantine_corrupt()).await;
        if let Err(error) = checked.map_err(io::Error::other).flatten() {
            tracing::warn!(%error, "cannot verify snapshots");
        }
        runtime::sleep(ROUND_PAUSE).await;
    }
}

/// Lists the segments of the history, including missing files and redundant copies.
pub(crate) fn closed(run: &RaftInstance) -> Result<BTreeSet<PathBuf>, OpenError> {
    let segments = run.replica.store.history().segments();
    let Some(first) = segments.first().map(|segment| segment.first) else {
        return Ok(BTreeSet::new());
    };
    let mut paths = history::paths(run.replica.store.dir())?;
    paths.retain(|path| range_in_name(path).is_some_and(|(_, last)| last >= first));
    Ok(segments.iter().map(|segment| segment.path.clone()).chain(paths).collect())
}

/// Repairs as many of these segments as possible.
pub(crate) async fn repair_all(run: &RaftInstance, paths: impl IntoIterator<Item = PathBuf>) {
    for path in paths {
        if let Err(error) = repair_file(run, &path).await {
            tracing::error!(error = %Report(&error), "cannot repair a corrupt segment");
        }
    }
}

/// Verifies a segment, and rebuilds it from a peer if it is missing or corrupt. Returns whether it was rebuilt.
pub(crate) async fn repair_file(run: &RaftInstance, path: &Path) -> Result<bool, OpenError> {
    // Retention may prune it meanwhile.
    run.replica.store.repair_file(path, || Ok(closed(run)?.contains(path))).await
}
