//! Deletes the sandboxes of removed jobs in the background.

use std::fs;
use std::path::Path;
use std::time::SystemTime;

use agent_model::sandbox_layout;
use task_slots::Removal;
use tokio::sync::Semaphore;

/// Each removal lists all executors of its framework, so they run one at a time.
static REMOVALS: Semaphore = Semaphore::const_new(1);

/// Starts to delete the job's sandboxes that exist now. The garbage collector deletes any that remain.
pub(super) fn remove(work_dir: &Path, (agent_id, framework_id): (&str, &str), removal: Removal) {
    let executors = sandbox_layout::executors(work_dir, agent_id, framework_id);
    let requested_at = SystemTime::now();
    let work = move || {
        for entry in fs::read_dir(executors).into_iter().flatten().flatten() {
            // A new job of this name can have a run that was due before the removal.
            if entry.file_name().to_str().is_some_and(|task| removal.covers(task))
                && entry
                    .metadata()
                    .and_then(|found| found.modified())
                    .is_ok_and(|at| at < requested_at)
                && let Err(error) = agent_sys::remove::remove(&entry.path())
            {
                tracing::warn!(sandbox = %entry.path().display(), %error, "cannot remove sandbox");
            }
        }
    };
    tokio::spawn(async move {
        let _permit = REMOVALS.acquire().await;
        let _ = tokio::task::spawn_blocking(work).await;
    });
}
