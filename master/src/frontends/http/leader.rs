//! Decides whether to serve a request, redirect it to the leader or return 503.

use std::sync::atomic::Ordering;

use http::Uri;

use super::body::ApiError;
use crate::quorum::leadership::LeaderStatus;
use crate::service::leader_info::public;
use crate::service::master::Master;

/// Returns the term in which this master leads, or else a redirect or 503.
pub(crate) fn leading(master: &Master, uri: &Uri) -> Result<u64, ApiError> {
    match master.leadership.now() {
        LeaderStatus::Leading(term) => Ok(term),
        LeaderStatus::Following(address) => {
            let path = uri.path_and_query().map_or("", |path| path.as_str());
            Err(ApiError::Redirect(format!("//{}{path}", public(master, address))))
        }
        other => Err(unavailable(other)),
    }
}

/// Checks whether this master may serve reads. A single master whose journal has stopped (a full disk) may: no other
/// master can commit, so its state is current.
pub(crate) async fn readable(master: &Master, uri: &Uri) -> Result<(), ApiError> {
    let is_alone = || master.journal.status().members.len() <= 1;
    match leading(master, uri) {
        Ok(_) => confirm(master).await,
        Err(_) if matches!(master.leadership.now(), LeaderStatus::Stopped(_)) && is_alone() => {
            Ok(())
        }
        Err(error) => Err(error),
    }
}

/// Fails unless this master is certain to have no successor.
pub(crate) async fn confirm(master: &Master) -> Result<(), ApiError> {
    master.journal.read_barrier().await.map_err(|_| unavailable(LeaderStatus::Electing))
}

/// Returns the leader's public `host:port`.
pub(crate) fn leader(master: &Master) -> Result<String, ApiError> {
    match master.leadership.now() {
        LeaderStatus::Leading(_) => Ok(master.config.public_address()),
        LeaderStatus::Following(address) => Ok(public(master, address)),
        other => Err(unavailable(other)),
    }
}

/// Fails if this master has left the quorum, so that its state receives no further change, such as a revocation.
pub(crate) fn check_membership(master: &Master) -> Result<(), ApiError> {
    let is_member = || {
        let status = master.journal.status();
        status.members.iter().any(|it| it.node == status.node)
    };
    let has_left = match master.leadership.now() {
        LeaderStatus::Leading(_) => false,
        // A follower does not always receive the entry that removes it, but the leader then rejects its node.
        LeaderStatus::Electing if master.access.is_rejected_node.load(Ordering::Relaxed) => true,
        _ => !is_member(),
    };
    if has_left {
        let cause = "This master is not a member of the quorum; use another";
        return Err(ApiError::Unavailable(cause.to_owned()));
    }
    Ok(())
}

fn unavailable(leader_status: LeaderStatus) -> ApiError {
    ApiError::Unavailable(match leader_status {
        LeaderStatus::Recovering => "Master has not finished recovery".to_owned(),
        LeaderStatus::Stopped(reason) => format!("This master cannot commit changes: {reason}"),
        LeaderStatus::Leading(_) | LeaderStatus::Following(_) | LeaderStatus::Electing => {
            "No leader elected".to_owned()
        }
    })
}
