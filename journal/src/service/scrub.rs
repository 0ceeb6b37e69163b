//! Periodically verifies segments and snapshots, to repair corruption while peers still have the data.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::raft::run::{JournalContext, RaftInstance};
use crate::runtime;
use crate::storage::history::{self, range_in_name};
use crate::types::error::{OpenError, Report};

/// So many times as long as a file took to read nothing is read.
const PAUSE_SHARE: u32 = 20;
/// Between the end of one round and the next.
const ROUND_PAUSE: Duration = Duration::from_secs(24 * 60 * 60);

/// Reads all closed files, one after another, until it is aborted.
pub(crate) async fn scrub(core: &JournalContext, run: &RaftInstance) {
    loop {
        for path in closed(run).unwrap_or_default() {
            let began = runtime::now();
            repair_all(run, [path]).await;
            runtime::sleep(PAUSE_SHARE * runtime::elapsed(began)).await;
        }
        let snapshots = core.snapshots.clone();
        let checked = runtime::spawn_blocking(move || snapshots.set_damaged_aside()).await;
        if let Err(error) = checked.map_err(io::Error::other).flatten() {
            tracing::warn!(%error, "cannot verify snapshots");
        }
        runtime::sleep(ROUND_PAUSE).await;
    }
}

/// The files that the history lies in, whether or not they are there, and those beside them whose entries others have, too.
pub(crate) fn closed(run: &RaftInstance) -> Result<BTreeSet<PathBuf>, OpenError> {
    let segments = run.replica.store.history().segments();
    let Some(first) = segments.first().map(|segment| segment.first) else {
        return Ok(BTreeSet::new());
    };
    let mut paths = history::paths(run.replica.store.dir())?;
    paths.retain(|path| range_in_name(path).is_some_and(|(_, last)| last >= first));
    Ok(segments.iter().map(|segment| segment.path.clone()).chain(paths).collect())
}

/// Mends as many of these as can be.
pub(crate) async fn repair_all(run: &RaftInstance, paths: impl IntoIterator<Item = PathBuf>) {
    for path in paths {
        if let Err(error) = mend(run, &path).await {
            tracing::error!(error = %Report(&error), "cannot repair a corrupt segment");
        }
    }
}

/// Reads a closed file whole, and writes it anew with entries of a peer if it is lost or damaged; whether it was.
pub(crate) async fn mend(run: &RaftInstance, path: &Path) -> Result<bool, OpenError> {
    // the retention policy may let it go meanwhile
    run.replica.store.mend(path, || Ok(closed(run)?.contains(path))).await
}
