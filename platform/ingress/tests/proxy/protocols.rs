//! Routing, headers, and the versions of HTTP.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use ingress::config::{Entry, Route, Settings};
use ingress::proxy::Limits;
use tokio::io::AsyncWriteExt;

use crate::fixture::{Fixture, assert_has, eventually, instance, raw_instance, rest, route, until};

#[tokio::test]
async fn requests_are_routed_by_host_and_longest_prefix() {
    let (web, api) = (instance("web").await, instance("api").await);
    let routes = vec![
        route(&[&web]),
        Route { prefix: "/api".into(), strips_prefix: true, ..route(&[&api]) },
        Route { prefix: "/private".into(), allows_http: false, ..route(&[&web]) },
        Route { prefix: "/empty".into(), ..route(&[]) },
        Route { host: "*.wild.test".into(), ..route(&[&api]) },
    ];
    let mut it = Fixture::new(routes.clone(), Limits::default()).await;
    assert_has(&it.get("/apis", "").await, &["200 OK", "instance=web", "\n/apis HTTP/1.1"]);
    assert_has(&it.get("/api/x?y", "").await, &["instance=api", "\n/x?y ", "prefix: /api"]);
    assert_has(&it.get("/api?y", "").await, &["\n/?y "]);
    assert_has(&it.get("/private?a", "").await, &[" 308 ", "https://shop.test/private?a"]);
    assert_has(&it.get("/empty", "").await, &[" 503 "]);
    for (host, expected) in
        [("A.Wild.test.:80", "instance=api"), ("a.b.wild.test", " 404 "), ("other.test", " 404 ")]
    {
        let mut stream = it.send(&format!("GET / HTTP/1.0\r\nhost: {host}\r\n\r\n")).await;
        assert_has(&rest(&mut stream).await, &[expected]);
    }
    let traffic = it.proxy.activity().await.expect("a report").traffic["/shop"];
    assert_eq!((traffic.requests(), traffic.errors()), (5, 1));
    let challenge = Entry::Challenge { token: "abc".into(), response: "abc.def".into() };
    it.config.insert("challenge".into(), challenge.into());
    it.set_routes(routes).await;
    assert!(it.get("/.well-known/acme-challenge/abc", "").await.ends_with("\r\n\r\nabc.def"));
    assert_has(&it.get("/.well-known/acme-challenge/own", "").await, &["instance=web"]);
}

#[tokio::test]
async fn only_a_trusted_proxy_can_name_the_client() {
    let routes = vec![route(&[&instance("web").await])];
    let mut it = Fixture::new(routes.clone(), Limits::default()).await;
    let forged = "x-forwarded-for: 6.6.6.6\r\nx_forwarded_for: 6.6.6.6\r\nforwarded: for=6.6.6.6\r\n\
                  x-real-ip: 6.6.6.6\r\nx-forwarded-proto: https\r\nx-forwarded-port: 6.6.6.6\r\n\
                  connection: hop, x-forwarded-host, host\r\nhop: 6.6.6.6\r\n";
    let seen = it.get("/", forged).await;
    assert!(!seen.contains("6.6.6.6"), "{seen}");
    assert_has(&seen, &["for: 127.0.0.1\n", "proto: http\n", "-host: shop.test", "\nhost: shop"]);
    let trusted_proxies = vec!["127.0.0.0/8".parse().expect("a network")];
    let settings = Entry::Settings(Settings { trusted_proxies, ..Settings::default() });
    it.config.insert("settings".into(), settings.into());
    it.set_routes(routes).await;
    let expected = ["for: 6.6.6.6, 127.0.0.1\n", "proto: https\n", "x-real-ip: 6.6.6.6"];
    assert_has(&it.get("/", forged).await, &expected);
    assert!(!it.get("/", forged).await.contains("x_forwarded"));
}

#[tokio::test]
async fn connections_are_reused_on_both_sides() {
    let it = Fixture::new(vec![route(&[&instance("web").await])], Limits::default()).await;
    let (mut stream, mut peers) = (it.tls("http/1.1").await, Vec::new());
    // The pauses let the proxy release the connection's buffers, also within a request's head.
    for pause in [0, 0, 0, 0, 0, 0, 150, 150] {
        for part in ["POST / HTTP/1.1\r\nhost: shop", ".test\r\ncontent-length: 2\r\n\r\na", "b"] {
            stream.write_all(part.as_bytes()).await.expect("sent");
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
        let seen = until(&mut stream, "\nend").await;
        assert_has(&seen, &["200 OK", "proto: https", "\nab\n"]);
        peers.extend(seen.lines().find(|it| it.starts_with("peer=")).map(str::to_owned));
    }
    assert!(peers.windows(2).any(|it| it[0] == it[1]), "{peers:?}");
    let pipelined =
        "GET /1 HTTP/1.1\r\nhost: shop.test\r\n\r\nGET /2 HTTP/1.0\r\nhost: shop.test\r\n\r\n";
    assert_has(&rest(&mut it.send(pipelined).await).await, &["\n/1 ", "\n/2 "]);
}

#[tokio::test]
async fn http2_reaches_both_kinds_of_instance_with_trailers() {
    let web = instance("web").await;
    let grpc = Route { prefix: "/grpc".into(), is_h2c: true, ..route(&[&web]) };
    let it = Fixture::new(vec![route(&[&web]), grpc], Limits::default()).await;
    let stream = TokioIo::new(it.tls("h2").await);
    let (mut sender, connection) =
        http2::handshake(TokioExecutor::new(), stream).await.expect("h2");
    tokio::spawn(connection);
    for (path, expected) in [
        ("/", ["\n/ HTTP/1.1", "cookie: a=1; b=2", "\nhost: shop.test"]),
        ("/grpc/Say", ["http://shop.test/grpc/Say HTTP/2.0", "te: trailers", "cookie: a=1\n"]),
    ] {
        let request = Request::post(format!("https://shop.test{path}")).header("te", "trailers");
        let request = request.header("cookie", "a=1").header("cookie", "b=2");
        let request = request.body(Full::new(Bytes::from("hello"))).expect("a request");
        let response = sender.send_request(request).await.expect("a response");
        let body = response.into_body().collect().await.expect("a body");
        assert_eq!(body.trailers().is_some_and(|it| it["grpc-status"] == "0"), path != "/");
        let text = String::from_utf8_lossy(&body.to_bytes()).into_owned();
        assert_has(&text, &expected);
        assert!(text.ends_with("hello\nend"));
    }
}

#[tokio::test]
async fn bodies_are_streamed_in_both_directions() {
    let (endpoint, listener) = raw_instance("web").await;
    let it = Fixture::new(vec![route(&[&endpoint])], Limits::default()).await;
    let head = "POST / HTTP/1.1\r\nhost: shop.test\r\ntransfer-encoding: chunked\r\n\r\n";
    let mut client = it.send(&format!("{head}3\r\none\r\n")).await;
    let (mut server, _) = listener.accept().await.expect("a connection");
    until(&mut server, "one\r\n").await;
    let response = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3\r\ntwo\r\n";
    server.write_all(response).await.expect("sent");
    until(&mut client, "two\r\n").await;
    client.write_all(b"5\r\nthree\r\n0\r\n\r\n").await.expect("sent");
    until(&mut server, "three\r\n0\r\n\r\n").await;
    drop(server);
    assert_eq!(rest(&mut client).await, "", "a truncated response must not look complete");
}

#[tokio::test]
async fn a_websocket_outlasts_withdrawal_and_retirement() {
    let (endpoint, listener) = raw_instance("old").await;
    let mut it = Fixture::new(vec![route(&[&endpoint])], Limits::default()).await;
    let upgrade = "connection: Upgrade\r\nupgrade: websocket\r\n\r\n";
    let mut client = it.send(&format!("GET / HTTP/1.1\r\nhost: shop.test\r\n{upgrade}")).await;
    let (mut server, _) = listener.accept().await.expect("a connection");
    assert_has(
        &until(&mut server, "\r\n\r\n").await,
        &["upgrade: websocket", "connection: upgrade"],
    );
    let response = format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}first");
    server.write_all(response.as_bytes()).await.expect("sent");
    assert_has(&until(&mut client, "first").await, &[" 101 ", "upgrade: websocket"]);
    it.set_routes(vec![route(&[])]).await;
    it.proxy.retire().await;
    assert_eq!(it.proxy.activity().await.expect("a report").busy, ["old".to_owned()].into());
    client.write_all(b"second").await.expect("sent");
    until(&mut server, "second").await;
    drop((server, client));
    eventually(async || it.proxy.activity().await.expect("a report").busy.is_empty()).await;
}

#[tokio::test]
async fn a_websocket_is_closed_with_a_frame_only_if_its_instance_was_withdrawn() {
    use tokio::io::AsyncReadExt;
    for (protocol, is_withdrawn, sent, added) in [
        ("WebSocket", true, &b"\x81\x02hi"[..], &b"\x88\x02\x03\xe9"[..]),
        ("websocket", false, b"\x81\x02hi", b""),
        ("websocket", true, b"\x81\x02h", b""),
        ("websocket", true, b"\x88\x02\x03\xf4", b""),
        ("other", true, b"\x81\x02hi", b""),
    ] {
        let (endpoint, listener) = raw_instance("old").await;
        let mut it = Fixture::new(vec![route(&[&endpoint])], Limits::default()).await;
        let upgrade = format!("connection: Upgrade\r\nupgrade: {protocol}\r\n\r\n");
        let mut client = it.send(&format!("GET / HTTP/1.1\r\nhost: shop.test\r\n{upgrade}")).await;
        let (mut server, _) = listener.accept().await.expect("a connection");
        until(&mut server, "\r\n\r\n").await;
        let response = format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}");
        server.write_all(response.as_bytes()).await.expect("sent");
        until(&mut client, "\r\n\r\n").await;
        if is_withdrawn {
            it.set_routes(vec![route(&[])]).await;
        }
        server.write_all(sent).await.expect("sent");
        drop(server);
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.expect("an orderly end");
        assert_eq!(received, [sent, added].concat(), "{protocol} {is_withdrawn}");
    }
}

#[tokio::test]
async fn a_retired_proxy_answers_the_next_request_of_an_idle_connection() {
    let mut it = Fixture::new(vec![route(&[&instance("web").await])], Limits::default()).await;
    let request = "GET / HTTP/1.1\r\nhost: shop.test\r\n\r\n";
    let mut stream = it.send(request).await;
    assert!(!until(&mut stream, "\nend").await.contains("connection: close"));
    it.proxy.retire().await;
    it.proxy.activity().await.expect("a report");
    stream.write_all(request.as_bytes()).await.expect("sent");
    assert_has(&rest(&mut stream).await, &["200 OK", "connection: close"]);
    drop(stream);
    eventually(async || it.proxy.connections() == 0).await;
}

#[tokio::test]
async fn only_known_clients_get_a_large_window_for_uploads() {
    let fixture =
        Fixture::new(vec![Route { hold_ms: 600_000, ..route(&[]) }], Limits::default()).await;
    for (agent, is_large) in [("git/2.39.5", false), ("Mozilla/5.0", true)] {
        let mut sender = crate::fixture::http2(fixture.http).await;
        let upload = http::Request::post("http://shop.test/").header("user-agent", agent).body(());
        let (_response, mut stream) =
            sender.send_request(upload.expect("a request"), false).expect("a stream");
        // The round trips complete the exchange of settings.
        for _ in 0..4 {
            sender = sender.ready().await.expect("a connection");
            let other = http::Request::get("http://other.test/").body(()).expect("a request");
            sender.send_request(other, true).expect("a stream").0.await.expect("a response");
        }
        stream.reserve_capacity(200_000);
        assert_eq!(stream.capacity() > 1 << 16, is_large, "{agent}");
    }
}
