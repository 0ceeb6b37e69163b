//! Background maintenance: closes segments, takes snapshots, applies retention and monitors disk space.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::raft::election;
use crate::raft::run::{JournalContext, RaftInstance};
use crate::runtime;
use crate::service::peer_check::check_peers;
use crate::service::retention::{Pruner, prunes_on_low_space, shortfall};
use crate::service::scrub::scrub;
use crate::storage::lineage;
use crate::storage::space::{DiskSpace, allocate_reserve, mark_auto_prune};
use crate::types::error::Report;

const INTERVAL: Duration = Duration::from_millis(200);
/// After this many rounds without a new entry, a round waits for one, for at most the interval.
const IDLE_ROUNDS: u32 = 10;
const IDLE_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const WARNING_INTERVAL: Duration = Duration::from_secs(300);
/// The entries between two snapshots are at least this many times the size of a snapshot.
const SNAPSHOT_RATIO: u64 = 4;

/// Runs the background tasks of one Raft instance until it is aborted. `alive` is held until no file operation runs.
pub(crate) async fn run_tasks(core: Arc<JournalContext>, run: RaftInstance, alive: Arc<()>) {
    let (file_core, file_run) = (core.clone(), run.clone());
    // File operations get a thread of their own, so that they cannot delay a heartbeat or a commit.
    let files = runtime::on_own_thread(
        "journal-files",
        alive,
        Box::pin(async move {
            tokio::join!(maintain(&file_core, &file_run), scrub(&file_core, &file_run));
        }),
    );
    tokio::join!(election::drive(&core, &run), check_peers(&core, &run), files);
}

async fn maintain(core: &JournalContext, run: &RaftInstance) {
    let mut snapshot_at = run.replica.store.appended_bytes();
    let mut recovery_term = lineage::recovery_term(core.dir());
    let (mut pruner, mut warned_at) = (Pruner::default(), None);
    let (mut applied, mut idle_rounds) = (core.applied.subscribe(), 0);
    loop {
        // Every step runs even if another fails: pruning frees the space that the others lack.
        let steps = [
            ("check disk space", check_space(core, run, &mut warned_at)),
            ("save the recovery term", save_recovery_term(core, &mut recovery_term)),
            ("close a segment", close_segments(core, run).await),
            ("take a snapshot", snapshot_if_due(core, run, &mut snapshot_at).await),
            ("apply retention", pruner.prune(core, run).await),
        ];
        let mut interval = INTERVAL;
        for (step, result) in steps {
            if let Err(error) = result {
                tracing::warn!(error = %Report(&error), "cannot {step}; retrying");
                interval = RETRY_INTERVAL;
            }
        }
        let index = *applied.borrow_and_update();
        if idle_rounds == IDLE_ROUNDS
            && runtime::timeout(IDLE_INTERVAL, applied.changed()).await.is_err()
        {
            continue;
        }
        runtime::sleep(interval).await;
        idle_rounds = if *applied.borrow() == index { IDLE_ROUNDS.min(idle_rounds + 1) } else { 0 };
    }
}

fn check_space(
    core: &JournalContext,
    run: &RaftInstance,
    warned_at: &mut Option<Instant>,
) -> io::Result<()> {
    let space = DiskSpace::of(core.dir())?;
    let min_free_bytes = space.low_mark(&core.config, core.snapshots.newest_bytes());
    if space.free < space.warning_mark(min_free_bytes)
        && warned_at.is_none_or(|at| runtime::elapsed(at) > WARNING_INTERVAL)
    {
        *warned_at = Some(runtime::now());
        let outlook = if prunes_on_low_space(core) {
            "the oldest history is pruned below min_free_bytes"
        } else {
            "writes stop when it is full; add space or set --journal-prune-on-low-space=true"
        };
        let (dir, free_bytes) = (core.dir().display(), space.free);
        tracing::warn!(%dir, free_bytes, min_free_bytes, "the journal's disk is filling up: {outlook}");
    }
    // The reserve is useful only while there are segments to prune.
    let reserve = space.reserve_bytes(&core.config);
    if space.free >= 2 * reserve && run.replica.store.history().last().is_some() {
        allocate_reserve(core.dir(), reserve)?;
    }
    if core.network.auto_prune.load(Ordering::Relaxed) {
        mark_auto_prune(core.dir())?;
    }
    Ok(())
}

/// Saves the recovery term if a leader has sent a later one than `saved`.
fn save_recovery_term(core: &JournalContext, saved: &mut u64) -> io::Result<()> {
    let term = core.network.recovery_term.load(Ordering::Relaxed);
    if term > *saved {
        lineage::save_recovery_term(core.dir(), term)?;
        *saved = term;
    }
    Ok(())
}

async fn close_segments(core: &JournalContext, run: &RaftInstance) -> io::Result<()> {
    let (store, applied) = (&run.replica.store, *core.applied.borrow());
    let limit = core.config.segment_bytes;
    while store.tail_bytes() >= limit && store.close(applied, limit, limit / 2).await? {}
    Ok(())
}

/// `snapshot_at` is the number of bytes that had been appended at the last snapshot.
async fn snapshot_if_due(
    core: &JournalContext,
    run: &RaftInstance,
    snapshot_at: &mut u64,
) -> io::Result<()> {
    let (store, applied) = (&run.replica.store, *core.applied.borrow());
    let newest = core.snapshots.newest().map_or(0, |newest| newest.header.mark.index);
    let appended = store.appended_bytes();
    let enough = core.config.snapshot_bytes.max(SNAPSHOT_RATIO * core.snapshots.newest_bytes());
    let blocks_pruning =
        store.history().segments().first().is_some_and(|it| it.last.index > newest);
    // The first snapshot is taken early because repair finds the peers' addresses in it.
    let due = newest == 0
        || appended - *snapshot_at >= enough
        || applied.saturating_sub(newest) >= core.config.snapshot_entries
        || (blocks_pruning && shortfall(core)? > 0);
    if due && applied > newest {
        run.replica.take_snapshot().await?;
        *snapshot_at = appended;
        announce(run).await?;
    }
    Ok(())
}

/// Registers the newest snapshot with openraft.
pub(crate) async fn announce(run: &RaftInstance) -> io::Result<()> {
    run.raft.trigger().snapshot().await.map_err(io::Error::other)
}
