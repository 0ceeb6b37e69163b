//! Identifies the sender of a request. An unauthenticated principal is recorded for auditing, and
//! never used for authorization.

use std::net::IpAddr;
use std::sync::Arc;

use http::request::Parts;
use protocol::access::{authorization, user};
use statemachine::Principal;

use crate::auth::Permissions;
use crate::leader::Caller;
use crate::service::caller::cut;
use crate::service::master::Master;

/// The header in which a follower passes its client's IP address to the leader.
pub(crate) const CLIENT: &str = "mesolith-client";

/// The client's IP address. The server adds it to the extensions of each request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer(pub(crate) IpAddr);

/// The authenticated principal, in the extensions of a request whose realm requires authentication.
#[derive(Clone, Debug)]
pub(crate) struct Authenticated(pub(super) Principal);

/// The reason that the client gave, in the extensions of an admitted request. Secrets in it are masked.
#[derive(Clone, Debug)]
pub(super) struct Reason(pub(super) Arc<str>);

/// Returns the authenticated principal of a request, if any.
pub(crate) fn authenticated(parts: &Parts) -> Option<&Principal> {
    parts.extensions.get::<Authenticated>().map(|Authenticated(principal)| principal)
}

/// Returns the address of a request's connection.
pub(crate) fn peer(parts: &Parts) -> Option<IpAddr> {
    parts.extensions.get::<Peer>().map(|Peer(address)| address.to_canonical())
}

/// Returns the permissions of a request's sender.
pub(crate) fn permissions(master: &Master, parts: &Parts) -> Permissions {
    master.access.permissions(authenticated(parts))
}

/// Identifies an operator by the user name in its Basic credentials, if any, and by its address.
pub(crate) fn operator(parts: &Parts) -> Caller {
    let client = parts.headers.get(CLIENT).and_then(|it| it.to_str().ok()?.parse::<IpAddr>().ok());
    // Any client can send the header, so the address of the connection is recorded as well.
    let origin = peer(parts)
        .map(|peer| client.map_or_else(|| peer.to_string(), |it| format!("{it} via {peer}")));
    let named = || user(authorization(&parts.headers)).map(|name| Principal::from(cut(&name)));
    Caller {
        principal: authenticated(parts).cloned().or_else(named),
        is_proven: authenticated(parts).is_some(),
        origin: origin.map(Into::into),
        reason: parts.extensions.get::<Reason>().map(|Reason(text)| text.clone()),
    }
}

#[cfg(test)]
mod tests {
    use http::header::AUTHORIZATION;

    use super::*;

    fn check(authorization: &str, expected: Option<&str>) {
        let request = http::Request::post("/").header(AUTHORIZATION, authorization).body(());
        let mut parts = request.expect("a request").into_parts().0;
        parts.extensions.insert(Peer("::ffff:10.0.0.7".parse().expect("an address")));
        let caller = operator(&parts);
        assert_eq!(caller.principal.as_deref(), expected, "{authorization}");
        assert_eq!(caller.origin.as_deref(), Some("10.0.0.7"));
    }

    #[test]
    fn an_unauthenticated_operator_is_recorded_under_its_claimed_name() {
        check("Basic b3BzOng=", Some("ops"));
        check("basic b3BzOng6eQ==", Some("ops"));
        check("Basic Ong=", None);
        check("Basic b3Bz", None);
        check("Bearer b3BzOng=", None);
        check("Basic", None);
    }
}
