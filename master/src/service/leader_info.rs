//! Describes the current leader to clients.

use protocol::v1::MasterInfo;

use super::master::Master;
use crate::quorum::leadership::LeaderStatus;

/// Maps the leader's quorum address to the address that it advertises to clients.
pub(crate) fn public(master: &Master, address: String) -> String {
    let cluster = &master.committed.load().state.cluster;
    let members = master.journal.status().members;
    let is_known = members.iter().any(|it| it.node == cluster.leader && it.address == address);
    cluster.public.as_ref().filter(|_| is_known).map_or(address, ToString::to_string)
}

/// Returns the leader's `MasterInfo`. On a follower it lacks the fault domain.
pub(crate) fn info(master: &Master) -> Option<MasterInfo> {
    let address = match master.leadership.now() {
        LeaderStatus::Following(address) => address,
        LeaderStatus::Electing => return None,
        LeaderStatus::Leading(_) | LeaderStatus::Recovering | LeaderStatus::Stopped(_) => {
            return Some(master.info());
        }
    };
    let (host, port) = protocol::address::split(&address)?;
    let public = public(master, address.clone());
    let (hostname, _) = protocol::address::split(&public)?;
    Some(master.describe((host, port), hostname.to_owned()))
}
