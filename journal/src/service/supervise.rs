//! Monitors the Raft instance and restarts it after a recoverable failure.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use crate::raft::leadership::{self, ExitReason, Leadership, LeadershipPublisher};
use crate::raft::membership;
use crate::raft::role::MemberRole;
use crate::raft::run::{JournalContext, RaftInstance};
use crate::runtime;
use crate::service::maintenance;
use crate::service::retention;
use crate::storage::store::{LogStore, TAIL};
use crate::types::error::{OpenError, Report};
use crate::types::fault::Reason;

/// The delay between attempts to restart after a write error.
const RETRY: Duration = Duration::from_secs(1);

/// Supervises Raft instances until `closing` becomes true.
pub(crate) async fn supervise(
    core: Arc<JournalContext>,
    current: watch::Sender<Option<RaftInstance>>,
    publisher: LeadershipPublisher,
    closing: watch::Receiver<bool>,
) {
    let alive = Arc::new(());
    let file_operations = Arc::downgrade(&alive);
    run_instances(core, current, publisher, closing, alive).await;
    // Aborting a task does not stop its blocking calls, which must not change files once the directory is unlocked.
    LogStore::wait_closed(file_operations).await;
}

async fn run_instances(
    core: Arc<JournalContext>,
    current: watch::Sender<Option<RaftInstance>>,
    publisher: LeadershipPublisher,
    mut closing: watch::Receiver<bool>,
    alive: Arc<()>,
) {
    let mut role = MemberRole::Unknown;
    loop {
        let Some(run) = current.borrow().clone() else {
            return;
        };
        let maintenance =
            runtime::spawn(maintenance::run_tasks(core.clone(), run.clone(), alive.clone()));
        let watch = leadership::watch(&core, &run, &publisher, &mut role);
        let ended = tokio::select! {
            biased;
            ended = watch => Some(ended),
            _ = closing.wait_for(|closing| *closing) => None,
        };
        maintenance.abort();
        // The only error is the cancellation itself.
        let _ = maintenance.await;
        let is_term_over =
            matches!(ended, Some(ExitReason::TermOver)) && core.fault.get().is_none();
        if let Some(ExitReason::Failed(reason)) = ended {
            // A more specific reason, if already reported, takes precedence.
            core.fault.report_raft(&reason);
        }
        let reason = core.fault.get();
        core.leader_contact
            .remember(membership::list(&run.raft.metrics().borrow_watched().membership_config));
        let text = reason.as_ref().map_or_else(|| "shut down".into(), ToString::to_string);
        if is_term_over {
            publisher.publish(Leadership::Electing, "a proposal or leadership transfer failed");
        } else {
            publisher.publish(Leadership::Stopped(text.clone()), &text);
        }
        current.send_replace(None);
        let unwritten = stop(run).await;
        let (intact, wait) = match reason {
            None if is_term_over => (true, Duration::ZERO),
            Some(Reason::Tail { intact, .. }) if !*closing.borrow() => (intact, RETRY),
            _ => return,
        };
        let retry = Retry { unwritten, intact, wait };
        let Some(run) = recover(&core, &retry, &mut closing).await else { return };
        tracing::info!("the journal restarted");
        current.send_replace(Some(run));
    }
}

/// The input for restarting the Raft instance.
struct Retry {
    unwritten: Vec<(u64, Vec<u8>)>,
    /// Whether the tail file is intact; see [`Reason::Tail`].
    intact: bool,
    /// The delay before the first attempt.
    wait: Duration,
}

/// Stops a Raft instance and closes its files. Returns the entries that are not on disk.
async fn stop(run: RaftInstance) -> Vec<(u64, Vec<u8>)> {
    if let Err(error) = run.raft.shutdown().await {
        tracing::warn!(%error, "openraft did not shut down cleanly");
    }
    let unwritten = run.replica.store.unwritten();
    let open = run.replica.store.when_closed();
    drop(run);
    LogStore::wait_closed(open).await;
    unwritten
}

/// Retries the restart until it succeeds. Applied entries are committed and must be written to the log first, which
/// both probes the disk and repairs the log.
async fn recover(
    core: &JournalContext,
    retry: &Retry,
    closing: &mut watch::Receiver<bool>,
) -> Option<RaftInstance> {
    let mut wait = retry.wait;
    loop {
        tokio::select! {
            biased;
            () = runtime::sleep(wait) => {}
            _ = closing.wait_for(|closing| *closing) => return None,
        }
        match try_recover(core, &retry.unwritten, retry.intact).await {
            Ok(run) => return Some(run),
            Err(error) => {
                tracing::warn!(error = %Report(&error), "cannot restart the journal; retrying");
            }
        }
        wait = RETRY;
    }
}

async fn try_recover(
    core: &JournalContext,
    unwritten: &[(u64, Vec<u8>)],
    intact: bool,
) -> Result<RaftInstance, OpenError> {
    if !intact {
        rewrite(&core.dir().join(TAIL)).map_err(OpenError::io(core.dir()))?;
    }
    core.fault.clear();
    let store = retention::open_store(core).await?;
    let applied = core.applier.run(|applier| applier.applied).await;
    let applied = applied.map_err(OpenError::io(core.dir()))?.map_or(0, |applied| applied.index);
    let lost = unwritten.iter().filter(|(index, _)| *index <= applied);
    store.restore(lost.cloned().collect()).await.map_err(OpenError::io(core.dir()))?;
    core.start(store).await
}

/// Replaces the file with a synced copy. After a failed sync the kernel may treat pages as clean that are not on disk.
fn rewrite(path: &Path) -> io::Result<()> {
    durable_file::copy(path, path)
}
