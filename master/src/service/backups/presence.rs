//! Checks a list of backups against the repository when a client asks. The catalog learns of a deletion only later.

use std::time::Duration;

use backup::api::Overview;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::{settings, worker};
use crate::service::master::Master;

/// How long a client waits for its turn and for the storage.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Any member can ask, and each run of restic derives a key.
static RUNS: Semaphore = Semaphore::const_new(1);

/// Removes the backups whose snapshots the repository lacks, or notes that it cannot be read.
pub(crate) async fn retain_stored(master: &Master, overview: &mut Overview) {
    let policy = master.committed.machines().scheduler.platform.backups.policy.clone();
    let Some(policy) = policy.filter(|_| !overview.backups.is_empty()) else { return };
    let listing = async {
        let repository = settings::repositories(master, &policy).ok()?.volumes;
        let _turn = RUNS.acquire().await.ok()?;
        worker::run(move |watch| repository.snapshot_ids(watch)).await.ok()
    };
    match timeout(TIMEOUT, listing).await.ok().flatten() {
        Some(ids) => overview.backups.retain(|backup| {
            ids.range(backup.snapshot.clone()..)
                .next()
                .is_some_and(|id| id.starts_with(&backup.snapshot))
        }),
        None => overview.is_storage_unreadable = true,
    }
}
