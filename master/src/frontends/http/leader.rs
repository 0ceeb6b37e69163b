//! Decides whether to serve a request, redirect it to the leader or return 503.

use http::Uri;

use super::body::ApiError;
use crate::quorum::leadership::Standing;
use crate::service::leader_info::public;
use crate::service::master::Master;

/// The term in which this master leads; otherwise where to go, or to wait.
pub(crate) fn leading(master: &Master, uri: &Uri) -> Result<u64, ApiError> {
    match master.stand.now() {
        Standing::Leading(term) => Ok(term),
        Standing::Following(address) => {
            let path = uri.path_and_query().map_or("", |path| path.as_str());
            Err(ApiError::Elsewhere(format!("//{}{path}", public(master, address))))
        }
        other => Err(unavailable(other)),
    }
}

/// Whether reads are answered here. A journal that has stopped (a full disk) takes no decisions,
/// but where there is no other master nobody else takes any either, and what was decided can be read.
pub(crate) async fn readable(master: &Master, uri: &Uri) -> Result<(), ApiError> {
    let is_alone = || master.journal.status().members.len() <= 1;
    match leading(master, uri) {
        Ok(_) => confirm(master).await,
        Err(_) if matches!(master.stand.now(), Standing::Stopped(_)) && is_alone() => Ok(()),
        Err(refusal) => Err(refusal),
    }
}

/// Fails unless this master is certain to have no successor.
pub(crate) async fn confirm(master: &Master) -> Result<(), ApiError> {
    master.journal.read_barrier().await.map_err(|_| unavailable(Standing::Electing))
}

/// Where the leader is for clients, as `host:port`.
pub(crate) fn leader(master: &Master) -> Result<String, ApiError> {
    match master.stand.now() {
        Standing::Leading(_) => Ok(master.config.public_address()),
        Standing::Following(address) => Ok(public(master, address)),
        other => Err(unavailable(other)),
    }
}

fn unavailable(standing: Standing) -> ApiError {
    ApiError::Unavailable(match standing {
        Standing::Recovering => "Master has not finished recovery".to_owned(),
        Standing::Stopped(reason) => format!("This master cannot commit changes: {reason}"),
        Standing::Leading(_) | Standing::Following(_) | Standing::Electing => {
            "No leader elected".to_owned()
        }
    })
}
