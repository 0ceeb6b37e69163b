//! The per-user LRU cache for URIs with `cache` set.
//!
//! Concurrent requests for a URI share one download. A file can be evicted while it is read, because open descriptors
//! stay valid.

use std::collections::HashMap;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_sys::impersonate::Credentials;
use agent_sys::remove::clear;
use futures::FutureExt;
use futures::future::{BoxFuture, WeakShared};

use super::content::Content;
use super::{ContentError, Sources};

/// Maximum number of cached files, which bounds inode usage.
const FILES_MAX: usize = 4_096;

#[derive(Debug)]
pub(super) struct Cache {
    directory: PathBuf,
    limit_bytes: u64,
    files: Mutex<Files>,
}

/// The user id, if any, and the URI.
type Key = (Option<u32>, String);
type DownloadResult = Result<(), Arc<ContentError>>;

#[derive(Debug, Default)]
struct Files {
    cached: HashMap<Key, CachedFile>,
    pending: HashMap<Key, WeakShared<BoxFuture<'static, DownloadResult>>>,
    /// Total size of cached files and downloads in progress.
    used_bytes: u64,
    /// Logical clock, advanced by each lookup and reservation. It orders evictions and names new files.
    clock: u64,
}

#[derive(Debug)]
struct CachedFile {
    reservation: Reservation,
    last_use: u64,
}

/// A file's path and the space reserved for it.
#[derive(Debug)]
struct Reservation {
    path: PathBuf,
    size_bytes: u64,
}

/// A download in progress. Dropping it releases the reservation, unless the file was cached.
struct PendingDownload {
    cache: Arc<Cache>,
    key: Key,
    reservation: Option<Reservation>,
}

impl Cache {
    /// Creates an empty cache: files that a previous agent process cached may be stale.
    pub(super) fn new(directory: &Path, limit_bytes: u64) -> io::Result<Self> {
        // The files may be private. The directory is kept, because a full disk would prevent creating it again.
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        clear(directory)?;
        Ok(Self { directory: directory.to_owned(), limit_bytes, files: Mutex::default() })
    }

    /// Returns the capacity and the used size.
    pub(super) fn bytes(&self) -> (u64, u64) {
        (self.limit_bytes, self.files().used_bytes)
    }

    /// Returns the content of a URI, or `None` if it does not fit or its size is unknown.
    pub(super) async fn get(
        self: &Arc<Self>,
        uri: &str,
        reader: Option<&Credentials>,
        sources: &Sources,
    ) -> Result<Option<File>, Arc<ContentError>> {
        let key = (reader.map(|reader| reader.user), uri.to_owned());
        let pending = {
            let mut files = self.files();
            if let Some(file) = files.open(&key) {
                return Ok(Some(file));
            }
            let existing = files.pending.get(&key).and_then(WeakShared::upgrade);
            existing.unwrap_or_else(|| {
                let download =
                    Arc::clone(self).download(key.clone(), reader.cloned(), sources.clone());
                let pending = download.boxed().shared();
                files.pending.extend(pending.downgrade().map(|pending| (key.clone(), pending)));
                pending
            })
        };
        pending.await?;
        Ok(self.files().open(&key))
    }

    async fn download(
        self: Arc<Self>,
        key: Key,
        reader: Option<Credentials>,
        sources: Sources,
    ) -> DownloadResult {
        let mut pending = PendingDownload { cache: Arc::clone(&self), key, reservation: None };
        let content = Content::open(&pending.key.1, reader.as_ref(), &sources).await?;
        pending.reservation = content.size_bytes().and_then(|size| self.reserve(size));
        let Some(reservation) = &pending.reservation else { return Ok(()) };
        let written = match File::create_new(&reservation.path) {
            Ok(file) => content.write(file).await,
            Err(error) => Err(ContentError::Write(error)),
        };
        match written {
            Ok(()) => self.files().insert(pending.key.clone(), pending.reservation.take()),
            // The sandbox may still have space.
            Err(ContentError::Write(error)) => {
                tracing::warn!(uri = crate::download::redact(&pending.key.1), %error, "cannot write to the fetcher cache");
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    fn reserve(&self, size_bytes: u64) -> Option<Reservation> {
        let mut files = self.files();
        files.reserve_space(size_bytes, self.limit_bytes)?;
        files.clock += 1;
        Some(Reservation { path: self.directory.join(files.clock.to_string()), size_bytes })
    }

    /// Locks the maps. Poisoning is harmless, because every change is a single call.
    fn files(&self) -> MutexGuard<'_, Files> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Files {
    fn open(&mut self, key: &Key) -> Option<File> {
        let cached = self.cached.get_mut(key)?;
        self.clock += 1;
        cached.last_use = self.clock;
        File::open(&cached.reservation.path).ok()
    }

    fn insert(&mut self, key: Key, reservation: Option<Reservation>) {
        let last_use = self.clock;
        if let Some(reservation) = reservation
            && let Some(old) = self.cached.insert(key, CachedFile { reservation, last_use })
        {
            self.discard(&old.reservation);
        }
    }

    /// Reserves space, and evicts the least recently used files if necessary.
    fn reserve_space(&mut self, size_bytes: u64, limit_bytes: u64) -> Option<()> {
        let cached_bytes: u64 =
            self.cached.values().map(|cached| cached.reservation.size_bytes).sum();
        let pending_bytes = self.used_bytes - cached_bytes;
        if pending_bytes.checked_add(size_bytes)? > limit_bytes {
            return None;
        }
        while self.used_bytes + size_bytes > limit_bytes || self.cached.len() >= FILES_MAX {
            let oldest = self.cached.iter().min_by_key(|(_, cached)| cached.last_use);
            let oldest = oldest.map(|(key, _)| key.clone())?;
            let cached = self.cached.remove(&oldest)?;
            self.discard(&cached.reservation);
        }
        self.used_bytes += size_bytes;
        Some(())
    }

    fn discard(&mut self, reservation: &Reservation) {
        if let Err(error) = fs::remove_file(&reservation.path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %reservation.path.display(), %error, "cannot remove cached file");
        }
        self.used_bytes -= reservation.size_bytes;
    }
}

impl Drop for PendingDownload {
    fn drop(&mut self) {
        let mut files = self.cache.files();
        files.pending.remove(&self.key);
        if let Some(reservation) = self.reservation.take() {
            files.discard(&reservation);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::fetcher::tests::sources;

    /// A 10-byte cache and a directory of source files.
    struct Fixture {
        directory: tempfile::TempDir,
        cache: Arc<Cache>,
        sources: Sources,
    }

    impl Fixture {
        fn new() -> Self {
            let directory = tempfile::tempdir().expect("a temporary directory");
            let open = fs::Permissions::from_mode(0o755);
            fs::set_permissions(directory.path(), open).expect("changed");
            let cache = Cache::new(&directory.path().join("cache"), 10).expect("a cache");
            let sources = sources(directory.path());
            Self { directory, cache: Arc::new(cache), sources }
        }

        fn write(&self, name: &str, content: &str) {
            fs::write(self.directory.path().join(name), content).expect("written");
        }

        async fn get(&self, name: &str, user: u32) -> Option<String> {
            let uri = self.directory.path().join(name).display().to_string();
            let reader = Credentials { user, group: user, groups: Vec::new() };
            let file = self.cache.get(&uri, Some(&reader), &self.sources).await;
            file.expect("fetched").map(|file| io::read_to_string(file).expect("text"))
        }
    }

    #[tokio::test]
    async fn cached_files_are_not_fetched_again() {
        let fixture = Fixture::new();
        fixture.write("a", "old");
        assert_eq!(fixture.get("a", 0).await.as_deref(), Some("old"));
        fixture.write("a", "new");
        assert_eq!(fixture.get("a", 0).await.as_deref(), Some("old"));
        assert_eq!(fixture.get("a", 1).await.as_deref(), Some("new"), "another user's own");
        assert_eq!(fixture.cache.bytes(), (10, 6));
    }

    #[tokio::test]
    async fn the_least_recently_used_file_is_evicted() {
        let fixture = Fixture::new();
        for name in ["a", "b", "c"] {
            fixture.write(name, "1234");
        }
        for name in ["a", "b", "a", "c"] {
            assert_eq!(fixture.get(name, 0).await.as_deref(), Some("1234"));
        }
        for name in ["a", "b", "c"] {
            fixture.write(name, "5678");
        }
        assert_eq!(fixture.get("a", 0).await.as_deref(), Some("1234"));
        assert_eq!(fixture.get("b", 0).await.as_deref(), Some("5678"), "it was evicted");
        assert_eq!(fixture.cache.bytes(), (10, 8));
        assert_eq!(fs::read_dir(&fixture.cache.directory).expect("a directory").count(), 2);
    }

    #[tokio::test]
    async fn oversized_files_bypass_the_cache() {
        let fixture = Fixture::new();
        fixture.write("small", "1234");
        fixture.write("large", "12345678901");
        assert!(fixture.get("small", 0).await.is_some());
        assert_eq!(fixture.get("large", 0).await, None);
        assert_eq!(fixture.cache.bytes(), (10, 4), "nothing was evicted");
    }

    #[tokio::test]
    async fn concurrent_requests_share_one_download() {
        let fixture = Fixture::new();
        let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let uri = format!("http://{}/a", server.local_addr().expect("an address"));
        let get = || fixture.cache.get(&uri, None, &fixture.sources);
        let mut all: Vec<_> = (0..5).map(|_| Box::pin(get())).collect();
        let abandoned = futures::poll!(&mut all[0]);
        assert!(abandoned.is_pending());
        let mut rest = futures::future::join_all(all.split_off(1));
        assert!(futures::poll!(&mut rest).is_pending());
        // The first requester is cancelled; the others continue the download.
        drop(all);
        let serve = async {
            use tokio::io::{AsyncReadExt, AsyncWriteExt};
            let (mut stream, _) = server.accept().await.expect("a connection");
            assert!(stream.read(&mut [0; 1024]).await.expect("a request") > 0);
            let response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi";
            stream.write_all(response).await.expect("answered");
        };
        // The server accepts only one connection.
        let (files, ()) = tokio::join!(rest, serve);
        for file in files {
            let file = file.expect("fetched").expect("kept");
            assert_eq!(io::read_to_string(file).expect("text"), "hi");
        }
        assert!(fixture.cache.files().pending.is_empty());
    }

    #[tokio::test]
    async fn an_abandoned_download_releases_its_space() {
        let fixture = Fixture::new();
        let reserved = fixture.cache.reserve(3).expect("reserved");
        fs::write(&reserved.path, "123").expect("written");
        let key = (None, "a".to_owned());
        drop(PendingDownload {
            cache: Arc::clone(&fixture.cache),
            key,
            reservation: Some(reserved),
        });
        assert_eq!(fixture.cache.bytes(), (10, 0));
        assert_eq!(fs::read_dir(&fixture.cache.directory).expect("a directory").count(), 0);
    }
}
