//! Decides whether to serve a request, redirect it to the leader or return 503.

use http::Uri;
use protocol::v1::MasterInfo;
use statemachine::{Command, Rejection, Reply};

use super::body::ApiError;
use crate::leader::Caller;
use crate::quorum::leadership::Standing;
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

/// Has the leader of `term` decide a command that came in so many bytes.
///
/// # Errors
/// Leadership went, and the outcome is not known; inside, the command was rejected.
pub(crate) async fn ask(
    master: &Master,
    term: u64,
    (command, bytes): (impl Into<Command>, usize),
    caller: Caller,
) -> Result<Result<Reply, Rejection>, ApiError> {
    master.ask(term, command, bytes, caller).await.map_err(|_| lost())
}

/// Where clients reach the master that leads at `address`: as its operator says, once its first decision is known
/// here.
fn public(master: &Master, address: String) -> String {
    let cluster = &master.committed.load().state.cluster;
    let members = master.journal.status().members;
    let is_known = members.iter().any(|it| it.node == cluster.leader && it.address == address);
    cluster.public.as_ref().filter(|_| is_known).map_or(address, ToString::to_string)
}

/// Where the leader is for clients, as `host:port`.
pub(crate) fn leader(master: &Master) -> Result<String, ApiError> {
    match master.stand.now() {
        Standing::Leading(_) => Ok(master.config.public_address()),
        Standing::Following(address) => Ok(public(master, address)),
        other => Err(unavailable(other)),
    }
}

/// The leader as clients know it, if there is one. A follower does not know which domain it is in.
pub(crate) fn info(master: &Master) -> Option<MasterInfo> {
    let address = match master.stand.now() {
        Standing::Following(address) => address,
        Standing::Electing => return None,
        Standing::Leading(_) | Standing::Recovering | Standing::Stopped(_) => {
            return Some(master.info());
        }
    };
    let (host, port) = address.rsplit_once(':')?;
    let public = public(master, address.clone());
    let (hostname, _) = public.rsplit_once(':')?;
    Some(master.describe((host, port.parse().ok()?), hostname.to_owned()))
}

/// The answer to a call whose outcome is not known, because leadership went.
pub(crate) fn lost() -> ApiError {
    ApiError::Undecided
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
