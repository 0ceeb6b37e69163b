//! Stores each variable in the znode `<root>/<name>`, and retries while ZooKeeper is unreachable.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use prost::Message;
use zookeeper::Ensemble;
use zookeeper_client::{Client, CreateMode, Error};

use super::{Entry, Operation, Outcome, Promise, Value};
use mesolith_framework::transport::Backoff;

/// ZooKeeper closes the connection on a request of 1 MiB. This leaves room for the request header and the ACL.
const PAYLOAD_BYTES_MAX: usize = (1 << 20) - 128;

pub(super) struct Storage {
    ensemble: Ensemble,
    session_timeout: Duration,
    /// Without a trailing slash, so empty for `/`.
    root: String,
    client: Option<Client>,
}

/// What the retries of one operation share, so that a write whose response was lost is not mistaken for a conflict.
struct Attempt {
    new_version: Vec<u8>,
    sent_delete: bool,
}

impl Storage {
    pub(super) fn new(ensemble: Ensemble, session_timeout: Duration, root: &str) -> Self {
        Self { ensemble, session_timeout, root: root.trim_end_matches('/').into(), client: None }
    }

    pub(super) async fn execute(&mut self, operation: &Operation, promise: &Promise) -> Outcome {
        let (verb, path) = match operation {
            Operation::Fetch(name) => ("get", format!("{}/{name}", self.root)),
            Operation::Store(entry) => ("set", format!("{}/{}", self.root, entry.name)),
            Operation::Expunge(entry) => ("remove", format!("{}/{}", self.root, entry.name)),
            Operation::Names if self.root.is_empty() => ("list", "/".to_owned()),
            Operation::Names => ("list", self.root.clone()),
        };
        let new_version = uuid::Uuid::new_v4().as_bytes().to_vec();
        let mut attempt = Attempt { new_version, sent_delete: false };
        let mut backoff = Backoff::default();
        while !promise.is_cancelled() {
            let error = match self.try_once(operation, &path, &mut attempt).await {
                Ok(value) => return Outcome::Ready(value),
                Err(error) => error.context(format!("cannot {verb} '{path}' in ZooKeeper")),
            };
            if !error.downcast_ref().is_some_and(is_transient) {
                return Outcome::Failed(format!("{error:#}"));
            }
            tokio::time::sleep(backoff.next(&error)).await;
        }
        Outcome::Cancelled
    }

    async fn try_once(
        &mut self,
        operation: &Operation,
        path: &str,
        attempt: &mut Attempt,
    ) -> Result<Value> {
        ensure!(path.len() <= PAYLOAD_BYTES_MAX, "the name is too long");
        let client = match self.client.take().filter(|it| !it.state().is_terminated()) {
            Some(client) => client,
            None => self.ensemble.connect(self.session_timeout).await?,
        };
        self.client = Some(client.clone());
        let uuid = attempt.new_version.clone();
        match operation {
            Operation::Fetch(name) => {
                let absent = Entry { name: name.clone(), uuid, value: Vec::new() };
                let entry = read(&client, path).await?.map_or(absent, |(entry, _)| entry);
                Ok(Value::Variable(Arc::new(entry)))
            }
            Operation::Store(entry) => {
                let new = Entry { uuid, ..Entry::clone(entry) };
                let stored = self.swap(&client, path, &entry.uuid, &new).await?;
                Ok(if stored { Value::Variable(Arc::new(new)) } else { Value::Conflict })
            }
            Operation::Expunge(entry) => Ok(Value::Expunged(match read(&client, path).await? {
                Some((current, version)) if current.uuid == entry.uuid => {
                    attempt.sent_delete = true;
                    was_applied(client.delete(path, Some(version)).await)?
                }
                Some(_) => false,
                None => attempt.sent_delete,
            })),
            Operation::Names => {
                let mut names = match client.list_children(path).await {
                    Err(Error::NoNode) => Vec::new(),
                    names => names?,
                };
                names.sort_unstable();
                Ok(Value::Names(names))
            }
        }
    }

    /// Writes `new` if the variable is absent or still has the `expected` version.
    async fn swap(
        &self,
        client: &Client,
        path: &str,
        expected: &[u8],
        new: &Entry,
    ) -> Result<bool> {
        let data = new.encode_to_vec();
        ensure!(data.len() + path.len() <= PAYLOAD_BYTES_MAX, "the variable exceeds 1 MiB");
        match read(client, path).await? {
            None => {
                was_applied(self.ensemble.create(client, path, &data, CreateMode::Persistent).await)
            }
            Some((current, version)) if current.uuid == expected => {
                was_applied(client.set_data(path, &data, Some(version)).await)
            }
            Some((current, _)) => Ok(current.uuid == new.uuid),
        }
    }
}

/// Returns a variable and its znode version.
async fn read(client: &Client, path: &str) -> Result<Option<(Entry, i32)>> {
    let (data, stat) = match client.get_data(path).await {
        Err(Error::NoNode) => return Ok(None),
        node => node?,
    };
    let entry = Entry::decode(&*data).ok().filter(|entry| entry.uuid.len() == 16);
    Ok(Some((entry.context("the znode does not contain a variable")?, stat.version)))
}

fn was_applied<T>(write: Result<T, Error>) -> Result<bool> {
    match write {
        Ok(_) => Ok(true),
        Err(Error::BadVersion | Error::NodeExists) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

fn is_transient(error: &Error) -> bool {
    use Error::{
        ClientClosed, ConnectionLoss, Custom, NoHosts, SessionExpired, SessionMoved, Throttled,
        Timeout,
    };
    // The client reports I/O errors as `Custom`.
    matches!(
        error,
        ClientClosed
            | ConnectionLoss
            | Custom(_)
            | NoHosts
            | SessionExpired
            | SessionMoved
            | Throttled
            | Timeout
    )
}
