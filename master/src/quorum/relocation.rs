//! Follows masters to new addresses, also when all move at once.
//!
//! A master whose address differs from its entry in the quorum announces itself to the others. They use the new address at
//! once, so that they can elect a leader, and the leader records it.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

use journal::{ChangeError, Journal, MemberStatus};
use protocol::quorum::change_request::Kind;
use protocol::quorum::{ChangeRequest, IdentifyRequest, Identity};
use protocol::rpc::{self, ConnectOptions};
use tonic::{Request, Status};

/// Turns a request to add a master into the announcement of a member.
pub(super) const HEADER: &str = "mesolith-relocated";

/// The addresses of the members that have moved, each after the one that the quorum had recorded.
#[derive(Clone, Debug, Default)]
pub(crate) struct Relocations(Arc<RwLock<BTreeMap<u64, (String, String)>>>);

impl Relocations {
    pub(super) fn address(&self, node: u64) -> Option<String> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).get(&node).map(|it| it.1.clone())
    }

    /// Prefers what the quorum has recorded since an announcement. The journal keeps its connections, so the entry stays.
    pub(crate) fn update(&self, members: &[MemberStatus]) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).retain(|node, entry| {
            let Some(member) = members.iter().find(|it| it.node == *node) else { return false };
            if entry.0 != member.address {
                *entry = (member.address.clone(), member.address.clone());
            }
            true
        });
    }

    /// Verifies that a member is at `address` and nowhere else, and uses that address from now on.
    pub(super) async fn accept(
        &self,
        journal: &Journal,
        options: &ConnectOptions,
        address: String,
    ) -> Result<(), Status> {
        let (found, status) = (identify(&address, options).await?, journal.status());
        let is_it =
            |it: &&MemberStatus| it.incarnation == found.incarnation && it.node == found.node_id;
        let member =
            status.members.iter().find(is_it).filter(|_| found.cluster_id == status.cluster_id);
        let member = member.ok_or_else(|| {
            Status::failed_precondition(format!("{address} is not a member of this quorum"))
        })?;
        let previous = self.address(member.node).unwrap_or_else(|| member.address.clone());
        if previous != address
            && identify(&previous, options)
                .await
                .is_ok_and(|it| it.incarnation == found.incarnation && it.address != found.address)
        {
            return Err(Status::failed_precondition(format!(
                "{address} is a copy of the master that runs at {previous}; stop it"
            )));
        }
        let entry = (member.address.clone(), address.clone());
        self.0.write().unwrap_or_else(PoisonError::into_inner).insert(member.node, entry);
        if member.address == address {
            return Ok(());
        }
        match journal.relocate(member.node, address).await {
            Ok(()) | Err(ChangeError::NotLeader(_)) => Ok(()),
            Err(error) => Err(Status::unavailable(error.to_string())),
        }
    }
}

async fn identify(address: &str, options: &ConnectOptions) -> Result<Identity, Status> {
    let channel = rpc::channel(address, options)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    let identity = rpc::quorum_client(channel).identify(IdentifyRequest {}).await;
    let unreachable = |error: Status| {
        Status::unavailable(format!("cannot reach a master at {address}: {}", error.message()))
    };
    Ok(identity.map_err(unreachable)?.into_inner())
}

/// Asks `master` to add the master at `own`, or to follow that member if it `has_moved`.
pub(crate) async fn announce(
    own: &str,
    has_moved: bool,
    master: &str,
    options: &ConnectOptions,
) -> Result<(), String> {
    let channel = rpc::channel(master, options).map_err(|error| error.to_string())?;
    let mut request =
        Request::new(ChangeRequest { kind: Kind::Add.into(), address: own.to_owned(), node_id: 0 });
    if has_moved {
        request.metadata_mut().insert(HEADER, 1.into());
    }
    rpc::quorum_client(channel)
        .change(request)
        .await
        .map(drop)
        .map_err(|status| status.message().to_owned())
}
