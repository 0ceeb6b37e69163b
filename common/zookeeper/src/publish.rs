//! Publishes the Raft leader and removes the entries of its predecessors.
//!
//! Clients follow the entry with the lowest sequence number. A leader creates its entry first and then deletes the lower
//! entries of its own cluster, so clients see a single change. If a deposed leader's delayed request deletes the current
//! entry, the current leader publishes again. The [`Stance`] decides about the entries of other clusters.

use std::future::pending;
use std::time::Duration;

use protocol::v1::MasterInfo;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use zookeeper_client::{Client, CreateMode, Error, SessionState};

use crate::ensemble::{DEFAULT_SESSION_TIMEOUT, RETRY_INTERVAL, session_lost};
use crate::entry;
use crate::publication::{Publication, Stance, set_connected};
use crate::url::Url;

/// A leader lease expires without an event, so leadership is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long an ephemeral entry outlives leadership if no successor replaces it. Every change disconnects v0 schedulers,
/// so a briefly expired lease must not cause one.
const WITHDRAW_DELAY: Duration = Duration::from_secs(5);

/// A master that is published while it leads.
pub trait Candidate {
    /// Returns the Raft term and the stance while this master holds the leader lease.
    fn leading(&self) -> Option<(u64, Stance)>;
    /// Returns the content of its entry. The `id` identifies the cluster.
    fn info(&self) -> MasterInfo;
}

/// Publishes a master whenever it leads, and keeps `report` current. Never returns: errors are logged and retried.
///
/// Followers keep a session open too, so that publishing does not wait for a connection.
pub async fn publish(
    url: &Url,
    session_timeout: Duration,
    master: &impl Candidate,
    report: &watch::Sender<Publication>,
) {
    let (mut last_error, mut has_seen_others) = (None, false);
    loop {
        set_connected(report, false);
        let client = url.ensemble.connect_with_retry(session_timeout).await;
        let (lost, tracking) = (session_lost(client.clone()), track(client.clone(), report));
        let mut publisher = Publisher {
            url,
            client,
            master,
            report,
            session_timeout,
            entry: None,
            has_seen_others,
            vacant_since: None,
        };
        let work = async {
            loop {
                let result = match master.leading() {
                    Some(leading) => publisher.lead(leading).await,
                    None => publisher.follow().await,
                };
                if let Err(error) = &result {
                    report.send_modify(|it| _ = it.failing_since.get_or_insert_with(Instant::now));
                    if last_error.as_ref() != Some(error) {
                        tracing::warn!(%url, %error, "cannot publish the leader in ZooKeeper; retrying");
                    }
                    sleep(RETRY_INTERVAL).await;
                }
                last_error = result.err();
            }
        };
        tokio::select! {
            () = work => {}
            () = tracking => {}
            () = lost => tracing::warn!(%url, "lost the ZooKeeper session"),
        }
        has_seen_others = publisher.has_seen_others;
        set_connected(report, false);
        sleep(RETRY_INTERVAL).await;
    }
}

/// Reports whether a session is connected. Never returns.
async fn track(client: Client, report: &watch::Sender<Publication>) {
    let mut watcher = client.state_watcher();
    while !watcher.state().is_terminated() {
        set_connected(report, watcher.state() == SessionState::SyncConnected);
        watcher.changed().await;
    }
    pending::<()>().await;
}

/// Deletes the entries that outlive their master, and returns their number.
pub async fn remove_persistent_entries(url: &Url) -> Result<usize, Error> {
    let client = url.ensemble.connect(DEFAULT_SESSION_TIMEOUT).await?;
    let mut removed = 0;
    for sequence in entry::sequences(&client.list_children(&url.path).await?) {
        let path = url.child(&entry::name(sequence));
        if client.check_stat(&path).await?.is_some_and(|it| it.ephemeral_owner == 0) {
            client.delete(&path, None).await?;
            removed += 1;
        }
    }
    Ok(removed)
}

/// The publisher's state within one ZooKeeper session.
struct Publisher<'a, C> {
    url: &'a Url,
    client: Client,
    master: &'a C,
    report: &'a watch::Sender<Publication>,
    session_timeout: Duration,
    entry: Option<OwnEntry>,
    /// Whether clients have followed another cluster since this master last published itself.
    has_seen_others: bool,
    /// Since when the path has been empty.
    vacant_since: Option<Instant>,
}

#[derive(Clone, Copy)]
struct OwnEntry {
    /// Each term gets a new entry, because v0 schedulers subscribe again only when the entry changes.
    leading: (u64, Stance),
    sequence: i64,
}

/// An entry at the path.
struct Listed {
    sequence: i64,
    /// The master's address, if it belongs to another cluster.
    other: Option<String>,
}

impl<C: Candidate> Publisher<'_, C> {
    /// Makes one change towards the stance. If none is needed, waits for the entries or the leadership to change.
    async fn lead(&mut self, leading: (u64, Stance)) -> Result<(), Error> {
        let (children, watcher) = match self.client.list_and_watch_children(&self.url.path).await {
            // Dropping a pending watcher sends removeWatches, on which ZooKeeper 3.4 closes the connection.
            Ok((children, watcher)) => (children, Some(tokio::spawn(watcher.changed()))),
            Err(Error::NoNode) => (Vec::new(), None),
            Err(error) => return Err(error),
        };
        let entries = self.read(&children).await?;
        let is_ahead = entries.first().is_some_and(|it| it.other.is_none());
        let was_waiting = self.is_waiting();
        self.has_seen_others = !is_ahead && (self.has_seen_others || !entries.is_empty());
        self.vacant_since =
            entries.is_empty().then(|| self.vacant_since.unwrap_or_else(Instant::now));
        let (publishes, displaces) = match leading.1 {
            Stance::Shared => (true, false),
            Stance::AfterOthers => (!self.is_waiting(), is_ahead),
            Stance::Exclusive => (true, true),
            Stance::Standby => (false, false),
        };
        let own = self.entry.filter(|it| publishes && it.leading == leading).map(|it| it.sequence);
        if publishes && own.is_none() {
            return self.create(leading).await;
        }
        if own.is_some_and(|own| entries.iter().all(|it| it.sequence != own)) {
            self.entry = None;
            sleep(RETRY_INTERVAL / 4).await;
            return Ok(());
        }
        // The lowest entry is deleted last, so that no stale entry leads in between.
        for listed in entries.iter().rev().filter(|it| own.is_none_or(|own| it.sequence < own)) {
            self.remove(listed, leading, displaces).await?;
        }
        if leading.1 == Stance::AfterOthers && !publishes && !was_waiting {
            tracing::warn!(url = %self.url, "another cluster leads in ZooKeeper; this one takes over when its masters stop");
        }
        self.report.send_modify(|it| {
            it.failing_since = None;
            it.is_first = own.is_some() && entries.first().map(|first| first.sequence) == own;
            it.has_entry = entries.iter().any(|listed| listed.other.is_none());
            it.others = entries.iter().filter_map(|listed| listed.other.clone()).collect();
        });
        let changed = async {
            match watcher {
                Some(watcher) => drop(watcher.await),
                None => sleep(RETRY_INTERVAL).await,
            }
        };
        let is_delayed = leading.1 == Stance::AfterOthers && !publishes;
        let outdated = async {
            while self.master.leading() == Some(leading) && (!is_delayed || self.is_waiting()) {
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = changed => {}
            () = outdated => {}
        }
        Ok(())
    }

    /// Checks whether another cluster leads, or may only be restarting.
    fn is_waiting(&self) -> bool {
        self.has_seen_others
            && self.vacant_since.is_none_or(|at| at.elapsed() < self.session_timeout)
    }

    /// Reads the entries among `children`, lowest first.
    async fn read(&self, children: &[String]) -> Result<Vec<Listed>, Error> {
        let (cluster, mut entries) = (self.master.info().id, Vec::new());
        for sequence in entry::sequences(children) {
            let name = entry::name(sequence);
            let owner = match self.client.get_data(&self.url.child(&name)).await {
                Ok((data, _)) => entry::parse(&data),
                Err(Error::NoNode) => continue,
                Err(Error::NoAuth) => None,
                Err(error) => return Err(error),
            };
            let is_other = owner.as_ref().is_none_or(|owner| owner.id != cluster);
            let address = owner.and_then(|it| entry::addresses(&it).into_iter().next());
            entries.push(Listed { sequence, other: is_other.then(|| address.unwrap_or(name)) });
        }
        Ok(entries)
    }

    async fn create(&mut self, leading @ (term, stance): (u64, Stance)) -> Result<(), Error> {
        let prefix = self.url.child(entry::PREFIX);
        let data = protocol::json::to_vec(&self.master.info());
        let mode = match stance {
            Stance::Exclusive => CreateMode::PersistentSequential,
            _ => CreateMode::EphemeralSequential,
        };
        let sequence = self.url.ensemble.create(&self.client, &prefix, &data, mode).await?;
        self.entry = Some(OwnEntry { leading, sequence });
        tracing::info!(url = %self.url, sequence, term, "published the leader in ZooKeeper");
        Ok(())
    }

    /// Deletes an entry of this cluster or, with `displaces`, of any cluster.
    async fn remove(
        &mut self,
        Listed { sequence, other }: &Listed,
        leading: (u64, Stance),
        displaces: bool,
    ) -> Result<(), Error> {
        let path = self.url.child(&entry::name(*sequence));
        if other.is_some() && !displaces {
            if leading.1 == Stance::Shared {
                tracing::warn!(
                    path,
                    "an entry of a different cluster precedes this leader in ZooKeeper, and clients follow it; \
                     stop that cluster's masters or use another --zk path"
                );
            }
        } else if self.master.leading() == Some(leading) {
            self.delete(*sequence).await?;
            if let Some(master) = other {
                tracing::warn!(
                    path,
                    master,
                    "deleted the ZooKeeper entry of another cluster's master"
                );
            }
        }
        Ok(())
    }

    /// Waits for leadership, and withdraws this master's ephemeral entry if it does not return in time.
    async fn follow(&mut self) -> Result<(), Error> {
        self.report.send_modify(|it| {
            *it =
                Publication { disconnected_since: it.disconnected_since, ..Publication::default() };
        });
        self.vacant_since = None;
        let since = Instant::now();
        while self.master.leading().is_none() {
            let ephemeral = self.entry.filter(|it| it.leading.1 != Stance::Exclusive);
            if let Some(entry) = ephemeral.filter(|_| since.elapsed() >= WITHDRAW_DELAY) {
                self.delete(entry.sequence).await?;
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn delete(&mut self, sequence: i64) -> Result<(), Error> {
        match self.client.delete(&self.url.child(&entry::name(sequence)), None).await {
            Ok(()) | Err(Error::NoNode) => self.entry.take_if(|it| it.sequence == sequence),
            Err(error) => return Err(error),
        };
        Ok(())
    }
}
