//! Stores the blobs of pushed images in the repository, and brings back those that no agent has.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use backup::program::Watch;
use backup::restic::{BLOB, Repository, Snapshot};
use bytes::Bytes;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use images::Key;
use platform_state::backups::{Backup, Content};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::settings;
use crate::service::images::{agents, wanted};
use crate::service::master::Master;

const INTERVAL: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const CHUNK_BYTES: usize = 256 << 10;

/// Returns the backups of blobs, by their keys.
pub(super) fn saved(master: &Master) -> BTreeMap<String, Arc<Backup>> {
    let machines = master.committed.machines();
    let blobs =
        machines.scheduler.platform.backups.catalog.values().filter_map(|it| match &it.content {
            Content::Blob(key) => Some((key.to_string(), it.clone())),
            _ => None,
        });
    blobs.collect()
}

/// Copies a blob from an agent to the repository. Blocks.
pub(super) fn store(
    master: &Master,
    repository: &Repository,
    key: &Key,
    watch: Watch<'_>,
) -> io::Result<Snapshot> {
    let runtime = Handle::current();
    runtime.block_on(master.images.catch_up(agents(master)));
    repository.backup_stream(BLOB, watch, |writer| {
        let mut body = runtime.block_on(master.images.read(key)).map_err(io::Error::other)?;
        while let Some(frame) =
            runtime.block_on(async { timeout(STALL_TIMEOUT, body.frame()).await })?
        {
            writer.write_all(&frame.map_err(io::Error::other)?.into_data().unwrap_or_default())?;
        }
        Ok(())
    })
}

/// Never completes. A blob counts as lost when it is missing twice, because agents return after a change of the leader.
pub(super) async fn restore_lost(master: &Master) {
    let mut suspects = BTreeSet::new();
    loop {
        sleep(INTERVAL).await;
        let saved = saved(master);
        if saved.is_empty() || agents(master).is_empty() {
            continue;
        }
        master.images.catch_up(agents(master)).await;
        let missing: BTreeSet<Key> = wanted(master)
            .into_iter()
            .filter(|it| master.images.status(&[it.clone()].into()).1 == 0)
            .collect();
        for key in missing.intersection(&suspects) {
            let Some(backup) = saved.get(&key.to_string()) else { continue };
            if let Err(error) = restore(master, key, backup.clone()).await {
                tracing::warn!(blob = %key, %error, "cannot restore a part of a pushed image");
                sleep(RETRY_INTERVAL).await;
            }
        }
        suspects = missing;
    }
}

async fn restore(master: &Master, key: &Key, backup: Arc<Backup>) -> io::Result<()> {
    let repositories =
        settings::repositories(master, &master.committed.machines().scheduler.platform.backups);
    let mut repository = repositories.map_err(io::Error::other)?.cluster;
    repository.is_read_only = true;
    let upload = master.images.admit(key.clone(), backup.bytes).await.map_err(io::Error::other)?;
    let (sender, mut chunks) = mpsc::channel(2);
    let reading = spawn_blocking(move || {
        repository.dump(BLOB, Some(&backup.snapshot), |reader| {
            let mut buffer = vec![0; CHUNK_BYTES];
            loop {
                let length = reader.read(&mut buffer)?;
                if length == 0
                    || sender
                        .blocking_send(Ok(Frame::data(Bytes::copy_from_slice(&buffer[..length]))))
                        .is_err()
                {
                    return Ok(());
                }
            }
        })
    });
    // The agent verifies the digest.
    let sent = upload
        .send(
            StreamBody::new(futures::stream::poll_fn(move |it| chunks.poll_recv(it)))
                .boxed_unsync(),
        )
        .await;
    reading.await?.and(sent.map_err(io::Error::other))
}
