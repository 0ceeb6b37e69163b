//! Checks a list of backups against the repository when a client asks. The catalog learns of a deletion only later.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use backup::api::Overview;
use backup::program::Watch;
use backup::restic::Repository;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::agents::original_id;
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
    let wanted =
        overview.backups.iter().map(|it| (it.snapshot.clone(), original_id(master, &it.snapshot)));
    let wanted: Vec<_> = wanted.collect();
    let listing = async {
        let repository = settings::repositories(master, &policy).ok()?.volumes;
        let _turn = RUNS.acquire().await.ok()?;
        worker::run(move |watch| absent(&repository, wanted, watch)).await.ok()
    };
    match timeout(TIMEOUT, listing).await.ok().flatten() {
        Some(absent) => overview.backups.retain(|backup| !absent.contains(&backup.snapshot)),
        None => overview.is_storage_unreadable = true,
    }
}

/// Returns those of some snapshots, each with its first id, that the repository has under no id. Blocks.
fn absent(
    repository: &Repository,
    mut wanted: Vec<(String, Option<String>)>,
    watch: Watch<'_>,
) -> io::Result<BTreeSet<String>> {
    let ids = repository.snapshot_ids(&mut *watch)?;
    wanted.retain(|(id, _)| !ids.range(id.clone()..).next().is_some_and(|it| it.starts_with(id)));
    if !wanted.is_empty() {
        let listed = repository.snapshots(watch)?;
        wanted.retain(|(id, first)| !listed.iter().any(|it| it.is(first.as_ref().unwrap_or(id))));
    }
    Ok(wanted.into_iter().map(|(id, _)| id).collect())
}
