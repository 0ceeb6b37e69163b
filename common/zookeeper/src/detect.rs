//! Reads the published leader, once or continuously.

use std::future::pending;

use tokio::sync::watch;
use tokio::time::sleep;
use zookeeper_client::{Client, Error};

use crate::ensemble::{DEFAULT_SESSION_TIMEOUT, RETRY_INTERVAL, session_lost};
use crate::entry;
use crate::url::Url;

/// A failure to read the leader's entry.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// ZooKeeper is unreachable or rejected the request.
    #[error(transparent)]
    ZooKeeper(#[from] Error),
    /// The path has no entry.
    #[error("no leader is published there; start the masters with --zk")]
    NoLeader,
    /// The lowest entry has no usable address.
    #[error("{0} does not contain a valid MasterInfo")]
    InvalidEntry(String),
}

/// Returns the `host:port` addresses of the published leader, at least one.
pub async fn lookup(url: &Url) -> Result<Vec<String>, LookupError> {
    read_leader(&url.ensemble.connect(DEFAULT_SESSION_TIMEOUT).await?, url).await
}

async fn read_leader(client: &Client, url: &Url) -> Result<Vec<String>, LookupError> {
    loop {
        let children = match client.list_children(&url.path).await {
            Err(Error::NoNode) => Vec::new(),
            children => children?,
        };
        let name = entry::name(*entry::sequences(&children).first().ok_or(LookupError::NoLeader)?);
        let (data, _) = match client.get_data(&url.child(&name)).await {
            // A new leader has replaced the entry since it was listed.
            Err(Error::NoNode) => continue,
            node => node?,
        };
        let addresses = entry::parse(&data).map(|info| entry::addresses(&info));
        return addresses.filter(|all| !all.is_empty()).ok_or(LookupError::InvalidEntry(name));
    }
}

/// Follows the published leader. The last known leader is retained while ZooKeeper is down.
#[derive(Clone, Debug)]
pub struct Detector(watch::Receiver<Vec<String>>);

impl Detector {
    /// Starts watching on the current Tokio runtime, until the last clone is dropped.
    pub fn spawn(url: Url) -> Self {
        let (sender, receiver) = watch::channel(Vec::new());
        tokio::spawn(async move {
            tokio::select! {
                () = sender.closed() => {}
                () = follow(&url, &sender) => {}
            }
        });
        Self(receiver)
    }

    /// Returns the `host:port` addresses of the last known leader; none before the first is detected.
    pub fn addresses(&mut self) -> Vec<String> {
        self.0.borrow_and_update().clone()
    }

    /// Waits for a leader other than the one that [`Self::addresses`] last returned.
    pub async fn changed(&mut self) {
        if self.0.changed().await.is_err() {
            pending::<()>().await;
        }
    }
}

async fn follow(url: &Url, leader: &watch::Sender<Vec<String>>) {
    let mut last_error = None;
    loop {
        let client = url.ensemble.connect_with_retry(DEFAULT_SESSION_TIMEOUT).await;
        let work = async {
            loop {
                let error = read_and_wait(&client, url, leader).await.err();
                if let Some(error) = &error {
                    if last_error.as_ref() != Some(error) {
                        tracing::warn!(%url, %error, "cannot read the leader from ZooKeeper; retrying");
                    }
                    sleep(RETRY_INTERVAL).await;
                }
                last_error = error;
            }
        };
        tokio::select! {
            () = work => {}
            () = session_lost(client.clone()) => tracing::warn!(%url, "lost the ZooKeeper session"),
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Reads the leader, then waits for the entries to change.
async fn read_and_wait(
    client: &Client,
    url: &Url,
    leader: &watch::Sender<Vec<String>>,
) -> Result<(), LookupError> {
    let (_, watcher) = match client.list_and_watch_children(&url.path).await {
        Err(Error::NoNode) => return Err(LookupError::NoLeader),
        listed => listed?,
    };
    match read_leader(client, url).await {
        Ok(addresses) if *leader.borrow() == addresses => {}
        Ok(addresses) => {
            tracing::info!(%url, ?addresses, "detected the leader in ZooKeeper");
            leader.send_replace(addresses);
        }
        Err(LookupError::NoLeader) => tracing::info!(%url, "no leader is published in ZooKeeper"),
        Err(error) => return Err(error),
    }
    watcher.changed().await;
    Ok(())
}
