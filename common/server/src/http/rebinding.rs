//! Protects a server on the loopback interface from DNS rebinding, with which any web page could reach it.

use std::net::IpAddr;

use http::header::{ACCEPT_LANGUAGE, HOST, ORIGIN, REFERER};
use http::uri::Authority;
use http::{HeaderMap, Uri};

/// Rejects a browser's request to a server that listens on the loopback address `ip`, unless it names the server by an
/// IP address, as `localhost` or by its `hostname`. Other clients choose their `Host` freely.
pub fn check(
    ip: IpAddr,
    hostname: Option<&str>,
    uri: &Uri,
    headers: &HeaderMap,
) -> Result<(), &'static str> {
    let is_browser =
        || [ORIGIN, REFERER, ACCEPT_LANGUAGE].iter().any(|it| headers.contains_key(it));
    if !ip.is_loopback() || !is_browser() {
        return Ok(());
    }
    let header = headers.get(HOST).and_then(|it| Authority::try_from(it.as_bytes()).ok());
    let authority = header.as_ref().or(uri.authority());
    let name = authority.map_or("", Authority::host).trim_end_matches('.').to_ascii_lowercase();
    let is_own = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || name.rsplit('.').next() == Some("localhost")
        || hostname.is_some_and(|it| it.eq_ignore_ascii_case(&name));
    if is_own {
        return Ok(());
    }
    Err(
        "Request rejected: 'Host' does not name this server, which listens on the loopback interface \
         without authentication. Use localhost or an IP address, or set --hostname",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_reaches_a_loopback_server_only_under_its_own_names() {
        let is_served = |ip: &str, host: &str, header: &str| {
            let request = http::Request::get("/").header(HOST, host).header(header, "x");
            let request = request.body(()).expect("a request");
            check(ip.parse().expect("an address"), Some("dev"), request.uri(), request.headers())
                .is_ok()
        };
        for host in ["127.0.0.1:5050", "[::1]:5050", "LOCALHOST", "a.localhost:1", "dev:5050"] {
            assert!(is_served("127.0.0.1", host, "origin"), "{host}");
        }
        for host in ["page.test:5050", "localhost.page.test", "127.0.0.1.page.test", ""] {
            assert!(!is_served("127.0.0.1", host, "origin"), "{host}");
            assert!(!is_served("::1", host, "accept-language"), "{host}");
            assert!(
                is_served("127.0.0.1", host, "accept") && is_served("10.0.0.1", host, "origin")
            );
        }
    }
}
