//! Sends membership changes and leadership transfers to the leader.

use anyhow::Context;
use protocol::quorum::ChangeRequest;
use protocol::quorum::change_request::Kind;

use super::{connect, show};
use crate::client::Address;
use crate::say::say;

pub(super) fn add(address: &Address) -> ChangeRequest {
    ChangeRequest { kind: Kind::Add.into(), address: address.to_string(), node_id: 0 }
}

pub(super) fn remove(node_id: u64) -> ChangeRequest {
    ChangeRequest { kind: Kind::Remove.into(), address: String::new(), node_id }
}

pub(super) fn replace(node_id: u64, address: &Address) -> ChangeRequest {
    ChangeRequest { kind: Kind::Replace.into(), address: address.to_string(), node_id }
}

pub(super) fn transfer(node_id: u64) -> ChangeRequest {
    ChangeRequest { kind: Kind::Transfer.into(), address: String::new(), node_id }
}

/// Sends a change to the leader and prints the resulting quorum.
pub(super) async fn request(
    masters: &[Address],
    change: ChangeRequest,
    json: bool,
) -> anyhow::Result<()> {
    let status = show::best(masters).await?;
    let leader = show::leader(&status).context("the quorum has no leader")?;
    if change.kind() == Kind::Transfer && change.node_id == status.leader {
        say(&format!("node {} is already the leader", change.node_id));
        return show::print(&status, json);
    }
    let mut request = tonic::Request::new(change);
    if let Some(reason) = crate::client::REASON.get() {
        request.metadata_mut().insert(platform_state::audit::REASON_HEADER, reason.parse()?);
    }
    let reply = connect(&leader)
        .await?
        .change(request)
        .await
        .map_err(|status| super::to_error(&status))?
        .into_inner();
    let status = reply.status.context("the leader's response has no status")?;
    show::print(&show::wait_for_leader(status).await?, json)
}

/// Transfers leadership to another voter, if there is one.
pub(in crate::verbs) async fn hand_over(masters: &[Address]) -> anyhow::Result<()> {
    let status = show::best(masters).await?;
    let successor = status.members.iter().find(|it| it.voter && it.node_id != status.leader);
    if let Some((leader, successor)) = show::leader(&status).zip(successor) {
        connect(&leader)
            .await?
            .change(transfer(successor.node_id))
            .await
            .map_err(|status| super::to_error(&status))?;
    }
    Ok(())
}
