//! Generates a request and its response from a seed.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::message::Message;

const METHODS: &[&str] =
    &["GET", "GET", "GET", "HEAD", "POST", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "PROPFIND"];
const SEGMENTS: &[&str] = &[
    "a",
    "",
    "index.html",
    "a%2Fb",
    "%c3%a9",
    "a;b=c",
    "a+b",
    "@:,=",
    "~x",
    "a%20b",
    "..a",
    "[1]",
];
const QUERIES: &[&str] = &[
    "",
    "",
    "?",
    "?a=1&a=2",
    "?q=a+b%20c",
    "?a[]=1",
    "?u=http://x/?y",
    "?{a}|^`",
    "?a=%zz",
    "?a=1;b=2",
];
/// The h2 library of both ends rejects these.
const RAW_QUERIES: &[&str] = &["?q={\"a\":1}", "?<b>", "?name=Jos\u{e9}"];
const VALUES: &[&str] = &["1", "", "a, b", "a  b", "\"a\\\"b\"", "caf\u{e9}", "a\tb", "=?;:"];
const REQUEST_HEADERS: &[(&str, &str)] = &[
    ("Accept", "text/html, */*;q=0.8"),
    ("Accept-Encoding", "gzip, br"),
    ("Authorization", "Bearer abc"),
    ("Cache-Control", "no-cache"),
    ("Content-Type", "application/json"),
    ("Cookie", "a=1; b=2"),
    ("Forwarded", "for=192.0.2.6"),
    ("If-None-Match", "W/\"1\""),
    ("Keep-Alive", "timeout=5"),
    ("Origin", "https://other.test"),
    ("Proxy", "other.test"),
    ("Proxy-Authorization", "Basic abc"),
    ("Range", "bytes=0-9"),
    ("TE", "trailers"),
    ("User-Agent", "test/1"),
    ("Via", "1.1 other"),
    ("X-Forwarded-For", "192.0.2.6"),
    ("X-Forwarded-Host", "other.test"),
    ("X-Forwarded-Proto", "https"),
    ("X-Forwarded-User", "ann"),
    ("X-Real-IP", "192.0.2.6"),
    ("X_Underscore", "1"),
];
const STATUSES: &[&str] = &[
    "200", "200", "200", "201", "204", "206", "301", "304", "401", "404", "418", "500", "503",
    "599",
];
const RESPONSE_HEADERS: &[(&str, &str)] = &[
    ("Alt-Svc", "h3=\":443\""),
    ("Cache-Control", "max-age=60"),
    ("Content-Encoding", "br"),
    ("Content-Type", "text/html"),
    ("Date", "Tue, 01 Dec 2026 00:00:00 GMT"),
    ("ETag", "\"1\""),
    ("Keep-Alive", "timeout=5"),
    ("Location", "/a?b"),
    ("Proxy-Authenticate", "Basic"),
    ("Server", "instance"),
    ("Vary", "Cookie"),
    ("WWW-Authenticate", "Basic realm=\"a\""),
    ("X-Folded", "a\r\n b"),
    ("X-Spaced ", "b"),
];

/// One exchange, and the protocols of its two ends.
#[derive(Debug)]
pub(super) struct Case {
    pub(super) is_http2: bool,
    pub(super) is_h2c: bool,
    pub(super) request: Message,
    pub(super) response: Message,
}

impl Case {
    pub(super) fn new(seed: u64) -> Self {
        let random = &mut StdRng::seed_from_u64(seed);
        let (is_http2, is_h2c) = (random.random_bool(0.4), random.random_bool(0.3));
        let method = pick(random, METHODS);
        let path: Vec<_> = (0..random.random_range(1..4)).map(|_| pick(random, SEGMENTS)).collect();
        let is_raw = !is_http2 && !is_h2c && random.random_bool(0.2);
        let query = pick(random, if is_raw { RAW_QUERIES } else { QUERIES });
        let mut request =
            message(random, format!("{method} /{}{query}", path.join("/")), REQUEST_HEADERS);
        request.add(
            "Host",
            if is_h2c { "h2c.test" } else { pick(random, &["shop.test", "Shop.Test:80"]) },
        );
        request.add("X-Seed", seed.to_string());
        if method.starts_with('P') || method == "DELETE" && random.random_bool(0.5) {
            add_body(random, &mut request);
            if !is_http2 && !request.body.is_empty() && random.random_bool(0.2) {
                request.add("Expect", "100-continue");
            }
        }
        let status = pick(random, STATUSES);
        let mut response = message(random, status.into(), RESPONSE_HEADERS);
        for index in 0..pick(random, &[0, 0, 0, 0, 1, 3, 110]) {
            response
                .add("Set-Cookie", format!("c{index}=1; Expires=Tue, 01 Dec 2026 00:00:00 GMT"));
        }
        if !matches!(status, "204" | "304") {
            add_body(random, &mut response);
            if response.trailers.is_empty() && random.random_bool(0.1) {
                response.remove("content-length");
                response.remove("transfer-encoding");
                response.add("Connection", "close");
            }
        }
        if random.random_bool(0.1) {
            let headers = vec![("Link".into(), "</a.css>; rel=preload".into())];
            response.hints.push(Message { start: "103".into(), headers, ..Message::default() });
        }
        Self { is_http2, is_h2c, request, response }
    }

    /// Returns whether the response has a body on the wire.
    pub(super) fn has_content(&self) -> bool {
        !self.request.start.starts_with("HEAD") && !matches!(&*self.response.start, "204" | "304")
    }
}

fn pick<T: Copy>(random: &mut StdRng, all: &[T]) -> T {
    *all.choose(random).expect("an item")
}

fn message(random: &mut StdRng, start: String, known: &[(&str, &str)]) -> Message {
    let mut message = Message { start, ..Message::default() };
    for (name, value) in known.iter().filter(|_| random.random_bool(0.2)) {
        message.add(name, *value);
    }
    for _ in 0..random.random_range(0..5) {
        message.add(pick(random, &["X-A", "x-a", "X-B", "x-!#$"]), pick(random, VALUES));
    }
    if random.random_bool(0.1) {
        message.add("X-Long", "x".repeat(20_000));
    }
    if random.random_bool(0.1) {
        message.add("Connection", "X-Hop");
        message.add("X-Hop", "1");
    }
    message
}

fn add_body(random: &mut StdRng, message: &mut Message) {
    let length = pick(random, &[0, 1, 100, 100, 1024, 16_384, 16_385, 150_000]);
    let pattern: [u8; 31] = random.random();
    message.body = pattern.repeat(length / pattern.len() + 1)[..length].to_vec();
    if random.random_bool(0.6) {
        return message.add("Content-Length", length.to_string());
    }
    message.add("Transfer-Encoding", "chunked");
    if random.random_bool(0.3) {
        message.add("Trailer", "X-Sum");
        message.trailers.push(("X-Sum".into(), length.to_string()));
    }
}
