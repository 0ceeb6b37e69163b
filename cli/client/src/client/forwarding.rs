//! Reaches the leader through a follower, if the client has no route to the leader.

use std::sync::{Mutex, MutexGuard, PoisonError};

use http::{Method, StatusCode};

use super::address::Address;
use super::http::{self as wire, HttpError, HttpResponse};

/// The header that asks a follower to forward a request.
const FORWARD: (&str, &str) = ("mesolith-forward", "1");

/// The unreachable leader, and the follower that reaches it.
fn detour() -> MutexGuard<'static, Option<(Address, Address)>> {
    static DETOUR: Mutex<Option<(Address, Address)>> = Mutex::new(None);
    DETOUR.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns where to send a streamed request for `leader`, with the header that a follower needs.
pub(super) fn route(leader: &Address) -> (Address, Option<(&'static str, &'static str)>) {
    match detour().as_ref().filter(|(unreachable, _)| unreachable == leader) {
        Some((_, follower)) => (follower.clone(), Some(FORWARD)),
        None => (leader.clone(), None),
    }
}

/// Sends a request to `address`. If that is unreachable, `referrer`, which has redirected to it, forwards this and later ones.
pub(super) async fn request(
    (address, referrer): (&Address, &Address),
    (method, path): (&Method, &str),
    headers: &[(&str, &str)],
    body: &[u8],
) -> Result<HttpResponse, HttpError> {
    let known = detour().take_if(|(leader, _)| leader == address).map(|it| it.1);
    let (follower, failure) = match known {
        Some(follower) => (follower, None),
        None => {
            match wire::request(address, (method.clone(), path), headers, body.to_vec()).await {
                Err(error) if address != referrer && !error.is_undecided() => {
                    (referrer.clone(), Some(error))
                }
                result => return result,
            }
        }
    };
    let reply = wire::request(
        &follower,
        (method.clone(), path),
        &[headers, &[FORWARD]].concat(),
        body.to_vec(),
    )
    .await?;
    match (reply.status(), failure) {
        // The follower has not forwarded it.
        (StatusCode::TEMPORARY_REDIRECT, Some(error)) => return Err(error),
        (StatusCode::TEMPORARY_REDIRECT | StatusCode::SERVICE_UNAVAILABLE, _) => {}
        _ => *detour() = Some((address.clone(), follower)),
    }
    Ok(reply)
}
