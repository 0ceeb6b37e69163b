//! Applies a server's exposure to its connections and requests.

use std::io;
use std::sync::Arc;

use http::Request;
use nix::unistd::geteuid;
use tokio::net::TcpStream;

use super::{Audience, Exposure, pages, socket_owner};

/// Admits the connections of one server.
#[derive(Clone, Debug)]
pub struct Gate {
    audience: Audience,
    /// The users that a restricted server serves.
    owners: Vec<u32>,
    hostname: Option<Arc<str>>,
}

/// The verdict on one connection.
#[derive(Clone, Debug, Default)]
pub struct Admission {
    /// Why the user at the other end is not served.
    rejection: Option<Arc<str>>,
    is_restricted: bool,
    /// Whether a web page could have opened the connection by DNS rebinding, and would need no credentials.
    checks_host: bool,
    hostname: Option<Arc<str>>,
}

impl Gate {
    /// Creates the gate of a server that browsers may also address as `hostname`.
    pub fn new(exposure: &Exposure, hostname: Option<&str>) -> Self {
        let sudoer = std::env::var("SUDO_UID").ok().and_then(|uid| uid.parse().ok());
        let owners = [0, geteuid().as_raw()].into_iter().chain(sudoer).collect();
        Self { audience: exposure.audience, owners, hostname: hostname.map(Into::into) }
    }

    /// Identifies the user of a TCP connection. Call it right after `accept`, since a closed socket has no owner.
    pub fn admit(&self, stream: &TcpStream) -> Admission {
        let is_loopback = stream.local_addr().is_ok_and(|it| it.ip().to_canonical().is_loopback());
        self.admit_user(is_loopback, || socket_owner::of_peer(stream))
    }

    /// Identifies the user of a connection to a Unix socket.
    pub fn admit_unix(&self, stream: &tokio::net::UnixStream) -> Admission {
        self.admit_user(false, || Ok(stream.peer_cred()?.uid()))
    }

    fn admit_user(&self, is_loopback: bool, user: impl FnOnce() -> io::Result<u32>) -> Admission {
        let is_restricted = self.audience == Audience::Owner;
        let cause = match is_restricted.then(user) {
            Some(Ok(uid)) if !self.owners.contains(&uid) => Some(format!("not uid {uid}")),
            Some(Err(error)) => Some(format!("and cannot identify this client's user: {error}")),
            Some(Ok(_)) | None => None,
        };
        let rejection = cause.map(|cause| {
            format!(
                "Without authentication, this server serves only the user who started it, {cause}. \
                 To serve others, enable authentication or start it with --allow-unauthenticated"
            )
        });
        Admission {
            rejection: rejection.map(Into::into),
            is_restricted,
            checks_host: is_restricted || (is_loopback && self.audience == Audience::Anonymous),
            hostname: self.hostname.clone(),
        }
    }
}

impl Admission {
    /// Returns the reason if the connection's user is not served.
    pub fn rejection(&self) -> Option<&Arc<str>> {
        self.rejection.as_ref()
    }

    /// Rejects a request of another user or of a foreign web page.
    pub fn check<B>(&self, request: &Request<B>) -> Result<(), &str> {
        match &self.rejection {
            _ if request.uri().path() == pages::HEALTH => Ok(()),
            Some(rejection) => Err(rejection),
            None => self.check_page(request),
        }
    }

    /// Rejects a request of a foreign web page.
    pub fn check_page<B>(&self, request: &Request<B>) -> Result<(), &'static str> {
        if self.checks_host {
            pages::check_host(request, self.hostname.as_deref())?;
        }
        if self.is_restricted {
            pages::check_origin(request)?;
        }
        pages::check_cross_site(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admit(audience: Audience, is_loopback: bool, user: io::Result<u32>) -> Admission {
        let gate = Gate { audience, owners: vec![0, 1000], hostname: Some("dev".into()) };
        gate.admit_user(is_loopback, || user)
    }

    fn is_served(admission: &Admission, line: &str, headers: &str) -> bool {
        let (method, uri) = line.split_once(' ').expect("a method and a path");
        let mut request = Request::builder().method(method).uri(uri);
        for (name, value) in headers.split(' ').filter_map(|it| it.split_once('=')) {
            request = request.header(name, value);
        }
        admission.check(&request.body(()).expect("a request")).is_ok()
    }

    #[test]
    fn other_and_unknown_users_get_only_the_health() {
        assert!(is_served(&admit(Audience::Owner, true, Ok(1000)), "GET /state", ""));
        assert!(is_served(&admit(Audience::Anonymous, true, Ok(1001)), "GET /state", ""));
        for user in [Ok(1001), Err(io::ErrorKind::NotFound.into())] {
            let admission = admit(Audience::Owner, true, user);
            assert!(!is_served(&admission, "GET /state", ""));
            assert!(is_served(&admission, "GET /health", ""));
        }
    }

    #[test]
    fn a_page_reaches_the_loopback_interface_only_under_the_names_of_the_server() {
        for audience in [Audience::Owner, Audience::Anonymous] {
            let local = admit(audience, true, Ok(0));
            let get = |it, host, header| is_served(it, "GET /", &format!("host={host} {header}=x"));
            for host in ["127.0.0.1:5050", "[::1]:5050", "LOCALHOST", "a.localhost:1", "dev:5050"] {
                assert!(get(&local, host, "accept-language"), "{host}");
            }
            let others = [
                admit(Audience::Anonymous, false, Ok(0)),
                admit(Audience::Authenticated, true, Ok(0)),
            ];
            for host in ["page.test:5050", "localhost.page.test", "127.0.0.1.page.test", ""] {
                assert!(!get(&local, host, "origin") && !get(&local, host, "accept-language"));
                assert!(get(&local, host, "accept"), "{host}");
                assert!(others.iter().all(|it| get(it, host, "origin")), "{host}");
            }
        }
    }

    #[test]
    fn foreign_pages_can_only_link_to_a_restricted_server() {
        let (restricted, open) =
            (admit(Audience::Owner, true, Ok(0)), admit(Audience::Anonymous, true, Ok(0)));
        for (line, headers, expected) in [
            ("GET /state?jsonp=f", "", [true, true]),
            ("GET /state?jsonp=f", "sec-fetch-site=same-origin", [true, true]),
            ("GET /", "sec-fetch-site=none sec-fetch-dest=document", [true, true]),
            ("GET /", "sec-fetch-site=cross-site sec-fetch-dest=document", [true, true]),
            ("POST /teardown", "origin=http://localhost:1", [true, true]),
            ("GET /", "sec-fetch-site=cross-site sec-fetch-dest=iframe", [false, true]),
            ("GET /state?jsonp=f", "sec-fetch-site=same-site", [false, true]),
            ("GET /state?jsonp=f", "referer=http://localhost:2/a", [false, true]),
            ("POST /api/v1", "origin=null content-type=application/json", [false, true]),
            ("GET /state?jsonp=f", "sec-fetch-site=cross-site", [false, false]),
            ("POST /teardown", "origin=http://localhost:2", [false, false]),
        ] {
            let headers = format!("host=localhost:1 {headers}");
            let found = [&restricted, &open].map(|it| is_served(it, line, &headers));
            assert_eq!(found, expected, "{line} {headers}");
        }
    }
}
