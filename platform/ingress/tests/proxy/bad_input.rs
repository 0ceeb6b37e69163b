//! Slow, oversized and ambiguous requests.

use std::time::Duration;

use ingress::proxy::{Limits, listen};
use tokio::io::AsyncWriteExt;

use crate::fixture::{Fixture, assert_has, eventually, instance, raw_instance, rest, route, until};

const SHORT: Duration = Duration::from_millis(500);

#[tokio::test]
async fn oversized_and_ambiguous_requests_are_rejected() {
    let it = Fixture::new(vec![route(&[&instance("web").await])], Limits::default()).await;
    let post =
        |headers: &str| format!("POST / HTTP/1.1\r\nhost: shop.test\r\n{headers}\r\n0\r\n\r\n");
    let get = |target: &str| format!("GET {target} HTTP/1.1\r\nhost: shop.test\r\n\r\n");
    for (status, request) in [
        (400, post("content-length: 5\r\ntransfer-encoding: chunked\r\n")),
        (400, post("transfer-encoding: chunked\r\nContent-Length: 5\r\n")),
        (400, post("content-length: 5\r\ncontent-length: 4\r\n")),
        (400, post("content-length: +5\r\n")),
        (400, post("content-length : 5\r\n")),
        (400, post("a: b\r\n folded\r\n")),
        (400, post("host: other.test\r\n")),
        (400, post("transfer-encoding: chunked\r\n\r\nzz\r\n")),
        (501, post("transfer-encoding: gzip, chunked\r\n")),
        (431, post(&format!("a: {}\r\n", "b".repeat(70_000)))),
        (431, post(&"a: b\r\n".repeat(101))),
        (400, get("http://other.test/")),
        (400, get("/public/../admin")),
        (400, get("/public/%2E%2e;x/admin")),
        (400, "GET / HTTP/1.1\r\n\r\n".into()),
        (501, "CONNECT shop.test:80 HTTP/1.1\r\nhost: shop.test:80\r\n\r\n".into()),
    ] {
        let response = rest(&mut it.send(&request).await).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{request:.200}: {response}");
    }
    assert_eq!(rest(&mut it.send("ANOTHER PROTOCOL\r\n\r\n").await).await, "");
    let seen = it.get("/.well-known/a..b", "upgrade: h2c\r\n").await;
    assert!(seen.contains("200 OK") && !seen.contains("h2c"), "{seen}");
}

#[tokio::test]
async fn slow_clients_delay_nobody_and_time_out() {
    let routes = vec![route(&[&instance("web").await])];
    let requests = [
        ("", ""),
        ("GET / HTTP/1.1\r\nhost: sh", " 408 "),
        ("POST / HTTP/1.1\r\nhost: shop.test\r\ncontent-length: 9\r\n\r\na", " 408 "),
        ("GET / HTTP/1.1\r\nhost: shop.test\r\n\r\n", " 200 "),
        ("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", ""),
    ];
    let hour = Duration::from_secs(3600);
    for limit in [hour, SHORT] {
        let limits = Limits { head: limit, idle: limit, body: limit, ..Limits::default() };
        let (it, mut streams) = (Fixture::new(routes.clone(), limits).await, Vec::new());
        for (request, expected) in requests {
            streams.push((it.send(request).await, expected));
        }
        assert_has(&it.get("/", "").await, &["200 OK"]);
        for (stream, expected) in streams.iter_mut().filter(|_| limit == SHORT) {
            assert_has(&rest(stream).await, &[expected]);
        }
    }
}

#[tokio::test]
async fn a_client_that_reads_nothing_loses_its_instance() {
    let (endpoint, listener) = raw_instance("web").await;
    let limits = Limits { send: SHORT, response: SHORT * 4, ..Limits::default() };
    let it = Fixture::new(vec![route(&[&endpoint])], limits).await;
    let _client = it.send("GET / HTTP/1.1\r\nhost: shop.test\r\n\r\n").await;
    let (mut server, _) = listener.accept().await.expect("a connection");
    until(&mut server, "\r\n\r\n").await;
    server.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.expect("sent");
    let chunk = vec![0; 1 << 20];
    eventually(async || server.write_all(&chunk).await.is_err()).await;
    assert_has(&it.get("/unanswered", "").await, &[" 504 "]);
}

#[tokio::test]
async fn one_address_cannot_take_all_connections() {
    let limits = Limits { connections: 4, head: Duration::from_secs(3600), ..Limits::default() };
    let it = Fixture::new(vec![route(&[&instance("web").await])], limits).await;
    let _held = [it.send("").await, it.send("").await];
    assert_eq!(rest(&mut it.send("").await).await, "");
    let other = tokio::net::TcpSocket::new_v4().expect("a socket");
    other.bind(([127, 0, 0, 2], 0).into()).expect("an address");
    let mut other = other.connect(it.http).await.expect("a connection");
    other.write_all(b"GET / HTTP/1.0\r\nhost: shop.test\r\n\r\n").await.expect("sent");
    assert_has(&rest(&mut other).await, &["for: 127.0.0.2"]);
}

#[test]
fn a_port_in_use_is_not_taken_over() {
    let program = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = program.local_addr().expect("an address").port();
    let error = listen((std::net::Ipv6Addr::UNSPECIFIED, port).into()).expect_err("in use");
    assert_eq!(error.kind(), std::io::ErrorKind::AddrInUse);
}
