//! The agent's background work on the [logs of workloads](task_logs): retention, and shipping.

mod formats;
mod positions;
mod shipping;
mod transport;

use std::time::{Duration, SystemTime};

use agent_channel::Feed;
use agent_config::Flags;
use agent_containers::isolators::LogStore;
use task_logs::layout::Log;
use task_logs::retention;
use tokio_util::task::AbortOnDropHandle;

const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

/// Starts the work, which continues until the result is dropped.
pub(crate) fn start(config: &Flags, hostname: &str, feed: Feed) -> [AbortOnDropHandle<()>; 2] {
    let store = LogStore::new(config);
    let shipping = tokio::spawn(shipping::run(store.root.clone(), hostname.to_owned(), feed));
    let sweeping = tokio::spawn(async move {
        loop {
            let store = store.clone();
            // Joining fails only at shutdown.
            let _ = tokio::task::spawn_blocking(move || sweep(&store)).await;
            tokio::time::sleep(SWEEP_INTERVAL).await;
        }
    });
    [shipping, sweeping].map(AbortOnDropHandle::new)
}

fn sweep(store: &LogStore) {
    let logs = Log::all(&store.root).unwrap_or_default();
    for log in &logs {
        if let Err(error) = retention::expire(log, SystemTime::now() - retention::AGE_MAX) {
            tracing::debug!(log = log.name, %error, "cannot delete old lines");
        }
    }
    let excess =
        logs.iter().map(retention::size).sum::<u64>().saturating_sub(store.total_bytes_max);
    shrink(&logs, (excess, 0), "all logs exceed their part of the disk");
}

/// Frees `bytes` from the largest logs, except their `kept` newest segments, and names them. Returns what it has freed.
pub(super) fn shrink(logs: &[Log], (bytes, kept): (u64, usize), cause: &str) -> u64 {
    if bytes == 0 {
        return 0;
    }
    let (freed, workloads) = retention::shrink(logs, bytes, kept);
    if freed > 0 {
        tracing::warn!(?workloads, freed, "deleted the oldest lines of the largest logs: {cause}");
    }
    freed
}
