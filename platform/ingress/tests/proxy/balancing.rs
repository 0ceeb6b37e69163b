//! The choice of an instance: retries, canaries and withdrawal.

use ingress::config::{Endpoint, Route};
use ingress::proxy::Limits;
use tokio::io::AsyncWriteExt;

use crate::fixture::{Fixture, assert_has, eventually, instance, raw_instance, rest, route, until};

const POST: &str = "POST / HTTP/1.0\r\nhost: shop.test\r\ncontent-length: 4\r\n\r\nbody";

#[tokio::test]
async fn a_failed_connection_is_retried_with_the_body() {
    // The port stays reserved, and refuses connections.
    let closed = tokio::net::TcpSocket::new_v4().expect("a socket");
    closed.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let live = instance("live").await;
    let dead = Endpoint { address: closed.local_addr().expect("an address"), ..live.clone() };
    let mut it = Fixture::new(vec![route(&[&dead, &live])], Limits::default()).await;
    for _ in 0..4 {
        assert_has(&rest(&mut it.send(POST).await).await, &["200 OK", "\nbody\n"]);
    }
    it.set_routes(vec![route(&[&dead])]).await;
    assert_has(&it.get("/", "").await, &[" 502 "]);
}

#[tokio::test]
async fn a_request_that_an_instance_received_is_not_retried() {
    let (crashing, listener) = raw_instance("crashing").await;
    let routes = vec![route(&[&crashing, &instance("live").await])];
    let it = Fixture::new(routes, Limits::default()).await;
    let mut client = it.send(POST).await;
    until(&mut listener.accept().await.expect("a connection").0, "body").await;
    assert_has(&rest(&mut client).await, &[" 502 "]);
}

#[tokio::test]
async fn a_get_is_sent_again_only_if_a_pooled_connection_closed_before_reading_it() {
    const OK: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nend";
    for (method, reads, sends_fin, status) in [
        ("GET", false, false, " 200 "),
        ("GET", false, true, " 200 "),
        ("GET", true, true, " 502 "),
        ("POST", false, false, " 502 "),
    ] {
        let (endpoint, listener) = raw_instance("web").await;
        let it = Fixture::new(vec![route(&[&endpoint])], Limits::default()).await;
        let mut client = it.send("GET / HTTP/1.1\r\nhost: shop.test\r\n\r\n").await;
        let (mut server, _) = listener.accept().await.expect("a connection");
        until(&mut server, "\r\n\r\n").await;
        server.write_all(OK).await.expect("sent");
        until(&mut client, "\r\n\r\nend").await;
        let request = format!("{method} /second HTTP/1.0\r\nhost: shop.test\r\n\r\n");
        client.write_all(request.as_bytes()).await.expect("sent");
        server.peek(&mut [0]).await.expect("a request");
        if reads {
            until(&mut server, "\r\n\r\n").await;
        }
        if sends_fin {
            server.shutdown().await.expect("sent");
        }
        drop(server);
        if status == " 200 " {
            let (mut server, _) = listener.accept().await.expect("a connection");
            assert_has(
                &until(&mut server, "\r\n\r\n").await,
                &["GET /second HTTP/1.1", "x-real-ip"],
            );
            server.write_all(OK).await.expect("sent");
        }
        assert_has(&rest(&mut client).await, &[status]);
    }
}

#[tokio::test]
async fn the_requests_of_a_withdrawn_instance_fail_once_its_host_does_not_respond() {
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let (address, listener) = (socket.local_addr().expect("an address"), socket.listen(0));
    let endpoint = Endpoint { instance: "lost".into(), address, is_canary: false };
    let mut it = Fixture::new(vec![route(&[&endpoint])], Limits::default()).await;
    let (mut client, listener) = (it.send(POST).await, listener.expect("a listener"));
    let (mut server, _) = listener.accept().await.expect("a connection");
    until(&mut server, "body").await;
    // With a full backlog, the kernel ignores further connections.
    let _queued = tokio::net::TcpStream::connect(address).await.expect("a connection");
    it.set_routes(vec![route(&[])]).await;
    assert_has(&rest(&mut client).await, &[" 502 "]);
}

#[tokio::test]
async fn canaries_receive_their_share() {
    let (old, new) = (instance("old").await, Endpoint { is_canary: true, ..instance("new").await });
    let mut it = Fixture::new(Vec::new(), Limits::default()).await;
    for (canary_percent, expected) in [(Some(0), 0), (Some(10), 2), (None, 10), (Some(100), 20)] {
        it.set_routes(vec![Route { canary_percent, ..route(&[&old, &new]) }]).await;
        let mut count = 0;
        for _ in 0..20 {
            count += usize::from(it.get("/", "").await.contains("instance=new"));
        }
        assert_eq!(count, expected, "{canary_percent:?}");
    }
}

#[tokio::test]
async fn a_withdrawn_instance_is_busy_until_its_response_ends() {
    let ((old, listener), new) = (raw_instance("old").await, instance("new").await);
    let unused = instance("unused").await;
    let mut it = Fixture::new(vec![route(&[&old, &unused])], Limits::default()).await;
    let mut client = it.send(POST).await;
    let (mut server, _) = listener.accept().await.expect("a connection");
    until(&mut server, "body").await;
    server.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n<").await.expect("sent");
    until(&mut client, "<").await;
    it.set_routes(vec![route(&[&new])]).await;
    assert_has(&it.get("/", "").await, &["instance=new"]);
    assert_eq!(it.proxy.activity().await.expect("a report").busy, ["old".to_owned()].into());
    server.write_all(b">").await.expect("sent");
    assert_eq!(rest(&mut client).await, ">");
    eventually(async || it.proxy.activity().await.expect("a report").busy.is_empty()).await;
}
