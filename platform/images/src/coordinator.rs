//! The leader's part: it passes uploads on, and lists, copies and deletes blobs on request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::StreamExt;
use protocol::size_text;
use protocol::tls::Tls;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::api::{Inventory, Source};
use crate::blob::{BLOB_BYTES_MAX, Error, Key};
use crate::catalog::{Agent, COPIES, Catalog, Census, UPLOAD_LEASE, charge};
use crate::peer::{self, Body, Call, PROMPT_TIMEOUT};

/// The number of inventories or deletions that run at a time.
const REQUESTS_MAX: usize = 32;
/// The number of agents that are tried for one copy.
const ATTEMPTS_MAX: usize = 4;
const INVENTORY_BYTES_MAX: usize = 64 << 20;
/// How long a client's request waits for the first inventories.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(3);
/// A copy may take this long, and a second for each [`SLOWEST_RATE`] bytes.
const COPY_TIMEOUT: Duration = Duration::from_secs(30);
const SLOWEST_RATE: u64 = 256 << 10;
/// How long the blobs of a committed image keep their lease.
const COMMITTED_LEASE: Duration = Duration::from_secs(2);

/// A layer needs about this multiple of its size on an agent that stores and extracts it.
const SPACE_FACTOR: u64 = 4;

/// Maintains the blobs on the agents.
#[derive(Debug)]
pub struct Coordinator {
    catalog: Mutex<Catalog>,
    /// What the uploads in progress count for, by namespace.
    reserved: Mutex<BTreeMap<String, u64>>,
    /// Held during deletions, so that no push relies on a blob that is about to go.
    collecting: tokio::sync::RwLock<()>,
    changed: watch::Sender<()>,
    quota_bytes: u64,
    tls: Option<Tls>,
}

/// The permission for one upload. It counts against the quota until it is dropped.
#[derive(Debug)]
pub struct Upload<'a> {
    coordinator: &'a Coordinator,
    key: Key,
    bytes: u64,
    agent: Option<Arc<Agent>>,
}

impl Coordinator {
    /// Limits the blobs of each namespace to `quota_bytes`.
    pub fn new(quota_bytes: u64, tls: Option<Tls>) -> Self {
        let (catalog, reserved, collecting, changed) = Default::default();
        Self { catalog, reserved, collecting, changed, quota_bytes, tls }
    }

    fn catalog(&self) -> MutexGuard<'_, Catalog> {
        self.catalog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether it knows any agent.
    pub fn is_active(&self) -> bool {
        !self.catalog().is_empty()
    }

    /// Drops all that it knows, when the master does not lead.
    pub fn reset(&self) {
        *self.catalog() = Catalog::default();
    }

    /// Returns a receiver that changes whenever the [census](Self::census) may have.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Takes the connected agents, and describes what they are known to store.
    pub fn census(&self, agents: Vec<Agent>, now: Instant) -> Census {
        let mut catalog = self.catalog();
        catalog.connect(agents);
        catalog.census(now)
    }

    /// Requests an agent's inventory.
    pub async fn refresh(&self, agent: u32) {
        let Some(agent) = self.catalog().agent(agent) else { return };
        if let Err(error) = self.survey(&agent).await {
            tracing::debug!(%error, "cannot list the pushed images of an agent");
        }
    }

    /// Takes the connected agents for a client's request, and waits briefly for the inventories of the new ones.
    pub async fn catch_up(&self, agents: Vec<Agent>) {
        self.catalog().connect(agents);
        let newcomers = futures::stream::iter(self.catalog().newcomers());
        let surveys = newcomers.for_each_concurrent(REQUESTS_MAX, |agent| self.refresh(agent));
        let _ = timeout(SURVEY_TIMEOUT, surveys).await;
        self.changed.send_replace(());
    }

    async fn survey(&self, agent: &Agent) -> Result<(), Error> {
        let revision = self.catalog().revision(agent);
        let list = async {
            let source = agent.source(&Call::List);
            let response = Call::List
                .send_within(PROMPT_TIMEOUT * 2, (&source, self.tls.as_ref()), Vec::new())
                .await?;
            let text =
                timeout(PROMPT_TIMEOUT * 2, peer::read(response.into_body(), INVENTORY_BYTES_MAX))
                    .await;
            let inventory =
                serde_json::from_slice::<Inventory>(&text.map_err(std::io::Error::from)??);
            inventory.map_err(|error| Error::Unavailable(error.to_string()))
        };
        let found = list.await;
        let result = found.as_ref().map(drop).map_err(Clone::clone);
        self.catalog().surveyed(agent, revision, found.ok(), Instant::now());
        self.changed.send_replace(());
        result
    }

    /// Returns the blobs of a push that no connected agent has, and keeps the others until the push is complete.
    pub async fn missing(&self, keys: &BTreeSet<Key>) -> Vec<Key> {
        let _no_deletion = self.collecting.read().await;
        let (mut catalog, until) = (self.catalog(), Instant::now() + UPLOAD_LEASE);
        let (present, missing): (Vec<_>, Vec<_>) =
            keys.iter().cloned().partition(|it| catalog.bytes(it).is_some());
        for key in &present {
            catalog.lease(key, until);
        }
        missing
    }

    /// Ends the leases of a push whose image is committed, so that its removal frees the space.
    pub fn committed(&self, keys: &BTreeSet<Key>) {
        let (mut catalog, until) = (self.catalog(), Instant::now() + COMMITTED_LEASE);
        for key in keys {
            catalog.lease(key, until);
        }
        self.changed.send_replace(());
    }

    /// Returns the size of some blobs, and the number of hosts that have the rarest.
    pub fn status(&self, keys: &BTreeSet<Key>) -> (u64, usize) {
        let catalog = self.catalog();
        let bytes = keys.iter().filter_map(|it| catalog.bytes(it)).fold(0, u64::saturating_add);
        (bytes, keys.iter().map(|it| catalog.hosts(it)).min().unwrap_or(0))
    }

    /// Counts the blobs that only `agent` and other leaving agents have.
    pub fn only_on(&self, agent: u32, keys: &BTreeSet<Key>) -> usize {
        let catalog = self.catalog();
        let is_lost = |key: &&Key| {
            catalog.holders(key).any(|it| it.id == agent)
                && catalog.holders(key).all(|it| it.id == agent || it.is_leaving)
        };
        keys.iter().filter(is_lost).count()
    }

    /// Returns the bytes that the blobs of a namespace count for in a quota.
    pub fn usage(&self, namespace: &str) -> u64 {
        self.catalog().usage(namespace)
    }

    /// Returns the agents that a blob can be read from. `turn` rotates their order.
    pub fn sources(&self, key: &Key, turn: usize) -> Vec<Source> {
        let read = Call::Read(key.clone());
        let mut sources: Vec<_> = self.catalog().holders(key).map(|it| it.source(&read)).collect();
        let first = turn.checked_rem(sources.len()).unwrap_or(0);
        sources.rotate_left(first);
        sources
    }

    /// Reads a blob from the first agent that has it and responds.
    pub async fn read(&self, key: &Key) -> Result<hyper::body::Incoming, Error> {
        let mut result = Err(Error::Unavailable(format!("no connected agent has {key}")));
        for source in self.sources(key, 0) {
            result = Call::Read(key.clone())
                .send_within(PROMPT_TIMEOUT, (&source, self.tls.as_ref()), Vec::new())
                .await;
            if result.is_ok() {
                break;
            }
        }
        Ok(result?.into_body())
    }

    /// Returns what the blobs and the running uploads of a namespace count for with a further blob.
    pub fn usage_with(&self, namespace: &str, bytes: u64) -> u64 {
        let reserved = self.reserved.lock().unwrap_or_else(PoisonError::into_inner);
        let uploads = reserved.get(namespace).copied().unwrap_or(0);
        (self.usage(namespace) + uploads).saturating_add(charge(bytes))
    }

    /// Returns whether a blob lacks space within `budget_bytes`, the quota or on an agent, which deleting the namespace's
    /// other blobs could provide.
    pub async fn is_crowded(&self, key: &Key, bytes: u64, budget_bytes: u64) -> bool {
        let limit = budget_bytes.min(self.quota_bytes);
        if charge(bytes) > limit.min(BLOB_BYTES_MAX) {
            return false;
        }
        let mut is_crowded = self.usage_with(key.namespace(), bytes) > limit;
        let candidates = self.catalog().candidates(key, bytes);
        for agent in candidates.into_iter().take(COPIES) {
            let is_current = self.survey(&agent).await.is_ok();
            let catalog = self.catalog();
            is_crowded |= is_current
                && !catalog.has_space(&agent, bytes * SPACE_FACTOR)
                && catalog.has_blobs_of(&agent, key.namespace());
        }
        is_crowded
    }

    /// Checks the limits for a blob of `bytes`, and chooses a responsive agent for it.
    pub async fn admit(&self, key: Key, bytes: u64) -> Result<Upload<'_>, Error> {
        if bytes > BLOB_BYTES_MAX {
            return Err(Error::Limit(format!(
                "a compressed layer can have at most {} GiB",
                BLOB_BYTES_MAX >> 30
            )));
        }
        self.reserve(key.namespace(), bytes)?;
        let mut upload = Upload { coordinator: self, key, bytes, agent: None };
        // Another push may have stored the blob meanwhile.
        let candidates = {
            let catalog = self.catalog();
            let holders: Vec<_> = catalog.holders(&upload.key).cloned().collect();
            [holders, catalog.candidates(&upload.key, bytes)].concat()
        };
        let mut cause = "no agent is connected".to_owned();
        for agent in candidates.into_iter().take(ATTEMPTS_MAX) {
            cause = match self.survey(&agent).await {
                Ok(()) if self.catalog().has_space(&agent, bytes) => {
                    upload.agent = Some(agent);
                    return Ok(upload);
                }
                Ok(()) => {
                    format!("agent {} has too little free disk space", agent.endpoint.hostname)
                }
                Err(error) => error.to_string(),
            };
        }
        Err(Error::Unavailable(format!("no agent can store the layer: {cause}")))
    }

    fn reserve(&self, namespace: &str, bytes: u64) -> Result<(), Error> {
        let mut reserved = self.reserved.lock().unwrap_or_else(PoisonError::into_inner);
        let own = reserved.get(namespace).copied().unwrap_or(0) + charge(bytes);
        if self.catalog().usage(namespace).saturating_add(own) > self.quota_bytes {
            return Err(Error::Limit(format!(
                "the images of a namespace can have at most {}; remove some with `mesolith image remove`, or raise \
                 the masters' --image-quota",
                size_text::format(self.quota_bytes)
            )));
        }
        reserved.insert(namespace.into(), own);
        Ok(())
    }

    /// Adds copies of a blob until it has enough, or no further agent takes it.
    pub async fn replicate(&self, key: &Key) {
        let (call, mut tried) = (Call::Copy(key.clone()), Vec::new());
        while tried.len() < ATTEMPTS_MAX {
            let next = {
                let catalog = self.catalog();
                let bytes = catalog.bytes(key).filter(|_| catalog.is_short(key, catalog.goal()));
                bytes.and_then(|bytes| {
                    let mut all = catalog.candidates(key, bytes).into_iter();
                    Some((all.find(|it| !tried.contains(&it.id) && !it.is_leaving)?, bytes))
                })
            };
            let Some((agent, bytes)) = next else { return };
            tried.push(agent.id);
            let sources = serde_json::to_vec(&self.sources(key, 0)).unwrap_or_default();
            let limit = COPY_TIMEOUT + Duration::from_secs(bytes / SLOWEST_RATE);
            match call.send_within(limit, (&agent.source(&call), self.tls.as_ref()), sources).await
            {
                Ok(_) => self.catalog().changed(&agent, key, Some(bytes), Instant::now()),
                Err(error) => {
                    tracing::warn!(%error, blob = %key, "cannot copy a part of a pushed image");
                }
            }
        }
    }

    /// Lists the copies of some blobs, each with its agent.
    pub fn copies(&self, keys: &BTreeSet<Key>) -> Vec<(u32, Key)> {
        let catalog = self.catalog();
        keys.iter()
            .flat_map(|key| catalog.holders(key).map(|agent| (agent.id, key.clone())))
            .collect()
    }

    /// Deletes copies, except those that an image or a push needs by now. `wanted` returns the blobs of the images that
    /// are committed when it is called.
    pub async fn delete(
        &self,
        copies: Vec<(u32, Key)>,
        wanted: impl Fn() -> BTreeSet<Key>,
        now: Instant,
    ) {
        let _no_push = self.collecting.write().await;
        let garbage: Vec<_> = {
            let (catalog, wanted) = (self.catalog(), wanted());
            let unneeded = copies.into_iter().filter(|(agent, key)| {
                !(wanted.contains(key) || catalog.is_leased(key, now))
                    || catalog.surplus(key).contains(agent)
            });
            unneeded.filter_map(|(agent, key)| Some((catalog.agent(agent)?, key))).collect()
        };
        let delete = |(agent, key): (Arc<Agent>, Key)| async move {
            let call = Call::Delete(key.clone());
            let deleted = call
                .send_within(PROMPT_TIMEOUT, (&agent.source(&call), self.tls.as_ref()), Vec::new())
                .await;
            // After an error, the next inventory shows whether the blob is still there.
            self.catalog().changed(&agent, &key, None, now);
            if let Err(error) = deleted {
                tracing::warn!(%error, blob = %key, "cannot delete a part of a removed image");
            }
        };
        futures::stream::iter(garbage).for_each_concurrent(REQUESTS_MAX, delete).await;
    }
}

impl Upload<'_> {
    /// Passes the blob to the agent, which verifies it, and has a second host copy it.
    pub async fn send(self, body: Body) -> Result<(), Error> {
        let (Self { coordinator, key, bytes, .. }, call) = (&self, Call::Write(self.key.clone()));
        let Some(agent) = &self.agent else { return Ok(()) };
        call.send((&agent.source(&call), coordinator.tls.as_ref()), (body, *bytes)).await?;
        {
            let (mut catalog, now) = (coordinator.catalog(), Instant::now());
            catalog.lease(key, now + UPLOAD_LEASE);
            catalog.changed(agent, key, Some(*bytes), now);
        }
        let (coordinator, key) = (*coordinator, key.clone());
        drop(self);
        coordinator.changed.send_replace(());
        coordinator.replicate(&key).await;
        Ok(())
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        let mut reserved = self.coordinator.reserved.lock().unwrap_or_else(PoisonError::into_inner);
        let rest =
            reserved.remove(self.key.namespace()).unwrap_or(0).saturating_sub(charge(self.bytes));
        reserved.extend((rest > 0).then(|| (self.key.namespace().to_owned(), rest)));
    }
}
