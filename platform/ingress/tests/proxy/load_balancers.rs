//! Trusted proxies, the PROXY protocol, the health path and the timeouts.

use std::time::Duration;

use ingress::config::{Route, Settings, TIMEOUTS};
use ingress::proxy::Limits;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::fixture::{
    Fixture, assert_has, instance, networks, raw_instance, rest, route, until, value,
};

const GET: &str = "GET / HTTP/1.0\r\nhost: shop.test\r\n\r\n";

#[tokio::test]
async fn the_client_is_the_last_address_before_the_trusted_proxies() {
    let routes = vec![Route { allows_http: false, ..route(&[&instance("web").await]) }];
    let mut it = Fixture::new(routes, Limits::default()).await;
    let trusted_proxies = networks(&["127.0.0.0/8", "10.0.0.0/8"]);
    it.set_settings(Settings { trusted_proxies, ..Settings::default() }).await;
    let others = "x-forwarded-proto: https, https\r\nx-forwarded-host: a.test\r\n\
                  x-forwarded-port: 8443\r\nx-forwarded-user: ann\r\n";
    for (hops, client) in [
        ("192.0.2.6, 203.0.113.5, 10.0.0.1", "203.0.113.5"),
        ("203.0.113.5:4711\r\nx-forwarded-for: 10.0.0.1:80", "203.0.113.5"),
        ("é, [2001:db8::1]:4711", "2001:db8::1"),
        ("::ffff:203.0.113.5", "203.0.113.5"),
        ("10.0.0.2, 10.0.0.1", "10.0.0.2"),
        ("192.0.2.6, _hidden", "unknown"),
        ("", "127.0.0.1"),
    ] {
        let seen = it.get("/", &format!("x-forwarded-for: {hops}\r\n{others}")).await;
        assert_eq!(value(&seen, "x-real-ip: "), client);
        assert_has(&seen, &["proto: https\n", "-host: a.test\n", "-port: 8443\n", "-user: ann\n"]);
    }
    assert_has(&it.get("/", "x-forwarded-proto: http, https\r\n").await, &[" 308 "]);
}

#[tokio::test]
async fn only_a_listed_load_balancer_names_the_client_with_the_proxy_protocol() {
    let limits = Limits { connections: 8, head: Duration::from_secs(3600), ..Limits::default() };
    let mut it = Fixture::new(vec![route(&[&instance("web").await])], limits).await;
    let line = "PROXY TCP4 203.0.113.5 192.0.2.1 4711 80\r\n";
    assert!(!rest(&mut it.send(&format!("{line}{GET}")).await).await.contains("200 OK"));
    it.set_settings(Settings { proxy_protocol: networks(&["127.0.0.0/8"]), ..Settings::default() })
        .await;
    let binary = |rest: &[u8]| [b"\r\n\r\n\0\r\nQUIT\n", rest].concat();
    let ipv6 = [&b"\x21\x21\0\x24\x20\x01\x0d\xb8"[..], &[0; 32]].concat();
    for (header, client) in [
        (line.into(), Some("203.0.113.5")),
        (b"PROXY TCP6 2001:db8::1 ::1 4711 80\r\n".into(), Some("2001:db8::1")),
        (b"PROXY UNKNOWN\r\n".into(), Some("127.0.0.1")),
        (
            binary(b"\x21\x11\0\x10\xcb\0\x71\x05\xc0\0\x02\x01\x12\x67\0\x50\x04\0\x01x"),
            Some("203.0.113.5"),
        ),
        (binary(&ipv6), Some("2001:db8::")),
        (binary(b"\x20\0\0\0"), Some("127.0.0.1")),
        (binary(b"\x21\x11\0\x02ab"), None),
        (binary(b"\x31\0\0\0"), None),
        (b"PROXY TCP4 host 192.0.2.1 4711 80\r\n".into(), None),
        (format!("PROXY UNKNOWN {}\r\n", "x".repeat(100)).into_bytes(), None),
        (Vec::new(), None),
    ] {
        let mut stream = it.send("").await;
        stream.write_all(&[&header, GET.as_bytes()].concat()).await.expect("sent");
        let seen = rest(&mut stream).await;
        assert_eq!((!seen.is_empty()).then(|| value(&seen, "x-real-ip: ")), client);
    }
    let mut socket = TcpStream::connect(it.https).await.expect("a connection");
    socket.set_nodelay(true).expect("an option");
    for byte in line.bytes() {
        socket.write_u8(byte).await.expect("sent");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let mut stream = it.secure(socket, "http/1.1").await;
    stream.write_all(GET.as_bytes()).await.expect("sent");
    assert_has(&rest(&mut stream).await, &["for: 203.0.113.5\n", "proto: https"]);
    drop(stream);
    crate::fixture::eventually(async || it.proxy.connections() == 0).await;
    let (mut held, open) = (Vec::new(), format!("{line}GET / HTTP/1.1\r\nhost: shop.test\r\n\r\n"));
    for _ in 0..4 {
        let mut stream = it.send(&open).await;
        until(&mut stream, "\nend").await;
        held.push(stream);
    }
    assert_eq!(rest(&mut it.send(&open).await).await, "");
    assert_has(&rest(&mut it.send(&format!("PROXY UNKNOWN\r\n{GET}")).await).await, &["200 OK"]);
}

#[tokio::test]
async fn the_health_path_needs_no_host_and_no_instance() {
    let mut it = Fixture::new(vec![route(&[])], Limits::default()).await;
    assert_has(&it.get("/up", "").await, &[" 503 "]);
    it.set_settings(Settings { health_path: Some("/up".into()), ..Settings::default() }).await;
    assert_has(&it.get("/up?a", "").await, &["200 OK"]);
    assert_has(&rest(&mut it.send("OPTIONS /up HTTP/1.0\r\n\r\n").await).await, &["200 OK"]);
    assert_has(&it.get("/up/more", "").await, &[" 503 "]);
}

#[tokio::test]
async fn settings_and_routes_replace_the_timeouts() {
    let (silent, _listener) = raw_instance("silent").await;
    let routes = vec![
        route(&[&instance("web").await]),
        Route { prefix: "/silent".into(), ..route(&[&silent]) },
        Route { prefix: "/short".into(), timeout_ms: Some(100), ..route(&[&silent]) },
    ];
    let hour = Duration::from_secs(3600);
    let limits = Limits { head: hour, idle: hour, body: hour, response: hour, ..Limits::default() };
    let check = async |name: &str, request: &str, expected: &str| {
        let mut it = Fixture::new(routes.clone(), limits).await;
        let timeouts = TIMEOUTS.iter().filter(|it| **it == name).map(|it| ((*it).to_owned(), 1));
        it.set_settings(Settings { timeouts: timeouts.collect(), ..Settings::default() }).await;
        assert_has(&rest(&mut it.send(request).await).await, &[expected]);
    };
    tokio::join!(
        check("head", "GET / HTTP/1.1\r\nhost: sh", " 408 "),
        check("body", "POST / HTTP/1.1\r\nhost: shop.test\r\ncontent-length: 9\r\n\r\na", " 408 "),
        check("idle", "GET / HTTP/1.1\r\nhost: shop.test\r\n\r\n", " 200 "),
        check("response", "GET /silent HTTP/1.0\r\nhost: shop.test\r\n\r\n", " 504 "),
        check("none", "GET /short HTTP/1.0\r\nhost: shop.test\r\n\r\n", " 504 "),
    );
}
