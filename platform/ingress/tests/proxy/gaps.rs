//! Requests that arrive while a route has no instance: holding, its limits, and the error page.

use ingress::config::{Endpoint, Guard, Route};
use ingress::proxy::Limits;
use ingress::report::Traffic;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;

use crate::fixture::{
    Fixture, assert_has, call, collect, eventually, http2, instance, networks, raw_instance, rest,
    route, soon, until,
};

const POST: &str = "POST / HTTP/1.0\r\nhost: shop.test\r\ncontent-length: 4\r\n\r\nbody";

fn holding(endpoints: &[&Endpoint]) -> Route {
    Route { hold_ms: 600_000, ..route(endpoints) }
}

/// Returns an instance whose port refuses connections until the socket listens.
fn closed() -> (Endpoint, TcpSocket) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let address = socket.local_addr().expect("an address");
    (Endpoint { instance: "old".into(), address, is_canary: false }, socket)
}

/// Sends a request, and returns once the only worker has responded to a later one.
async fn held(fixture: &Fixture) -> TcpStream {
    let client = fixture.send(POST).await;
    let mut later = fixture.send("GET / HTTP/1.0\r\nhost: other.test\r\n\r\n").await;
    assert_has(&rest(&mut later).await, &[" 404 "]);
    client
}

#[tokio::test]
async fn held_requests_reach_the_next_instance_and_do_not_delay_a_withdrawal() {
    let (old, _socket) = closed();
    let mut fixture = Fixture::new(vec![holding(&[&old])], Limits::default()).await;
    let refused = held(&fixture).await;
    fixture.set_routes(vec![holding(&[])]).await;
    eventually(async || fixture.proxy.activity().await.expect("a report").busy.is_empty()).await;
    let stream = call(&http2(fixture.http).await, "POST", "/", &[b'#'; 16_000].repeat(10)).await;
    let later = held(&fixture).await;
    fixture.set_routes(vec![holding(&[&instance("new").await])]).await;
    for mut client in [refused, later] {
        assert_has(&rest(&mut client).await, &["200 OK", "instance=new", "\nbody\n"]);
    }
    let echo = collect(soon(stream).await.expect("a response").body_mut()).await.expect("a body");
    assert_eq!(String::from_utf8_lossy(&echo).matches('#').count(), 160_000);
}

#[tokio::test]
async fn a_held_request_reaches_an_instance_that_listens_again() {
    let (endpoint, socket) = closed();
    let fixture = Fixture::new(vec![holding(&[&endpoint])], Limits::default()).await;
    let mut client = held(&fixture).await;
    let (mut server, _) =
        soon(socket.listen(1).expect("a listener").accept()).await.expect("a connection");
    until(&mut server, "body").await;
    server.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.expect("sent");
    assert_has(&rest(&mut client).await, &[" 204 "]);
}

#[tokio::test]
async fn a_held_request_fails_once_its_route_is_stopped_removed_or_guarded() {
    let guard = Guard { denied: networks(&["127.0.0.0/8"]), ..Guard::default() };
    let guarded = Route { guard, ..holding(&[&instance("private").await]) };
    for routes in [vec![route(&[])], vec![], vec![guarded]] {
        let mut fixture = Fixture::new(vec![holding(&[])], Limits::default()).await;
        let mut client = held(&fixture).await;
        fixture.set_routes(routes).await;
        assert_has(&rest(&mut client).await, &[" 503 "]);
    }
}

#[tokio::test]
async fn a_client_that_leaves_is_no_longer_held() {
    let fixture = Fixture::new(vec![holding(&[])], Limits::default()).await;
    drop(held(&fixture).await);
    eventually(async || fixture.proxy.connections() == 0).await;
}

#[tokio::test]
async fn a_held_request_whose_client_has_left_never_reaches_an_instance_completely() {
    // The end of the connection has arrived behind the first body, and waits in the client's kernel behind the second.
    for size in [40_000, 300_000] {
        let mut fixture = Fixture::new(vec![holding(&[])], Limits::default()).await;
        let head = format!("POST / HTTP/1.1\r\nhost: shop.test\r\ncontent-length: {size}\r\n\r\n");
        let mut client = fixture.send(&head).await;
        soon(client.write_all(&vec![b'#'; size])).await.expect("sent");
        rest(&mut fixture.send("GET / HTTP/1.0\r\nhost: other.test\r\n\r\n").await).await;
        drop(client);
        let (endpoint, listener) = raw_instance("new").await;
        fixture.set_routes(vec![holding(&[&endpoint])]).await;
        let mut received = Vec::new();
        let read = async {
            listener.accept().await.expect("a connection").0.read_to_end(&mut received).await
        };
        tokio::select! {
            biased;
            _ = read => {}
            () = eventually(async || fixture.proxy.connections() == 0) => {}
        }
        assert!(String::from_utf8_lossy(&received).matches('#').count() < size, "{size}");
    }
}

#[tokio::test]
async fn requests_beyond_the_memory_limit_fail_at_once_and_the_others_are_served() {
    // A quarter of it holds 25 requests of 80 KiB.
    let limits = Limits { memory: Some(8 << 20), ..Limits::default() };
    let (mut fixture, mut responses) =
        (Fixture::new(vec![holding(&[])], limits).await, JoinSet::new());
    for _ in 0..40 {
        let mut client = fixture.send(POST).await;
        responses.spawn(async move { rest(&mut client).await });
    }
    for _ in 25..40 {
        let response = responses.join_next().await.expect("a client").expect("a response");
        assert_has(&response, &[" 503 ", "Too many requests are waiting"]);
    }
    fixture.set_routes(vec![holding(&[&instance("new").await])]).await;
    for response in responses.join_all().await {
        assert_has(&response, &["200 OK"]);
    }
}

#[tokio::test]
async fn a_long_gap_ends_with_an_error_page_that_the_route_can_replace() {
    let (dead, _socket) = closed();
    for (endpoints, status) in [(&[][..], " 503 "), (&[&dead], " 502 ")] {
        let brief = Route { hold_ms: 20, ..route(endpoints) };
        let mut fixture = Fixture::new(vec![brief.clone()], Limits::default()).await;
        assert_has(&fixture.get("/", "").await, &[status, "text/plain", "no-store"]);
        let page = fixture.get("/", "accept: text/html,*/*\r\n").await;
        assert_has(&page, &[status, "text/html", "<h1>Temporarily unavailable"]);
        fixture.set_routes(vec![Route { error_page: Some("<p>Soon".into()), ..brief }]).await;
        assert_has(&fixture.get("/", "").await, &[status, "text/html", "length: 7\r\n", "<p>Soon"]);
    }
}

#[tokio::test]
async fn a_client_that_gives_up_waiting_is_a_failed_request_unless_the_route_or_the_request_expects_that()
 {
    let (endpoint, listener) = raw_instance("hanging").await;
    let slow = Route { prefix: "/slow".into(), timeout_ms: Some(3_600_000), ..route(&[&endpoint]) };
    let fixture = Fixture::new(vec![route(&[&endpoint]), slow], Limits::default()).await;
    let upload = "POST / HTTP/1.1\r\nhost: shop.test\r\ncontent-length: 4\r\n\r\nb";
    let get = |path: &str| format!("GET {path} HTTP/1.1\r\nhost: shop.test\r\n\r\n");
    let mut connections = Vec::new();
    for request in [&get("/"), &get("/slow"), &get("/poll"), &get("/sync?timeout=30000"), upload] {
        let client = fixture.send(request).await;
        let (mut server, _) = soon(listener.accept()).await.expect("a connection");
        until(&mut server, if request == upload { "\r\n\r\nb" } else { "\r\n\r\n" }).await;
        connections.push((client, server));
    }
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    for (client, mut server) in connections {
        drop(client);
        rest(&mut server).await;
    }
    let activity = fixture.proxy.activity().await.expect("a report");
    assert_eq!(activity.traffic.values().map(Traffic::errors).sum::<u64>(), 1, "{activity:?}");
}
