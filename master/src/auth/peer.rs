//! Authentication by client certificate, on a master that has `--node-dir`.
//!
//! The listener writes the holder of a connection's certificate into a header of each request, and removes that header
//! from what clients send. A follower forwards it to the leader with all other headers.

use http::header::{AUTHORIZATION, VIA};
use http::{HeaderMap, HeaderName};
use pki::{NODE_PREFIX, Peer};
use protocol::access::Rights;
use statemachine::Principal;

use super::{Access, Permissions, Realm, Unauthenticated};

const PEER: HeaderName = HeaderName::from_static("mesolith-peer");

/// Records who has sent a request. A master that forwards one names the sender, and never lends its own identity.
pub(crate) fn mark(headers: &mut HeaderMap, connected: Option<&Peer>) {
    let sender = match connected {
        Some(Peer::Master(_)) if headers.contains_key(VIA) => of(headers).map(|it| match it {
            Peer::Master(name) => Peer::Agent(name),
            other => other,
        }),
        other => other.cloned(),
    };
    match sender.and_then(|it| it.to_string().parse().ok()) {
        Some(value) => headers.insert(PEER, value),
        None => headers.remove(PEER),
    };
}

/// Returns the holder of the certificate with which a request was sent.
pub(crate) fn of(headers: &HeaderMap) -> Option<Peer> {
    Peer::parse(headers.get(PEER)?.to_str().ok()?)
}

/// Returns whether another master has sent a request on its own behalf.
pub(crate) fn is_master(headers: &HeaderMap) -> bool {
    matches!(of(headers), Some(Peer::Master(_)))
}

/// Returns the name of the node that a principal stands for.
pub(crate) fn node_name(principal: Option<&Principal>) -> Option<&str> {
    principal?.strip_prefix(NODE_PREFIX)
}

impl Access {
    /// Requires authentication in every realm. Agents without a certificate keep their previous rules, if they are accepted.
    pub(crate) fn with_certificates(mut self, accepts_unmanaged_agents: bool) -> Self {
        self.authenticated_realms.extend([Realm::ReadOnly, Realm::ReadWrite, Realm::Scheduler]);
        self.authenticated_realms.extend((!accepts_unmanaged_agents).then_some(Realm::Agents));
        Self { is_managed: true, accepts_unmanaged_agents, ..self }
    }

    /// Returns whether this master has `--node-dir`.
    pub(crate) fn is_managed(&self) -> bool {
        self.is_managed
    }

    /// Returns what an agent may register with. The ACLs apply only to one that has not joined yet, as they did before.
    pub(crate) fn agent_permissions(&self, principal: Option<&Principal>) -> Permissions {
        let acls = self.security.acls().filter(|_| node_name(principal).is_none());
        Permissions(Rights::new(acls, principal.map(|it| it.0.clone())))
    }

    /// Returns the result of authentication, unless the other authenticators decide it. A node's certificate counts
    /// only for agents, and a person's only without an `Authorization` header.
    pub(super) fn by_certificate(
        &self,
        realm: Realm,
        headers: &HeaderMap,
    ) -> Option<Result<Option<Principal>, Unauthenticated>> {
        if !self.is_managed {
            return None;
        }
        let peer = of(headers).filter(|peer| match peer {
            Peer::User(_) => realm != Realm::Agents && !headers.contains_key(AUTHORIZATION),
            Peer::Master(_) | Peer::Agent(_) => realm == Realm::Agents,
        });
        match peer {
            Some(peer) => Some(Ok(Some(peer.principal().as_str().into()))),
            None if realm == Realm::Agents && !self.accepts_unmanaged_agents => {
                Some(Err(Unauthenticated(realm)))
            }
            None => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_forwarding_master_can_name_the_sender() {
        for (connected, is_forwarded, claimed, expected) in [
            ("", true, "user admin", ""),
            ("agent a", true, "user admin", "agent a"),
            ("master m", false, "user admin", "master m"),
            ("master m", true, "user admin", "user admin"),
            ("master m", true, "master n", "agent n"),
            ("master m", true, "", ""),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(PEER, claimed.parse().expect("a value"));
            if is_forwarded {
                headers.insert(VIA, "1.1 mesolith".parse().expect("a value"));
            }
            mark(&mut headers, Peer::parse(connected).as_ref());
            assert_eq!(of(&headers), Peer::parse(expected), "{connected} {claimed}");
        }
    }
}
