//! The intended differences from Caddy. Each is a row of the table in `docs/reference/network/ingress.md`.

use super::generate::Case;
use super::message::{Fields, Message};

/// Removes them from the request and the response that each proxy has delivered.
pub(super) fn remove(case: &Case, own: &mut [Message; 2], caddy: &mut [Message; 2]) {
    let [request, response] = &mut *caddy;
    adapt_request(case, request);
    adapt_response(case, response);
    for it in own.iter_mut().chain(caddy) {
        remove_insignificant(it);
    }
}

/// Turns the request that Caddy has sent into the one that the ingress must send.
fn adapt_request(case: &Case, request: &mut Message) {
    for name in ["forwarded", "proxy", "x-forwarded-user", "x-real-ip", "expect"] {
        request.remove(name);
    }
    request.add("x-real-ip", "127.0.0.1");
    if case.request.get("accept-encoding").is_none() {
        request.remove("accept-encoding");
    }
    restore(&case.request, request, "proxy-authorization");
    request.trailers = lowercase(&case.request.trailers);
    for (raw, encoded) in [("\"", "%22"), ("<", "%3C"), (">", "%3E"), ("\u{e9}", "%E9")] {
        request.start = request.start.replace(raw, encoded);
    }
}

/// Turns the response that Caddy has sent into the one that the ingress must send.
fn adapt_response(case: &Case, response: &mut Message) {
    response.headers.retain(|(name, value)| name != "server" || value != "Caddy");
    for hint in &mut response.hints {
        hint.remove("server");
    }
    for name in ["content-type", "proxy-authenticate", "alt-svc"] {
        restore(&case.response, response, name);
    }
    if case.is_h2c {
        response.hints.clear();
    } else if let Some(value) = case.response.get("x-spaced ") {
        response.add("x-spaced", value);
    }
    if !case.is_http2 && case.request.get("te").is_none() {
        response.trailers.clear();
    }
}

/// Makes a header what it was when it was sent.
fn restore(sent: &Message, received: &mut Message, name: &str) {
    received.remove(name);
    received.headers.extend(sent.get(name).map(|it| (name.to_owned(), it.to_owned())));
}

fn lowercase(fields: &Fields) -> Fields {
    fields.iter().map(|(name, value)| (name.to_ascii_lowercase(), value.clone())).collect()
}

/// Removes what means nothing in HTTP: the order of different headers, how cookies are split, and the framing of the body.
fn remove_insignificant(message: &mut Message) {
    message.remove("transfer-encoding");
    message.remove("connection");
    message.remove("trailer");
    let cookies = message.headers.iter().filter(|it| it.0 == "cookie").map(|it| it.1.as_str());
    let cookies = cookies.collect::<Vec<_>>().join("; ");
    message.remove("cookie");
    message.add("cookie", cookies);
    if message.get("content-length") == Some(&message.body.len().to_string()) {
        message.remove("content-length");
    }
    for (_, value) in message.headers.iter_mut().filter(|it| it.0 == "date") {
        value.clear();
    }
    message.headers.sort_by(|a, b| a.0.cmp(&b.0));
}
