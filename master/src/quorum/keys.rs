//! Copies encryption keys between the members of the quorum.
//!
//! No master returns a key to a caller. Each one sends its keys to the addresses of the members, after checking their
//! incarnations, on a call that is authenticated like Raft's. A key therefore reaches only those who get the journal.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use journal::MemberStatus;
use keyring::Keyring;
use protocol::quorum::Frame;
use protocol::rpc::{self, Channel, ConnectOptions};
use serde::{Deserialize, Serialize};
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

/// Marks an `Ask` whose body is a list of keys, which may be empty, instead of a journal message.
pub(super) const HEADER: &str = "mesolith-keys";
const TIMEOUT: Duration = Duration::from_secs(3);

/// The response to a list of keys.
#[derive(Debug, Serialize, Deserialize)]
struct Held {
    incarnation: String,
    ids: BTreeSet<u64>,
}

/// Stores the keys that another master has sent.
pub(super) async fn receive(
    keyring: &Keyring,
    incarnation: String,
    body: Bytes,
) -> Result<Frame, Status> {
    if !body.is_empty() {
        let keyring = keyring.clone();
        let stored =
            tokio::task::spawn_blocking(move || keyring.import(&String::from_utf8_lossy(&body)));
        let stored = stored.await.map_err(|error| Status::unavailable(error.to_string()))?;
        let count = stored.map_err(|error| Status::failed_precondition(error.to_string()))?;
        tracing::info!(count, "received encryption keys");
    }
    let body = serde_json::to_vec(&Held { incarnation, ids: keyring.ids() }).unwrap_or_default();
    Ok(Frame { body: body.into() })
}

/// The connections on which this master sends keys.
#[derive(Debug)]
pub(crate) struct KeySender {
    options: ConnectOptions,
    channels: Mutex<BTreeMap<String, Channel>>,
}

impl KeySender {
    pub(crate) fn new(options: ConnectOptions) -> Self {
        Self { options, channels: Mutex::default() }
    }

    /// Sends the master with this address and incarnation the keys that it lacks, and returns the ids of those that it then has.
    pub(crate) async fn send(
        &self,
        keyring: &Keyring,
        member: (&str, &str),
    ) -> Result<BTreeSet<u64>, Status> {
        let held = self.ask(member, Bytes::new()).await?;
        let missing = keyring.export(&held);
        if missing.is_empty() {
            return Ok(held);
        }
        self.ask(member, Bytes::copy_from_slice(missing.as_bytes())).await
    }

    /// Closes the connections to former members.
    pub(crate) fn retain(&self, members: &[MemberStatus]) {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        channels.retain(|address, _| members.iter().any(|it| it.address == *address));
    }

    fn channel(&self, address: &str) -> Result<Channel, Status> {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(channel) = channels.get(address) {
            return Ok(channel.clone());
        }
        let channel =
            rpc::channel(address, &self.options).map_err(|it| Status::internal(it.to_string()))?;
        Ok(channels.entry(address.to_owned()).or_insert(channel).clone())
    }

    async fn ask(
        &self,
        (address, incarnation): (&str, &str),
        body: Bytes,
    ) -> Result<BTreeSet<u64>, Status> {
        let mut client = rpc::quorum_client(self.channel(address)?);
        let mut request = Request::new(Frame { body });
        request.metadata_mut().insert(HEADER, MetadataValue::from_static("1"));
        let response = tokio::time::timeout(TIMEOUT, client.ask(request)).await;
        let frame = response.map_err(|_| Status::deadline_exceeded("no response"))??.into_inner();
        let held = serde_json::from_slice::<Held>(&frame.body).ok();
        let held = held.filter(|it| it.incarnation == incarnation);
        held.map(|it| it.ids).ok_or_else(|| Status::not_found("another master has this address"))
    }
}
