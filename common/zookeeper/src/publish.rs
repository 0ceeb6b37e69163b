//! Publishes the Raft leader and removes the entries of its predecessors.
//!
//! Clients follow the entry with the lowest sequence number. A leader creates its entry first and then deletes the lower
//! entries of its own cluster, so clients see a single change. If a deposed leader's delayed request deletes the current
//! entry, the current leader publishes again.

use std::time::Duration;

use protocol::v1::MasterInfo;
use tokio::time::{Instant, sleep};
use zookeeper_client::{Client, CreateMode, Error};

use crate::ensemble::{RETRY_INTERVAL, session_lost};
use crate::entry;
use crate::url::Url;

/// A leader lease expires without an event, so leadership is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long an entry outlives leadership if no successor replaces it. Every change disconnects v0 schedulers, so a
/// briefly expired lease must not cause one.
const WITHDRAW_DELAY: Duration = Duration::from_secs(5);

/// Publishes this master whenever it leads. Never returns: ZooKeeper errors are logged and retried.
///
/// `leading_term` returns the Raft term while this master holds the leader lease. The `id` of `info` identifies the cluster.
/// Followers keep a session open too, so that publishing does not wait for a connection.
pub async fn publish(
    url: &Url,
    session_timeout: Duration,
    leading_term: impl Fn() -> Option<u64>,
    info: impl Fn() -> MasterInfo,
) {
    let mut last_error = None;
    loop {
        let client = url.ensemble.connect_with_retry(session_timeout).await;
        let lost = session_lost(client.clone());
        let mut publisher = Publisher { url, client, leading_term: &leading_term, entry: None };
        let work = async {
            loop {
                let result = match leading_term() {
                    Some(term) => publisher.lead(term, &info()).await,
                    None => publisher.follow().await,
                };
                if let Err(error) = &result {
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
            () = lost => tracing::warn!(%url, "lost the ZooKeeper session"),
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// The publisher's state within one ZooKeeper session.
struct Publisher<'a, F> {
    url: &'a Url,
    client: Client,
    leading_term: F,
    entry: Option<OwnEntry>,
}

#[derive(Clone, Copy)]
struct OwnEntry {
    term: u64,
    sequence: i64,
}

impl<F: Fn() -> Option<u64>> Publisher<'_, F> {
    /// Publishes an entry for `term`, then waits for the entries or the leadership to change.
    async fn lead(&mut self, term: u64, info: &MasterInfo) -> Result<(), Error> {
        // Each term gets a new entry, because v0 schedulers subscribe again only when the entry changes.
        let own = match self.entry.filter(|entry| entry.term == term) {
            Some(entry) => entry.sequence,
            None => self.create(term, info).await?,
        };
        let listed = match self.client.list_and_watch_children(&self.url.path).await {
            Ok((children, watcher)) => Some((entry::sequences(&children), watcher)),
            Err(Error::NoNode) => None,
            Err(error) => return Err(error),
        };
        let Some((sequences, watcher)) = listed.filter(|(all, _)| all.contains(&own)) else {
            self.entry = None;
            sleep(RETRY_INTERVAL / 4).await;
            return Ok(());
        };
        // The lowest entry is deleted last, so that no stale entry leads in between.
        for sequence in sequences.into_iter().rev().filter(|sequence| *sequence < own) {
            self.remove_predecessor(sequence, term, info).await?;
        }
        let deposed = async {
            while (self.leading_term)() == Some(term) {
                sleep(POLL_INTERVAL).await;
            }
        };
        // Dropping a pending watcher sends removeWatches, on which ZooKeeper 3.4 closes the connection.
        let changed = tokio::spawn(watcher.changed());
        tokio::select! {
            _ = changed => {}
            () = deposed => {}
        }
        Ok(())
    }

    async fn create(&mut self, term: u64, info: &MasterInfo) -> Result<i64, Error> {
        let (prefix, data) = (self.url.child(entry::PREFIX), protocol::json::to_vec(info));
        let mode = CreateMode::EphemeralSequential;
        let sequence = self.url.ensemble.create(&self.client, &prefix, &data, mode).await?;
        self.entry = Some(OwnEntry { term, sequence });
        tracing::info!(url = %self.url, sequence, term, "published the leader in ZooKeeper");
        Ok(sequence)
    }

    async fn remove_predecessor(
        &self,
        sequence: i64,
        term: u64,
        info: &MasterInfo,
    ) -> Result<(), Error> {
        let path = self.url.child(&entry::name(sequence));
        let owner = match self.client.get_data(&path).await {
            Ok((data, _)) => entry::parse(&data),
            Err(Error::NoNode) => return Ok(()),
            Err(Error::NoAuth) => None,
            Err(error) => return Err(error),
        };
        if owner.is_none_or(|owner| owner.id != info.id) {
            tracing::warn!(
                path,
                "an entry of a different cluster precedes this leader in ZooKeeper, and clients follow it; \
                 stop that cluster's masters or use another --zk path"
            );
        } else if (self.leading_term)() == Some(term) {
            self.delete(sequence).await?;
        }
        Ok(())
    }

    /// Waits for leadership, and withdraws this master's entry if it does not return in time.
    async fn follow(&mut self) -> Result<(), Error> {
        let since = Instant::now();
        while (self.leading_term)().is_none() {
            if let Some(entry) = self.entry.filter(|_| since.elapsed() >= WITHDRAW_DELAY) {
                self.delete(entry.sequence).await?;
                self.entry = None;
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn delete(&self, sequence: i64) -> Result<(), Error> {
        match self.client.delete(&self.url.child(&entry::name(sequence)), None).await {
            Err(Error::NoNode) => Ok(()),
            result => result,
        }
    }
}
