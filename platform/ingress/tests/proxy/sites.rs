//! The settings of a route: sticky sessions, redirects, HSTS, compression, address lists and passwords.

use std::collections::BTreeMap;
use std::io::Write;

use flate2::write::GzDecoder;
use ingress::config::{Endpoint, Guard, Route, Service, Settings, Sticky};
use ingress::password::Password;
use ingress::proxy::Limits;
use tokio::io::AsyncWriteExt;

use crate::fixture::{
    Fixture, assert_has, collect, http2, instance, networks, raw_instance, rest, route, soon,
    until, value,
};

/// Starts a proxy to which the test can name any client.
async fn trusting(routes: Vec<Route>) -> Fixture {
    let mut it = Fixture::new(routes, Limits::default()).await;
    let trusted_proxies = networks(&["127.0.0.1/32"]);
    it.set_settings(Settings { https_port: 8443, trusted_proxies, ..Settings::default() }).await;
    it
}

#[tokio::test]
async fn a_cookie_keeps_a_client_on_its_instance_at_every_proxy() {
    let (a, b) = (instance("a").await, instance("b").await);
    let sticky = |all: &[&Endpoint]| vec![Route { sticky: Some(Sticky::Cookie), ..route(all) }];
    let (one, mut other) = (trusting(sticky(&[&a, &b])).await, trusting(sticky(&[&b, &a])).await);
    let mut header = String::new();
    for name in ["a", "b"] {
        let first = one.get("/", "x-forwarded-proto: https\r\n").await;
        let (cookie, attributes) =
            value(&first, "set-cookie: ").split_once(';').expect("attributes");
        assert_eq!(
            (value(&first, "instance="), attributes),
            (name, " Path=/; HttpOnly; Secure; SameSite=None")
        );
        header = format!("cookie: a=1; mesolith-instance=é; {cookie}\r\n");
        for proxy in [&one, &other, &other, &one] {
            let seen = proxy.get("/", &header).await;
            assert_eq!((value(&seen, "instance="), seen.contains("set-cookie")), (name, false));
        }
    }
    other.set_routes(sticky(&[&a])).await;
    assert_has(&other.get("/", &header).await, &["instance=a", "; Path=/; HttpOnly\r\n"]);
}

#[tokio::test]
async fn an_address_moves_only_when_its_instance_leaves() {
    let (a, b, c) = (instance("a").await, instance("b").await, instance("c").await);
    let (mut it, mut rounds) = (trusting(Vec::new()).await, Vec::new());
    for all in [&[&a, &b, &c][..], &[&c, &b, &a], &[&a, &b]] {
        it.set_routes(vec![Route { sticky: Some(Sticky::Address), ..route(all) }]).await;
        let mut chosen = BTreeMap::new();
        for client in 0..60 {
            let seen = it.get("/", &format!("x-forwarded-for: 192.0.2.{client}\r\n")).await;
            chosen.insert(client, value(&seen, "instance=").to_owned());
        }
        rounds.push(chosen);
    }
    assert_eq!(rounds[0], rounds[1]);
    assert!(rounds[0].iter().all(|(client, name)| name == "c" || rounds[2][client] == *name));
    for name in ["a", "b", "c"] {
        assert!(rounds[0].values().filter(|it| *it == name).count() >= 10, "{rounds:?}");
    }
}

#[tokio::test]
async fn a_redirect_keeps_the_path_and_the_query() {
    let to = |prefix: &str, url: &str| Route {
        prefix: prefix.into(),
        redirect: Some(url.into()),
        ..route(&[])
    };
    let old = Route { strips_prefix: true, ..to("/old", "http://other.test/new") };
    let it = trusting(vec![to("", "www.shop.test"), old]).await;
    for (path, location) in [
        ("/a?b", "https://www.shop.test:8443/a?b"),
        ("//other.test", "https://www.shop.test:8443//other.test"),
        ("/old/a?b", "http://other.test/new/a?b"),
    ] {
        assert_has(&it.get(path, "").await, &[" 308 ", &format!("location: {location}\r\n")]);
    }
}

#[tokio::test]
async fn hsts_is_sent_only_over_https() {
    let strict = Route { hsts_seconds: Some(600), ..route(&[&instance("web").await]) };
    let empty = Route { prefix: "/empty".into(), endpoints: Vec::new(), ..strict.clone() };
    let it = trusting(vec![strict, empty]).await;
    for path in ["/", "/empty"] {
        let seen = it.get(path, "x-forwarded-proto: https\r\n").await;
        assert_eq!(value(&seen, "strict-transport-security: "), "max-age=600");
        assert!(!it.get(path, "").await.contains("strict-transport"));
    }
}

#[tokio::test]
async fn a_response_without_content_is_not_compressed() {
    let (endpoint, listener) = raw_instance("web").await;
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut connection = h2::server::handshake(socket).await.expect("a handshake");
                while let Some(Ok((request, mut responder))) = connection.accept().await {
                    let head = http::Response::builder()
                        .status(if request.method() == http::Method::HEAD { 200_u16 } else { 304 })
                        .header("content-type", "text/html")
                        .header("content-length", "5000");
                    let _ = responder.send_response(head.body(()).expect("a response"), true);
                }
            });
        }
    });
    let it = trusting(vec![Route { compresses: true, is_h2c: true, ..route(&[&endpoint]) }]).await;
    for (method, status) in [("HEAD", " 200 "), ("GET", " 304 ")] {
        let request = format!(
            "{method} / HTTP/1.1\r\nhost: shop.test\r\naccept-encoding: gzip\r\nconnection: close\r\n\r\n"
        );
        let seen = rest(&mut it.send(&request).await).await;
        assert!(seen.contains(status) && !seen.contains("content-encoding"), "{seen}");
    }
}

#[tokio::test]
async fn text_is_compressed_for_clients_that_accept_it_and_is_not_delayed() {
    let (endpoint, listener) = raw_instance("web").await;
    let it = trusting(vec![Route { compresses: true, ..route(&[&endpoint]) }]).await;
    let client = http2(it.http).await;
    let text: String = (0..50_000).map(|it| it.to_string()).collect();
    let (html, length) =
        ("200 OK\r\ncontent-type: text/html", format!("content-length: {}", text.len() + 5));
    for (accepted, head, is_compressed) in [
        ("br, GZIP;q=0.5", format!("{html}\r\n{length}"), true),
        ("*", "404 Missing\r\ncontent-type: application/problem+json".into(), true),
        ("gzip;q=0, *", html.into(), false),
        ("br", html.into(), false),
        ("gzip", format!("{html}\r\ncache-control: private, no-transform"), false),
        ("gzip", format!("{html}\r\ncontent-encoding: br"), false),
        ("gzip", "206 Partial\r\ncontent-type: text/html".into(), false),
        ("gzip", "200 OK\r\ncontent-type: image/png".into(), false),
    ] {
        let request = http::Request::get("http://shop.test/").header("accept-encoding", accepted);
        let mut sender = client.clone().ready().await.expect("a connection");
        let (response, _) =
            sender.send_request(request.body(()).expect("a request"), true).expect("sent");
        let (mut server, _) = listener.accept().await.expect("a connection");
        until(&mut server, "\r\n\r\n").await;
        let start = format!("HTTP/1.1 {head}\r\netag: \"1\"\r\nconnection: close\r\n\r\nfirst");
        server.write_all(start.as_bytes()).await.expect("sent");
        let (parts, mut body) = soon(response).await.expect("a response").into_parts();
        assert_eq!(
            parts.headers.get("content-encoding").is_some_and(|it| it == "gzip"),
            is_compressed,
            "{head}"
        );
        assert_eq!(parts.headers["etag"], if is_compressed { "W/\"1\"" } else { "\"1\"" });
        assert_eq!(parts.headers.contains_key("vary"), is_compressed || head == html);
        let first = soon(body.data()).await.expect("a frame").expect("data");
        let text = text.as_bytes();
        let (_, rest) =
            tokio::join!(async move { server.write_all(text).await }, collect(&mut body));
        let (rest, mut decoder) = (rest.expect("a body"), GzDecoder::new(Vec::new()));
        if is_compressed {
            decoder.write_all(&first).and_then(|()| decoder.flush()).expect("gzip");
            assert_eq!(decoder.get_ref(), b"first");
            decoder.write_all(&rest).expect("gzip");
            assert!(
                rest.len() < text.len() / 2 && decoder.finish().expect("a checksum")[5..] == *text
            );
        } else {
            assert!(first == "first" && rest == text);
        }
    }
}

#[tokio::test]
async fn address_lists_decide_by_the_client() {
    let guard = Guard {
        allowed: networks(&["192.0.2.0/24"]),
        denied: networks(&["192.0.2.6/32"]),
        password: None,
    };
    let open = Guard { allowed: Vec::new(), ..guard.clone() };
    let web = route(&[&instance("web").await]);
    let routes =
        vec![Route { guard, ..web.clone() }, Route { prefix: "/open".into(), guard: open, ..web }];
    let it = trusting(routes.clone()).await;
    for (path, hops, status) in [
        ("/", "192.0.2.1", " 200 "),
        ("/", "192.0.2.6", " 403 "),
        ("/", "192.0.2.1, 203.0.113.5", " 403 "),
        ("/open", "203.0.113.5", " 200 "),
        ("/open", "192.0.2.6", " 403 "),
        ("/open", "unknown", " 403 "),
    ] {
        assert_has(&it.get(path, &format!("x-forwarded-for: {hops}\r\n")).await, &[status]);
    }
    let distrusting = Fixture::new(routes, Limits::default()).await;
    assert_has(&distrusting.get("/", "x-forwarded-for: 192.0.2.1\r\n").await, &[" 403 "]);
}

fn with_password(web: &Endpoint) -> Vec<Route> {
    let guard =
        Guard { password: Some(Password::new(b"ann:secret", "salt".into())), ..Guard::default() };
    let below = |prefix: &str| Route { prefix: prefix.into(), ..route(&[web]) };
    vec![below(""), Route { guard, ..below("/admin") }, below("/admin/public")]
}

#[tokio::test]
async fn a_password_guards_every_spelling_of_its_path() {
    const LOGIN: &str = "authorization: Basic YW5uOnNlY3JldA==\r\n";
    let it = trusting(with_password(&instance("web").await)).await;
    for path in [
        "/admin",
        "/admin/x",
        "//admin",
        "/%61dmin",
        "/ADMIN",
        "/admin;a/x",
        "/admin%2fx",
        "/\\admin",
        "/a%2f..%2fadmin",
        "/.%2fadmin",
        "/admin/public/..%2fx",
        "/%61dmin/PUBLIC",
    ] {
        assert_has(&it.get(path, "").await, &[" 401 ", "www-authenticate: Basic "]);
        assert_has(&it.get(path, "authorization: Basic YW5uOng=\r\n").await, &[" 401 "]);
        let seen = it.get(path, LOGIN).await;
        assert!(seen.contains("200 OK") && !seen.contains("authorization"), "{seen}");
    }
    for path in ["/", "/administration", "/a/admin", "/admin/public/x"] {
        assert_has(&it.get(path, LOGIN).await, &["200 OK", "authorization"]);
    }
    let mut upgrade = it.send("GET /admin HTTP/1.1\r\nhost: shop.test\r\nupgrade: websocket\r\nconnection: close\r\n\r\n").await;
    assert_has(&rest(&mut upgrade).await, &[" 401 "]);
}

#[tokio::test]
async fn guessing_passwords_is_limited_for_each_client() {
    let it = trusting(with_password(&instance("web").await)).await;
    let from = |client: &str, login: &str| {
        format!("x-forwarded-for: {client}\r\nauthorization: Basic {login}\r\n")
    };
    for guess in 0..10 {
        assert_has(&it.get("/admin", &from("192.0.2.1", &guess.to_string())).await, &[" 401 "]);
    }
    let [blocked, other] = ["192.0.2.1", "192.0.2.2"].map(|it| from(it, "YW5uOnNlY3JldA=="));
    assert_has(&it.get("/admin", &blocked).await, &[" 429 ", "retry-after: 60"]);
    assert_has(&it.get("/", &blocked).await, &["200 OK"]);
    assert_has(&it.get("/admin", &other).await, &["200 OK"]);
}

#[tokio::test]
async fn a_proxy_that_ignores_guards_serves_nothing_of_a_guarded_host() {
    // The fields that such a proxy reads.
    const KNOWN: [&str; 7] =
        ["host", "prefix", "is_h2c", "strips_prefix", "allows_http", "canary_percent", "endpoints"];
    let service = Service::new("/shop".into(), with_password(&instance("web").await));
    let old = |route: &Route| {
        let mut fields = serde_json::to_value(route).expect("JSON");
        fields.as_object_mut().expect("an object").retain(|key, _| KNOWN.contains(&key.as_str()));
        serde_json::from_value(fields).expect("a route")
    };
    let it = trusting(service.routes.iter().map(old).collect()).await;
    for path in ["/admin", "/%61dmin"] {
        assert_has(&it.get(path, "").await, &[" 503 "]);
    }
}

#[tokio::test]
async fn an_exact_redirect_appends_nothing() {
    let redirect = Some("new.test/page.html?from=old".into());
    let exact = Route { prefix: "/old".into(), redirect, is_redirect_exact: true, ..route(&[]) };
    let fixture = Fixture::new(vec![exact], Limits::default()).await;
    for path in ["/old", "/old/a?b"] {
        assert_has(
            &fixture.get(path, "").await,
            &["location: https://new.test/page.html?from=old\r\n"],
        );
    }
}
