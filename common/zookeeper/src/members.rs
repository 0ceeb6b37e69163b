//! Lets masters that have only `--zk` and `--quorum` agree on the members of their Raft quorum.
//!
//! New masters register as candidates. The first that sees enough of them creates the persistent `members` znode.
//! ZooKeeper lets only one creation succeed, so every master reads the same list. The leader then keeps it current.

use std::time::Duration;

use tokio::time::sleep;
use zookeeper_client::{Client, CreateMode, Error};

use crate::ensemble::{RETRY_INTERVAL, session_lost};
use crate::entry;
use crate::url::Url;

// `log_replicas` is the only child of the path that every Mesos client skips.
const CANDIDATES: &str = "log_replicas/mesolith/candidates";
const MEMBERS: &str = "log_replicas/mesolith/members";
const RECORD_INTERVAL: Duration = Duration::from_secs(2);

enum Progress {
    Agreed(Vec<String>),
    Waiting(String),
}

/// Returns the path of the znode that lists the members.
pub fn members_path(url: &Url) -> String {
    url.child(MEMBERS)
}

/// Returns the recorded members, sorted. If there are none, waits for `count` candidates and records those.
pub async fn agree_on_members(
    url: &Url,
    session_timeout: Duration,
    own: &str,
    count: usize,
) -> Vec<String> {
    let mut logged = String::new();
    loop {
        let client = url.ensemble.connect_with_retry(session_timeout).await;
        let poll = async {
            loop {
                let reason = match try_agree(url, &client, own, count).await {
                    Ok(Progress::Agreed(members)) => return members,
                    Ok(Progress::Waiting(reason)) => reason,
                    Err(error) => format!("ZooKeeper error: {error}"),
                };
                if reason != logged {
                    tracing::warn!(%url, "waiting to form the quorum: {reason}");
                    logged = reason;
                }
                sleep(RETRY_INTERVAL / 2).await;
            }
        };
        tokio::select! {
            members = poll => return members,
            () = session_lost(client.clone()) => sleep(RETRY_INTERVAL).await,
        }
    }
}

async fn try_agree(url: &Url, client: &Client, own: &str, count: usize) -> Result<Progress, Error> {
    // A write goes through the ZooKeeper leader, so the reads after it are current.
    create(url, client, &format!("{CANDIDATES}/{own}"), "", CreateMode::Ephemeral).await?;
    loop {
        if let Some(members) = read(url, client).await? {
            return Ok(Progress::Agreed(members));
        }
        if !entry::sequences(&client.list_children(&url.path).await?).is_empty() {
            let reason = "another cluster has a leader at this path; stop its masters or use another --zk path";
            return Ok(Progress::Waiting(reason.to_owned()));
        }
        let mut candidates = client.list_children(&url.child(CANDIDATES)).await?;
        candidates.sort_unstable();
        let Some(members) = candidates.get(..count) else {
            let (found, list) = (candidates.len(), candidates.join(", "));
            return Ok(Progress::Waiting(format!(
                "{found} of {count} masters have started ({list})"
            )));
        };
        create(url, client, MEMBERS, &members.join(","), CreateMode::Persistent).await?;
    }
}

/// Keeps the recorded members current. `members` yields their addresses while this master leads. Never returns.
pub async fn record_members<F>(url: &Url, session_timeout: Duration, members: impl Fn() -> F)
where
    F: Future<Output = Option<Vec<String>>>,
{
    let mut last_error = None;
    loop {
        let client = url.ensemble.connect_with_retry(session_timeout).await;
        let poll = async {
            loop {
                if let Some(members) = members().await {
                    let error = write(url, &client, members).await.err();
                    if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                        tracing::warn!(%url, %error, "cannot record the members in ZooKeeper; retrying");
                    }
                    last_error = error;
                }
                sleep(RECORD_INTERVAL).await;
            }
        };
        tokio::select! {
            () = poll => {}
            () = session_lost(client.clone()) => sleep(RETRY_INTERVAL).await,
        }
    }
}

async fn write(url: &Url, client: &Client, mut members: Vec<String>) -> Result<(), Error> {
    members.sort_unstable();
    let data = members.join(",");
    match read(url, client).await? {
        Some(recorded) if recorded == members => Ok(()),
        Some(_) => client.set_data(&members_path(url), data.as_bytes(), None).await.map(drop),
        None => create(url, client, MEMBERS, &data, CreateMode::Persistent).await,
    }
}

async fn read(url: &Url, client: &Client) -> Result<Option<Vec<String>>, Error> {
    match client.get_data(&members_path(url)).await {
        Ok((data, _)) => {
            Ok(Some(String::from_utf8_lossy(&data).split(',').map(str::to_owned).collect()))
        }
        Err(Error::NoNode) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Creates a znode unless it exists.
async fn create(
    url: &Url,
    client: &Client,
    name: &str,
    data: &str,
    mode: CreateMode,
) -> Result<(), Error> {
    match url.ensemble.create(client, &url.child(name), data.as_bytes(), mode).await {
        Ok(_) | Err(Error::NodeExists) => Ok(()),
        Err(error) => Err(error),
    }
}
