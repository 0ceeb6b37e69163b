//! Clients share nothing that one of them can inherit or exhaust.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use ingress::config::{Endpoint, Route, Settings};
use ingress::proxy::Limits;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

use crate::fixture::{
    Fixture, assert_has, call, collect, eventually, http2, instance, networks, raw_instance, rest,
    route, soon, until, value,
};

/// Returns the connection on which an instance has received a request.
async fn peer(stream: &mut TcpStream, headers: &str) -> String {
    let request = format!("GET / HTTP/1.1\r\nhost: shop.test\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).await.expect("sent");
    value(&until(stream, "\nend").await, "peer=").to_owned()
}

#[tokio::test]
async fn a_connection_with_a_login_serves_only_its_client() {
    let routes = vec![route(&[&instance("a").await, &instance("b").await])];
    let mut it = Fixture::new(routes, Limits::default()).await;
    it.set_settings(Settings {
        trusted_proxies: networks(&["127.0.0.1/32"]),
        ..Settings::default()
    })
    .await;
    for login in
        ["authorization: NTLM abc", "authorization: negotiate abc", "proxy-authorization: NTLM abc"]
    {
        let (mut alice, mut visitor) = (it.send("").await, it.send("").await);
        let own = peer(&mut alice, &format!("{login}\r\n")).await;
        for _ in 0..3 {
            assert_ne!(peer(&mut visitor, "").await, own);
            assert_ne!(peer(&mut alice, "x-forwarded-for: 192.0.2.1\r\n").await, own);
            assert_eq!(peer(&mut alice, "").await, own);
        }
        drop(alice);
        for _ in 0..4 {
            assert_ne!(peer(&mut visitor, "").await, own);
        }
    }
}

/// Starts an HTTP/2 instance that allows four streams per connection, and responds to `/large` with 8 MiB.
async fn streaming_instance() -> Endpoint {
    static LARGE: [u8; 8 << 20] = [0; 8 << 20];
    let (endpoint, listener) = raw_instance("grpc").await;
    tokio::spawn(async move {
        while let Ok((socket, peer)) = listener.accept().await {
            tokio::spawn(async move {
                let handshake =
                    h2::server::Builder::new().max_concurrent_streams(4).handshake(socket);
                let mut connection = handshake.await.ok()?;
                loop {
                    let (request, mut responder) = connection.accept().await?.ok()?;
                    let is_large = request.uri().path() == "/large";
                    let body =
                        if is_large { Bytes::from_static(&LARGE) } else { peer.to_string().into() };
                    if responder
                        .send_response(Response::new(()), false)
                        .ok()?
                        .send_data(body, true)
                        .is_err()
                    {
                        return Some(());
                    }
                }
            });
        }
    });
    endpoint
}

#[tokio::test]
async fn paused_grpc_streams_block_no_other_call() {
    let routes = vec![Route { is_h2c: true, ..route(&[&streaming_instance().await]) }];
    let (it, mut paused) = (Fixture::new(routes, Limits::default()).await, Vec::new());
    for _ in 0..8 {
        let client = http2(it.http).await;
        for _ in 0..5 {
            paused.push(
                soon(call(&client, "POST", "/large", b"call").await).await.expect("a response"),
            );
        }
    }
    let (client, mut peers) = (http2(it.http).await, BTreeSet::new());
    for _ in 0..10 {
        let mut response = soon(call(&client, "GET", "/", b"").await).await.expect("a response");
        peers.insert(collect(response.body_mut()).await.expect("a body"));
    }
    assert!(peers.len() < 10, "no connection was reused");
    paused.truncate(1);
    assert_eq!(collect(paused[0].body_mut()).await.expect("a body").len(), 8 << 20);
}

/// Starts an instance whose responses never end.
async fn endless_instance() -> Endpoint {
    let (endpoint, listener) = raw_instance("endless").await;
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            tokio::spawn(async move {
                socket2::SockRef::from(&socket).set_send_buffer_size(32 << 10).expect("an option");
                let _ = socket.read(&mut [0; 4096]).await;
                let mut bytes = &b"HTTP/1.1 200 OK\r\n\r\n"[..];
                while socket.write_all(bytes).await.is_ok() {
                    bytes = &[0; 16 << 10];
                }
            });
        }
    });
    endpoint
}

#[tokio::test]
async fn stalled_clients_are_shed_when_the_budget_is_used_up() {
    const ENDLESS: &str = "GET /endless HTTP/1.1\r\nhost: shop.test\r\n\r\n";
    let endless = Route { prefix: "/endless".into(), ..route(&[&endless_instance().await]) };
    let hour = Duration::from_secs(3600);
    let limits = Limits { memory: Some(8 << 20), send: hour, head: hour, ..Limits::default() };
    let it = Fixture::new(vec![route(&[&instance("web").await]), endless], limits).await;
    let (mut normal, mut stalled) = (it.send("").await, Vec::new());
    peer(&mut normal, "").await;
    let (greedy, mut streams) = (http2(it.http).await, Vec::new());
    for _ in 0..128 {
        let request = http::Request::get("http://shop.test/endless").body(()).expect("a request");
        let Ok(mut sender) = greedy.clone().ready().await else { break };
        streams.extend(sender.send_request(request, true));
    }
    let mut shed = 0;
    eventually(async || {
        shed += it.proxy.activity().await.expect("a report").shed;
        shed == 1 && it.proxy.connections() == 1
    })
    .await;
    for _ in 0..100 {
        stalled.push(it.send(ENDLESS).await);
        peer(&mut normal, "").await;
    }
    // Each holds at least 256 KiB.
    eventually(async || it.proxy.connections() <= 33).await;
    let partial = format!("GET / HTTP/1.1\r\na: {}", "b".repeat(60_000));
    for _ in 0..200 {
        let mut stream = it.send("").await;
        // It may be shed already.
        let _ = stream.write_all(partial.as_bytes()).await;
        stalled.push(stream);
    }
    eventually(async || it.proxy.connections() <= (8 << 20) / 60_000).await;
    peer(&mut normal, "").await;
    assert_has(&it.get("/", "").await, &["200 OK"]);
}

#[tokio::test]
async fn a_steady_slow_download_is_not_cut() {
    // With the kernel's default, this client makes the socket writable only once in about eight seconds.
    let limits = Limits { send: Duration::from_secs(3), ..Limits::default() };
    let it = Fixture::new(vec![route(&[&endless_instance().await])], limits).await;
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_recv_buffer_size(32 << 10).expect("an option");
    let mut client = socket.connect(it.http).await.expect("a connection");
    client.write_all(b"GET / HTTP/1.1\r\nhost: shop.test\r\n\r\n").await.expect("sent");
    for _ in 0..60 {
        soon(client.read_exact(&mut vec![0; 16 << 10])).await.expect("more");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(it.proxy.connections(), 1);
    eventually(async || it.proxy.connections() == 0).await;
}

#[tokio::test]
async fn the_content_type_of_grpc_lifts_no_timeout_of_an_http_route() {
    let limits = Limits { body: Duration::from_millis(200), ..Limits::default() };
    let it = Fixture::new(vec![route(&[&instance("web").await])], limits).await;
    let head = "POST / HTTP/1.1\r\nhost: shop.test\r\ncontent-type: application/grpc\r\n";
    let mut client = it.send(&format!("{head}content-length: 9\r\n\r\na")).await;
    assert_has(&rest(&mut client).await, &[" 408 "]);
}
