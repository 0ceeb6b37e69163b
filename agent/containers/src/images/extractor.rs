//! Extracts the layers of one pull while it downloads the others.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use images::archive::Blob;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::store::Digest;
use super::{CONCURRENT_EXTRACTIONS, ImageError, Images, StagingDirectory, layer};

/// One pull leaves a thread to the others.
const PARALLEL_LAYERS: usize = CONCURRENT_EXTRACTIONS as usize - 1;

/// The staging directory of a pull, with its threads. The directory is removed when the last of them has finished.
pub(super) struct Extractor {
    directory: PathBuf,
    /// Each thread has a clone.
    usage: Arc<oneshot::Sender<()>>,
    removal: JoinHandle<()>,
    own_slots: Semaphore,
    shared_slots: Arc<Semaphore>,
    is_stacked: bool,
}

impl Extractor {
    pub(super) fn new(images: &Images) -> Self {
        let (staging, (usage, unused)) = (images.partial(), oneshot::channel());
        Self {
            directory: staging.directory.clone(),
            usage: Arc::new(usage),
            removal: tokio::spawn(async move {
                let _ = unused.await;
                let _ = spawn_blocking(move || drop(staging)).await;
            }),
            own_slots: Semaphore::new(PARALLEL_LAYERS),
            shared_slots: Arc::clone(&images.unpacking),
            is_stacked: !images.is_flat(),
        }
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Runs blocking work on the directory. Dropping the future cancels the token.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path, &CancellationToken) -> Result<T, ImageError> + Send + 'static,
    ) -> Result<T, ImageError> {
        let _own = self.own_slots.acquire().await;
        let shared = Arc::clone(&self.shared_slots).acquire_owned().await;
        let (directory, cancelled) = (self.directory.clone(), CancellationToken::new());
        let held = (shared, Arc::clone(&self.usage));
        let _cancel_on_drop = cancelled.clone().drop_guard();
        let thread = spawn_blocking(move || {
            let _held = held;
            work(&directory, &cancelled)
        });
        thread.await.map_err(|error| ImageError::Fetch(error.to_string()))?
    }

    /// Extracts a layer to where [`Images::keep`] finds it. The layer gets that name only after its digest is verified.
    pub(super) async fn extract(&self, expected: &Digest, blob: &Blob) -> Result<(), ImageError> {
        let Some((name, digest)) = expected.content()? else { return Ok(()) };
        let (blob, is_stacked) = (blob.clone(), self.is_stacked);
        self.run(move |directory, cancelled| {
            let draft = StagingDirectory { directory: directory.join(Uuid::new_v4().to_string()) };
            let destination = directory.join(name);
            let extract = || -> io::Result<()> {
                layer::unpack(blob.open()?, &digest, &draft.directory, is_stacked, cancelled)?;
                // Two blobs can have the same content.
                fs::rename(&draft.directory, &destination)
                    .or_else(|error| if destination.exists() { Ok(()) } else { Err(error) })
            };
            extract().map_err(|source| ImageError::Layer { digest, source })
        })
        .await
    }

    /// Waits until the directory is removed, so that the space of a failed pull is free.
    pub(super) async fn close(self) {
        drop(self.usage);
        let _ = self.removal.await;
    }
}
