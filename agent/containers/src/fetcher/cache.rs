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

/// Files that are kept, however small: a disk can hold so many only.
const FILES_MAX: usize = 4_096;

#[derive(Debug)]
pub(super) struct Cache {
    directory: PathBuf,
    limit_bytes: u64,
    files: Mutex<Files>,
}

/// Who wants which URI; nobody is a user, too.
type Key = (Option<u32>, String);
type Arrival = Result<(), Arc<ContentError>>;

#[derive(Debug, Default)]
struct Files {
    kept: HashMap<Key, Kept>,
    coming: HashMap<Key, WeakShared<BoxFuture<'static, Arrival>>>,
    /// Bytes of those that are kept, and of those that are to come.
    used_bytes: u64,
    /// How often a file was asked for or begun: tells which was wanted last, and names new ones.
    clock: u64,
}

#[derive(Debug)]
struct Kept {
    room: Room,
    last_use: u64,
}

/// A file's place, and its share of the cache.
#[derive(Debug)]
struct Room {
    path: PathBuf,
    size_bytes: u64,
}

/// A file on its way. Its room is given back unless it is kept, even if nobody waits for it any more.
struct Coming {
    cache: Arc<Cache>,
    key: Key,
    room: Option<Room>,
}

impl Cache {
    /// Begins with nothing: what an earlier agent kept may have changed since.
    pub(super) fn new(directory: &Path, limit_bytes: u64) -> io::Result<Self> {
        // Others may not be allowed to read what is in there. It stays: on a full disk it could not be made again.
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        clear(directory)?;
        Ok(Self { directory: directory.to_owned(), limit_bytes, files: Mutex::default() })
    }

    /// How much can be kept, and how much is.
    pub(super) fn bytes(&self) -> (u64, u64) {
        (self.limit_bytes, self.files().used_bytes)
    }

    /// The content of a URI. Nothing if the cache has no room for it, or cannot say how much it needs.
    pub(super) async fn get(
        self: &Arc<Self>,
        uri: &str,
        reader: Option<&Credentials>,
        sources: &Sources,
    ) -> Result<Option<File>, Arc<ContentError>> {
        let key = (reader.map(|reader| reader.user), uri.to_owned());
        let coming = {
            let mut files = self.files();
            if let Some(file) = files.open(&key) {
                return Ok(Some(file));
            }
            let known = files.coming.get(&key).and_then(WeakShared::upgrade);
            known.unwrap_or_else(|| {
                let bring = Arc::clone(self).bring(key.clone(), reader.cloned(), sources.clone());
                let coming = bring.boxed().shared();
                files.coming.extend(coming.downgrade().map(|coming| (key.clone(), coming)));
                coming
            })
        };
        coming.await?;
        Ok(self.files().open(&key))
    }

    async fn bring(
        self: Arc<Self>,
        key: Key,
        reader: Option<Credentials>,
        sources: Sources,
    ) -> Arrival {
        let mut coming = Coming { cache: Arc::clone(&self), key, room: None };
        let content = Content::open(&coming.key.1, reader.as_ref(), &sources).await?;
        coming.room = content.size_bytes().and_then(|size| self.reserve(size));
        let Some(room) = &coming.room else { return Ok(()) };
        let written = match File::create_new(&room.path) {
            Ok(file) => content.write(file).await,
            Err(error) => Err(ContentError::Write(error)),
        };
        match written {
            Ok(()) => self.files().keep(coming.key.clone(), coming.room.take()),
            // The sandbox may have the room that is not here.
            Err(ContentError::Write(error)) => {
                tracing::warn!(uri = crate::download::redact(&coming.key.1), %error, "cannot write to the fetcher cache");
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    fn reserve(&self, size_bytes: u64) -> Option<Room> {
        let mut files = self.files();
        files.make_room(size_bytes, self.limit_bytes)?;
        files.clock += 1;
        Some(Room { path: self.directory.join(files.clock.to_string()), size_bytes })
    }

    /// A panic elsewhere leaves the maps whole: every change is one call.
    fn files(&self) -> MutexGuard<'_, Files> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Files {
    fn open(&mut self, key: &Key) -> Option<File> {
        let kept = self.kept.get_mut(key)?;
        self.clock += 1;
        kept.last_use = self.clock;
        File::open(&kept.room.path).ok()
    }

    fn keep(&mut self, key: Key, room: Option<Room>) {
        let last_use = self.clock;
        if let Some(room) = room
            && let Some(old) = self.kept.insert(key, Kept { room, last_use })
        {
            self.discard(&old.room);
        }
    }

    /// Takes so much of the room, from files that nobody wanted for longest if need be.
    fn make_room(&mut self, size_bytes: u64, limit_bytes: u64) -> Option<()> {
        let kept_bytes: u64 = self.kept.values().map(|kept| kept.room.size_bytes).sum();
        let coming_bytes = self.used_bytes - kept_bytes;
        if coming_bytes.checked_add(size_bytes)? > limit_bytes {
            return None;
        }
        while self.used_bytes + size_bytes > limit_bytes || self.kept.len() >= FILES_MAX {
            let oldest = self.kept.iter().min_by_key(|(_, kept)| kept.last_use);
            let oldest = oldest.map(|(key, _)| key.clone())?;
            let kept = self.kept.remove(&oldest)?;
            self.discard(&kept.room);
        }
        self.used_bytes += size_bytes;
        Some(())
    }

    fn discard(&mut self, room: &Room) {
        if let Err(error) = fs::remove_file(&room.path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %room.path.display(), %error, "cannot remove cached file");
        }
        self.used_bytes -= room.size_bytes;
    }
}

impl Drop for Coming {
    fn drop(&mut self) {
        let mut files = self.cache.files();
        files.coming.remove(&self.key);
        if let Some(room) = self.room.take() {
            files.discard(&room);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::fetcher::tests::sources;

    /// A cache for 10 bytes, and a way to ask it for a file beside it.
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
    async fn what_was_fetched_once_is_not_fetched_again() {
        let fixture = Fixture::new();
        fixture.write("a", "old");
        assert_eq!(fixture.get("a", 0).await.as_deref(), Some("old"));
        fixture.write("a", "new");
        assert_eq!(fixture.get("a", 0).await.as_deref(), Some("old"));
        assert_eq!(fixture.get("a", 1).await.as_deref(), Some("new"), "another user's own");
        assert_eq!(fixture.cache.bytes(), (10, 6));
    }

    #[tokio::test]
    async fn what_nobody_wanted_for_longest_makes_room() {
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
        assert_eq!(fixture.get("b", 0).await.as_deref(), Some("5678"), "it had to go");
        assert_eq!(fixture.cache.bytes(), (10, 8));
        assert_eq!(fs::read_dir(&fixture.cache.directory).expect("a directory").count(), 2);
    }

    #[tokio::test]
    async fn what_is_too_large_is_for_the_sandbox() {
        let fixture = Fixture::new();
        fixture.write("small", "1234");
        fixture.write("large", "12345678901");
        assert!(fixture.get("small", 0).await.is_some());
        assert_eq!(fixture.get("large", 0).await, None);
        assert_eq!(fixture.cache.bytes(), (10, 4), "nothing had to go in vain");
    }

    #[tokio::test]
    async fn many_who_come_at_once_have_it_fetched_once() {
        let fixture = Fixture::new();
        let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let uri = format!("http://{}/a", server.local_addr().expect("an address"));
        let get = || fixture.cache.get(&uri, None, &fixture.sources);
        let mut all: Vec<_> = (0..5).map(|_| Box::pin(get())).collect();
        let abandoned = futures::poll!(&mut all[0]);
        assert!(abandoned.is_pending());
        let mut rest = futures::future::join_all(all.split_off(1));
        assert!(futures::poll!(&mut rest).is_pending());
        // Who began it is killed; the others go on with it.
        drop(all);
        let serve = async {
            use tokio::io::{AsyncReadExt, AsyncWriteExt};
            let (mut stream, _) = server.accept().await.expect("a connection");
            assert!(stream.read(&mut [0; 1024]).await.expect("a request") > 0);
            let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi";
            stream.write_all(answer).await.expect("answered");
        };
        // A second connection would never be answered.
        let (files, ()) = tokio::join!(rest, serve);
        for file in files {
            let file = file.expect("fetched").expect("kept");
            assert_eq!(io::read_to_string(file).expect("text"), "hi");
        }
        assert!(fixture.cache.files().coming.is_empty());
    }

    #[tokio::test]
    async fn what_nobody_waits_for_leaves_nothing() {
        let fixture = Fixture::new();
        let reserved = fixture.cache.reserve(3).expect("room");
        fs::write(&reserved.path, "123").expect("written");
        let key = (None, "a".to_owned());
        drop(Coming { cache: Arc::clone(&fixture.cache), key, room: Some(reserved) });
        assert_eq!(fixture.cache.bytes(), (10, 0));
        assert_eq!(fs::read_dir(&fixture.cache.directory).expect("a directory").count(), 0);
    }
}
