//! `ZooKeeperState`: versioned variables with compare-and-swap. Operations run in the order of submission.

mod promise;
mod storage;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use zookeeper::Ensemble;

pub(crate) use promise::{Outcome, Promise};
use storage::Storage;

use crate::runtime;

/// A variable as Mesos stores it (`mesos.internal.state.Entry`). All fields are written, even if empty.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Entry {
    #[prost(string, required, tag = "1")]
    pub(crate) name: String,
    /// The version, which changes on every store.
    #[prost(bytes = "vec", required, tag = "2")]
    pub(crate) uuid: Vec<u8>,
    #[prost(bytes = "vec", required, tag = "3")]
    pub(crate) value: Vec<u8>,
}

pub(crate) enum Operation {
    Fetch(String),
    Store(Arc<Entry>),
    Expunge(Arc<Entry>),
    Names,
}

#[derive(Clone)]
pub(crate) enum Value {
    Variable(Arc<Entry>),
    /// A store has lost to a concurrent writer.
    Conflict,
    Expunged(bool),
    Names(Vec<String>),
}

pub(crate) struct State(UnboundedSender<(Operation, Arc<Promise>)>);

impl State {
    pub(crate) fn open(ensemble: Ensemble, session_timeout: Duration, znode: &str) -> Result<Self> {
        let mut storage = Storage::new(ensemble, session_timeout, znode);
        let (sender, mut queue) = unbounded_channel();
        let state = Self(sender);
        runtime::spawn(async move {
            while let Some((operation, promise)) = queue.recv().await {
                promise.complete(storage.execute(&operation, &promise).await);
            }
        })?;
        Ok(state)
    }

    pub(crate) fn submit(&self, operation: Operation) -> Arc<Promise> {
        let promise = Arc::new(Promise::default());
        if self.0.send((operation, promise.clone())).is_err() {
            promise.complete(Outcome::Failed("the ZooKeeper client has stopped".to_owned()));
        }
        promise
    }
}
