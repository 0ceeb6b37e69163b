//! Stores the blobs of pushed images in the repository, and brings back those that no agent has.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use backup::program::Watch;
use backup::restic::{BLOB, Repository, Snapshot};
use bytes::Bytes;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use images::Key;
use platform_state::backups::{Backup, Policy};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::{settings, worker};
use crate::service::images::agents;
use crate::service::master::Master;

const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const CHUNK_BYTES: usize = 256 << 10;

/// Copies a blob from an agent to the repository. Blocks.
pub(super) fn store(
    master: &Master,
    repository: &Repository,
    blob: &str,
    watch: Watch<'_>,
) -> io::Result<Snapshot> {
    let key = Key::try_from(blob.to_owned()).map_err(io::Error::other)?;
    let runtime = Handle::current();
    runtime.block_on(master.images.catch_up(agents(master)));
    repository.backup_stream(BLOB, watch, |writer| {
        let mut body = runtime.block_on(master.images.read(&key)).map_err(io::Error::other)?;
        while let Some(frame) =
            runtime.block_on(async { timeout(STALL_TIMEOUT, body.frame()).await })?
        {
            writer.write_all(&frame.map_err(io::Error::other)?.into_data().unwrap_or_default())?;
        }
        Ok(())
    })
}

/// Uploads a blob from its backup to the agents.
pub(crate) async fn restore(
    master: &Master,
    key: Key,
    policy: &Policy,
    backup: Arc<Backup>,
) -> io::Result<()> {
    let repositories = settings::repositories(master, policy);
    let mut repository = repositories.map_err(io::Error::other)?.cluster;
    repository.is_read_only = true;
    let upload = master.images.admit(key, backup.bytes).await.map_err(io::Error::other)?;
    let (sender, mut chunks) = mpsc::channel(2);
    let reading = worker::run(move |watch| {
        repository.dump_watched(BLOB, Some(&backup.snapshot), watch, |reader| {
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
    let body = StreamBody::new(futures::stream::poll_fn(move |it| chunks.poll_recv(it)));
    // The agent verifies the digest.
    let (read, sent) = tokio::join!(reading, upload.send(body.boxed_unsync()));
    read.and(sent.map_err(io::Error::other))
}
