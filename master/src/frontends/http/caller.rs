//! Identifies the sender of a request. An unauthenticated principal is recorded for auditing, and
//! never used for authorization.

use std::net::IpAddr;

use http::request::Parts;
use protocol::access::{authorization, user};
use statemachine::Principal;

use crate::auth::Rights;
use crate::leader::Caller;
use crate::service::caller::cut;
use crate::service::master::Master;

/// Where a request came from; the server puts it beside each.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer(pub(crate) IpAddr);

/// Who has proven to send a request; put beside those of whom that is asked.
#[derive(Clone, Debug)]
pub(crate) struct Proven(pub(super) Principal);

/// Who has proven to send this request, if anybody.
pub(crate) fn proven(parts: &Parts) -> Option<&Principal> {
    parts.extensions.get::<Proven>().map(|Proven(principal)| principal)
}

/// What the sender of a request may do.
pub(crate) fn rights(master: &Master, parts: &Parts) -> Rights {
    master.access.rights(proven(parts))
}

/// An operator: the user that its Basic credentials name, if it has any, and where it is.
pub(crate) fn operator(parts: &Parts) -> Caller {
    let origin = parts.extensions.get::<Peer>().map(|Peer(address)| address.to_canonical());
    let named = || user(authorization(&parts.headers)).map(|name| Principal::from(cut(&name)));
    Caller {
        principal: proven(parts).cloned().or_else(named),
        is_proven: proven(parts).is_some(),
        origin: origin.map(|address| address.to_string().into()),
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
    fn operators_are_who_they_say() {
        check("Basic b3BzOng=", Some("ops"));
        check("basic b3BzOng6eQ==", Some("ops"));
        check("Basic Ong=", None);
        check("Basic b3Bz", None);
        check("Bearer b3BzOng=", None);
        check("Basic", None);
    }
}
