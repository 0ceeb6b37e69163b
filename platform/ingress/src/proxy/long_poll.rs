//! Recognizes the requests that ask a server to delay its response. A client that leaves one has not given up on the service.

use http::header::ACCEPT;
use http::{HeaderMap, Uri};

/// The last segments of paths, as of Odoo, Discourse and `SockJS`, and the transports of Socket.IO, `SignalR` and `CouchDB`.
const NAMES: [&str; 7] =
    ["poll", "polling", "longpoll", "longpolling", "long-poll", "long_poll", "xhr"];
/// The parameters whose value can be one of those names.
const TRANSPORTS: [&str; 2] = ["transport", "feed"];
/// The parameters that switch waiting on or limit it, as of Consul, Kubernetes and Matrix.
const WAITS: [&str; 4] = ["wait", "watch", "timeout", "poll"];

pub(super) fn is_declared(uri: &Uri, headers: &HeaderMap) -> bool {
    let is_in = |names: &[&str], word: &str| names.iter().any(|it| it.eq_ignore_ascii_case(word));
    let segment = uri.path().trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    let mut parameters = uri.query().into_iter().flat_map(|query| query.split('&'));
    let asks_to_wait = |parameter: &str| {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        is_in(&WAITS, name) && !is_in(&["0", "false"], value)
            || is_in(&TRANSPORTS, name) && is_in(&NAMES, value)
    };
    let has_wait = |value: &str| value.split(',').any(|it| it.trim_start().starts_with("wait="));
    is_in(&NAMES, segment)
        || parameters.any(asks_to_wait)
        || headers.get(ACCEPT).is_some_and(|it| it.as_bytes().starts_with(b"text/event-stream"))
        || headers.get("prefer").is_some_and(|it| it.to_str().is_ok_and(has_wait))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(target: &str, header: (&str, &str)) -> bool {
        let request = http::Request::get(target).header(header.0, header.1).body(());
        let request = request.expect("a valid request");
        is_declared(request.uri(), request.headers())
    }

    #[test]
    fn common_protocols_are_recognized() {
        for target in [
            "/poll",
            "/message-bus/4f2/poll/",
            "/socket.io/?EIO=4&transport=polling",
            "/signalr/x?transport=longPolling",
            "/db/_changes?feed=longpoll",
            "/v1/kv/a?index=7&wait=5m",
            "/_matrix/client/v3/sync?timeout=30000",
            "/api/v1/pods?watch",
        ] {
            assert!(check(target, ("accept", "*/*")), "{target}");
        }
        assert!(check("/", ("accept", "text/event-stream")));
        assert!(check("/", ("prefer", "respond-async, wait=60")));
    }

    #[test]
    fn ordinary_pages_are_not() {
        for target in ["/", "/polls/", "/poll/7", "/watch?v=1", "/?q=poll", "/sync?timeout=0"] {
            assert!(!check(target, ("prefer", "return=minimal")), "{target}");
        }
    }
}
