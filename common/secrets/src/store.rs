//! The agent's client, which follows its session from leader to leader.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use protocol::rpc::{Channel, HEALTH_TOKEN_HEADER};
use task_launch::Reference;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use crate::cache::Cache;
use crate::rpc::{Entry, Fetch, Fetched, Layout, call};

/// How long a launch waits for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a rejection is retried. A new leader may receive a key a moment late.
const REJECTION_TIMEOUT: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The delay before a resolver is reported again, to masters that could not record it yet.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(10);

/// The secrets and files that the masters store. Clones share one connection and one cache.
#[derive(Clone, Debug)]
pub struct Store(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// The connection and the token of the latest session.
    session: watch::Sender<Option<(Channel, String)>>,
    cache: Mutex<Cache>,
    /// Lets instances that start together share one download.
    download: Semaphore,
}

/// What a reference stands for.
#[derive(Clone, Debug)]
pub enum Content {
    File(File),
    /// The files by their relative paths.
    Directory(BTreeMap<String, File>),
    /// Files, directories and symlinks with their metadata and content, sorted by path. The root has the empty path.
    Tree(Vec<Entry>, Layout),
}

/// A secret or a configuration file.
#[derive(Clone)]
pub struct File {
    pub mode: u32,
    pub bytes: Bytes,
}

impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("File").field("mode", &self.mode).finish_non_exhaustive()
    }
}

/// Why the masters did not deliver a reference.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct StoreError(String);

impl Default for Store {
    fn default() -> Self {
        let (session, cache) = Default::default();
        Self(Arc::new(Shared { session, cache, download: Semaphore::new(1) }))
    }
}

impl Store {
    /// Uses a session that the leader has welcomed with these `headers`, and reports a resolver. Never returns.
    pub async fn attach<T>(&self, channel: Channel, headers: MetadataMap, has_resolver: bool) -> T {
        let token = headers.get(HEALTH_TOKEN_HEADER).and_then(|it| it.to_str().ok());
        let token = token.unwrap_or_default().to_owned();
        self.0.session.send_replace(Some((channel.clone(), token.clone())));
        let request = Fetch { token, announces_resolver: true, ..Fetch::default() };
        while has_resolver && call(channel.clone(), request.clone()).await.is_err() {
            sleep(ANNOUNCE_INTERVAL).await;
        }
        std::future::pending().await
    }

    /// Returns the token of the latest session, which only this agent and that leader know.
    pub fn token(&self) -> Option<String> {
        self.0.session.borrow().as_ref().map(|(_, token)| token.clone()).filter(|it| !it.is_empty())
    }

    /// Returns a receiver that is notified of each new session.
    pub fn sessions(&self) -> watch::Receiver<Option<(Channel, String)>> {
        self.0.session.subscribe()
    }

    /// Fetches what a task's reference stands for. The ids must be the agent's own record of the container.
    pub async fn fetch(
        &self,
        (framework_id, task_id): (&str, &str),
        reference: Reference<'_>,
    ) -> Result<Content, StoreError> {
        let (framework_id, task_id) = (framework_id.to_owned(), task_id.to_owned());
        let request = Fetch {
            framework_id,
            task_id,
            reference: reference.name(),
            reads_trees: true,
            ..Fetch::default()
        };
        let mut fetched = self.send(&request).await?;
        if !self.complete(&mut fetched).is_empty() {
            let _download = self.0.download.acquire().await;
            let wanted = self.complete(&mut fetched);
            if !wanted.is_empty() {
                let received = self.send(&Fetch { wanted, ..request }).await?;
                self.merge(&mut fetched, &received);
            }
        }
        let incomplete = || StoreError("the definition changed during the launch".into());
        if let Some(layout) = fetched.layout {
            let is_complete = fetched.entries.iter().all(|it| it.content.is_some());
            return is_complete
                .then_some(Content::Tree(fetched.entries, layout))
                .ok_or_else(incomplete);
        }
        let file = |Entry { path, mode, content, .. }| Some((path, File { mode, bytes: content? }));
        let files: Option<BTreeMap<_, _>> = fetched.entries.into_iter().map(file).collect();
        let mut files = files.ok_or_else(incomplete)?;
        if fetched.is_directory {
            return Ok(Content::Directory(files));
        }
        files.remove("").map(Content::File).ok_or_else(incomplete)
    }

    /// Adds the cached contents, and returns the digests of the missing ones.
    fn complete(&self, fetched: &mut Fetched) -> Vec<String> {
        let (cache, mut missing) = (self.cache(), BTreeSet::new());
        for entry in fetched.entries.iter_mut().filter(|it| it.content.is_none()) {
            entry.content = cache.get(&entry.digest);
            missing.extend(entry.content.is_none().then(|| entry.digest.clone()));
        }
        missing.into_iter().collect()
    }

    /// Adds the contents that were `received`, and caches them.
    fn merge(&self, fetched: &mut Fetched, received: &Fetched) {
        let files = received.entries.iter().filter(|it| !it.digest.is_empty());
        let contents: BTreeMap<&String, &Bytes> =
            files.filter_map(|it| Some((&it.digest, it.content.as_ref()?))).collect();
        for entry in fetched.entries.iter_mut().filter(|it| it.content.is_none()) {
            entry.content = contents.get(&entry.digest).copied().cloned();
        }
        let mut cache = self.cache();
        for (digest, content) in contents {
            cache.insert(digest, content);
        }
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.0.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a request until a leader responds to it.
    async fn send(&self, request: &Fetch) -> Result<Fetched, StoreError> {
        let (began, mut rejected_at) = (Instant::now(), None);
        loop {
            let status = match self.attempt(request).await {
                Ok(fetched) => return Ok(fetched),
                Err(status) => status,
            };
            let is_rejection =
                matches!(status.code(), Code::PermissionDenied | Code::FailedPrecondition);
            if is_rejection
                && rejected_at.get_or_insert_with(Instant::now).elapsed() >= REJECTION_TIMEOUT
            {
                return Err(StoreError(status.message().to_owned()));
            } else if began.elapsed() >= LEADER_TIMEOUT {
                return Err(StoreError(format!("no leader has responded: {}", status.message())));
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn attempt(&self, request: &Fetch) -> Result<Fetched, Status> {
        let mut sessions = self.0.session.subscribe();
        let session = sessions.borrow_and_update().clone();
        let (channel, token) =
            session.ok_or_else(|| Status::unavailable("the agent is not registered"))?;
        let response = timeout(CALL_TIMEOUT, call(channel, Fetch { token, ..request.clone() }));
        tokio::select! {
            response = response => response.map_err(|_| Status::unavailable("the request timed out"))?,
            _ = sessions.changed() => Err(Status::unavailable("the leader changed")),
        }
    }
}
