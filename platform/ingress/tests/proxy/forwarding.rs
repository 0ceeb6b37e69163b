//! Refused streams, unusual messages, and informational responses.

use std::future::poll_fn;

use bytes::Bytes;
use ingress::config::Route;
use ingress::proxy::Limits;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::fixture::{
    Fixture, assert_has, call, collect, http2, instance, raw_instance, rest, route, soon, until,
};

/// Acts as an HTTP/2 server until the first request has ended.
async fn receive_request(server: &mut TcpStream) {
    const SETTINGS: &[u8] = b"\0\0\x06\x04\0\0\0\0\0\0\x04\0\x10\0\0";
    const WINDOW_UPDATE: &[u8] = b"\0\0\x04\x08\0\0\0\0\0\0\x10\0\0";
    until(server, "SM\r\n\r\n").await;
    server.write_all(&[SETTINGS, WINDOW_UPDATE].concat()).await.expect("sent");
    loop {
        let mut head = [0; 9];
        soon(server.read_exact(&mut head)).await.expect("a frame");
        let length = u16::from_be_bytes([head[1], head[2]]);
        soon(server.read_exact(&mut vec![0; length.into()])).await.expect("a payload");
        if head[3] <= 1 && head[4] & 1 == 1 {
            return;
        }
    }
}

#[tokio::test]
async fn only_a_stream_that_an_instance_has_not_processed_is_sent_again() {
    let goaway = |last: u8| [&b"\0\0\x08\x07\0\0\0\0\0"[..], &[0, 0, 0, last, 0, 0, 0, 0]].concat();
    let reset = |code: u8| [&b"\0\0\x04\x03\0\0\0\0\x01"[..], &[0, 0, 0, code]].concat();
    for (frame, length, status) in [
        (goaway(0), 0, 200),
        (goaway(0), 40_000, 200),
        (reset(7), 10, 200),
        (goaway(0), 70_000, 502),
        (goaway(1), 0, 502),
        (reset(2), 10, 502),
    ] {
        let (first, listener) = raw_instance("first").await;
        let routes = vec![Route { is_h2c: true, ..route(&[&first, &instance("second").await]) }];
        let it = Fixture::new(routes, Limits::default()).await;
        let body: String = (0..length / 5).map(|it| (10_000 + it).to_string()).collect();
        let response = call(&http2(it.http).await, "POST", "/", body.as_bytes()).await;
        let (mut server, _) = listener.accept().await.expect("a connection");
        receive_request(&mut server).await;
        server.write_all(&frame).await.expect("sent");
        server.shutdown().await.expect("sent");
        let mut response = soon(response).await.expect("a response");
        assert_eq!(response.status(), status, "{frame:?} {length}");
        let text = collect(response.body_mut()).await.expect("a body");
        assert_eq!(text.ends_with(format!("\n{body}\nend").as_bytes()), status == 200);
    }
}

#[tokio::test]
async fn the_proxys_own_response_to_head_has_no_content() {
    let it = Fixture::new(Vec::new(), Limits::default()).await;
    let response =
        soon(call(&http2(it.http).await, "HEAD", "/", b"").await).await.expect("a response");
    assert_eq!((response.status().as_u16(), response.body().is_end_stream()), (404, true));
    assert!(response.headers()["content-length"] != "0" && response.headers().contains_key("date"));
}

#[tokio::test]
async fn only_the_target_of_a_request_is_percent_encoded() {
    let routes = vec![Route { prefix: "/a".into(), ..route(&[&instance("web").await]) }];
    let it = Fixture::new(routes, Limits::default()).await;
    let mut client = it.send("").await;
    for _ in 0..2 {
        let request =
            "POST /a?q={\"a\":1} HTTP/1.1\r\nhost: shop.test\r\ncontent-length: 7\r\n\r\nGET /<>";
        client.write_all(request.as_bytes()).await.expect("sent");
        assert_has(&until(&mut client, "\nend").await, &["\n/a?q={%22a%22:1} ", "\nGET /<>\n"]);
    }
}

#[tokio::test]
async fn early_hints_arrive_before_the_response_is_ready() {
    const HINT: &[u8] = b"HTTP/1.1 103 Early Hints\r\nlink: </a.css>\r\n\r\n";
    const RESPONSE: &[u8] = b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n";
    let (endpoint, listener) = raw_instance("web").await;
    let it = Fixture::new(vec![route(&[&endpoint])], Limits::default()).await;
    let hint = async || {
        let (mut server, _) = listener.accept().await.expect("a connection");
        until(&mut server, "\r\n\r\n").await;
        server.write_all(HINT).await.expect("sent");
        server
    };
    for version in ["1.1", "1.0"] {
        let mut client = it.send(&format!("GET / HTTP/{version}\r\nhost: shop.test\r\n\r\n")).await;
        let mut server = hint().await;
        if version == "1.1" {
            assert_eq!(until(&mut client, "\r\n\r\n").await.as_bytes(), HINT);
        }
        server.write_all(RESPONSE).await.expect("sent");
        assert_has(&until(&mut client, "\r\n").await, &[" 204 "]);
    }
    let mut response = call(&http2(it.http).await, "GET", "/", b"").await;
    let mut server = hint().await;
    let early = soon(poll_fn(|cx| response.poll_informational(cx))).await.expect("a hint");
    assert_eq!(early.expect("valid").headers()["link"], "</a.css>");
    server.write_all(RESPONSE).await.expect("sent");
    assert_eq!(soon(response).await.expect("a response").status(), 204);
}

#[tokio::test]
async fn a_broken_end_of_an_http2_stream_reaches_the_other_end() {
    let (endpoint, listener) = raw_instance("web").await;
    let it = Fixture::new(vec![route(&[&endpoint])], Limits::default()).await;
    let client = http2(it.http).await;
    for is_instance in [true, false] {
        let request = http::Request::post("http://shop.test/").body(()).expect("a request");
        let mut sender = client.clone().ready().await.expect("a connection");
        let (response, mut upload) = sender.send_request(request, false).expect("a stream");
        upload.send_data(Bytes::from("up"), false).expect("sent");
        let (mut server, _) = listener.accept().await.expect("a connection");
        until(&mut server, "up\r\n").await;
        let head = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n";
        server.write_all(head).await.expect("sent");
        let mut response = soon(response).await.expect("a response");
        if is_instance {
            drop(server);
            collect(response.body_mut()).await.expect_err("a reset");
        } else {
            upload.send_reset(h2::Reason::NO_ERROR);
            assert_eq!(rest(&mut server).await, "");
        }
    }
}
