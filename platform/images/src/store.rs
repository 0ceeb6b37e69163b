//! An agent's blobs on disk, as `NAMESPACE/DIGEST`. A file there is complete, and was verified.

use std::fs::{self, File};
use std::io::{self, Seek};
use std::path::{Path, PathBuf};
use std::time::Duration;

use http_body_util::BodyExt;
use tempfile::NamedTempFile;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use crate::api::Inventory;
use crate::blob::{BLOB_BYTES_MAX, Error, Key};

/// The longest time that a sender may send nothing.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The disk space that is left for other uses, and at most a twentieth of a small disk.
const RESERVE_BYTES: u64 = 1 << 30;
const RESERVE_DIVISOR: u64 = 20;
const BUFFER_BYTES: usize = 1 << 20;

#[derive(Clone, Debug)]
pub(crate) struct Store {
    pub(crate) directory: PathBuf,
    /// Holds incomplete files, on the same filesystem.
    pub(crate) staging: PathBuf,
    /// Disk space that is left in addition to [`RESERVE_BYTES`].
    pub(crate) reserved_bytes: u64,
}

/// Runs file operations outside the runtime's threads.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| Error::Unavailable(error.to_string()))?
}

impl Store {
    pub(crate) fn path(&self, key: &Key) -> PathBuf {
        self.directory.join(key.to_string())
    }

    pub(crate) fn inventory(&self) -> Result<Inventory, Error> {
        let mut inventory = Inventory { free_bytes: self.free_bytes()?, ..Inventory::default() };
        let namespaces = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(inventory),
            found => found?,
        };
        for namespace in namespaces.flatten() {
            for blob in fs::read_dir(namespace.path()).into_iter().flatten().flatten() {
                let key = Key::new(
                    &namespace.file_name().to_string_lossy(),
                    &blob.file_name().to_string_lossy(),
                );
                inventory.blobs.extend(key.ok().zip(blob.metadata().ok().map(|it| it.len())));
            }
        }
        Ok(inventory)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        fs::create_dir_all(&self.staging)?;
        let disk = rustix::fs::statvfs(&self.staging)?;
        let reserve = RESERVE_BYTES.min(disk.f_blocks * disk.f_frsize / RESERVE_DIVISOR);
        Ok((disk.f_bavail * disk.f_frsize)
            .saturating_sub(reserve)
            .saturating_sub(self.reserved_bytes))
    }

    /// Writes a body of a declared size to a temporary file, and verifies it.
    pub(crate) async fn receive<B>(&self, key: &Key, mut body: B) -> Result<NamedTempFile, Error>
    where
        B: hyper::body::Body<Data = bytes::Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        let bytes = body.size_hint().exact().filter(|it| *it <= BLOB_BYTES_MAX);
        let limit = || {
            Error::Limit(format!("a blob needs a length of at most {} GiB", BLOB_BYTES_MAX >> 30))
        };
        let (bytes, this) = (bytes.ok_or_else(limit)?, self.clone());
        let draft = blocking(move || {
            if this.free_bytes()? < bytes {
                return Err(Error::Full("not enough free disk space".into()));
            }
            Ok(NamedTempFile::new_in(&this.staging)?)
        });
        let draft = draft.await?;
        let file = tokio::fs::File::from_std(draft.as_file().try_clone()?);
        let mut file = tokio::io::BufWriter::with_capacity(BUFFER_BYTES, file);
        loop {
            let frame = timeout(STALL_TIMEOUT, body.frame()).await;
            let data =
                match frame.map_err(|_| Error::Unavailable("the transfer has stalled".into()))? {
                    Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
                    Some(Err(error)) => {
                        return Err(Error::Unavailable(format!(
                            "the transfer was interrupted: {error}"
                        )));
                    }
                    None => break,
                };
            file.write_all(&data).await?;
        }
        file.flush().await?;
        let key = key.clone();
        blocking(move || {
            draft.as_file().rewind()?;
            key.verify(draft.as_file(), bytes).map(|()| draft)
        })
        .await
    }

    /// Stores a received file, so that it survives a power loss.
    pub(crate) async fn keep(&self, key: &Key, mut draft: NamedTempFile) -> Result<(), Error> {
        let path = self.path(key);
        blocking(move || {
            draft.as_file().sync_all()?;
            fs::create_dir_all(path.parent().unwrap_or(Path::new("")))?;
            durable_file::rename(draft.path(), &path)?;
            draft.disable_cleanup(true);
            path.ancestors().skip(2).take(2).try_for_each(durable_file::sync_directory)?;
            Ok(())
        })
        .await
    }

    /// Verifies a stored blob, and deletes it if it is corrupt, so that the leader replaces it.
    pub(crate) async fn check(&self, key: &Key) -> Result<(), Error> {
        let (path, key) = (self.path(key), key.clone());
        blocking(move || {
            let file = File::open(&path)?;
            let checked = key.verify(&file, file.metadata()?.len());
            if let Err(error @ Error::Invalid(_)) = &checked {
                tracing::warn!(%error, namespace = key.namespace(), "deleting a corrupt part of a pushed image");
                fs::remove_file(&path)?;
            }
            checked
        })
        .await
    }

    pub(crate) async fn remove(&self, key: &Key) -> Result<(), Error> {
        match tokio::fs::remove_file(self.path(key)).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }
}
