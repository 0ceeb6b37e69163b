//! The client and the instances, which record what they receive.

use std::future::poll_fn;
use std::net::SocketAddr;

use http::{Request, Response};
use ingress::config::Endpoint;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc::UnboundedSender;

use super::generate::Case;
use super::message::{Message, fields, map};
use crate::fixture::{http2, raw_instance};

/// Sends the request of a case. Returns `None` if the response is broken.
pub(super) async fn exchange(proxy: SocketAddr, case: &Case) -> Option<Message> {
    let (request, mut hints) = (&case.request, Vec::new());
    if case.is_http2 {
        let (method, target) = request.start.split_once(' ')?;
        let head = Request::builder()
            .method(method)
            .uri(format!("http://{}{target}", request.get("host")?));
        let mut head = head.body(()).expect("a request");
        *head.headers_mut() = map(&request.headers);
        let is_empty = request.body.is_empty() && request.trailers.is_empty();
        let (mut response, stream) = http2(proxy).await.send_request(head, is_empty).ok()?;
        if !is_empty {
            request.send(stream)?;
        }
        while let Some(hint) = poll_fn(|cx| response.poll_informational(cx)).await {
            let hint = hint.ok()?;
            hints.push(Message {
                start: hint.status().as_str().into(),
                headers: fields(hint.headers()),
                ..Message::default()
            });
        }
        let (head, body) = response.await.ok()?.into_parts();
        return Some(Message {
            hints,
            ..Message::receive(head.status.as_str().into(), &head.headers, body).await?
        });
    }
    let mut stream = BufReader::new(TcpStream::connect(proxy).await.expect("a connection"));
    stream.write_all(&request.encode(&format!("{} HTTP/1.1", request.start), true)).await.ok()?;
    let mut response = Message::read_head(&mut stream).await?;
    while response.start.starts_with('1') {
        // A server may leave out 100 once it has the body.
        hints.extend(Some(response).filter(|it| it.start != "100"));
        response = Message::read_head(&mut stream).await?;
    }
    if case.has_content() {
        response.read_body(&mut stream).await?;
    }
    Some(Message { hints, ..response })
}

/// Starts an instance that responds as the case does which a request names.
pub(super) async fn instance(is_h2c: bool, seen: UnboundedSender<Message>) -> Endpoint {
    let (endpoint, listener) = raw_instance("web").await;
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            socket.set_nodelay(true).expect("an option");
            if is_h2c {
                tokio::spawn(serve_http2(socket, seen.clone()));
            } else {
                tokio::spawn(serve_http1(BufReader::new(socket), seen.clone()));
            }
        }
    });
    endpoint
}

fn record(request: Message, seen: &UnboundedSender<Message>) -> Option<Case> {
    let case = Case::new(request.get("x-seed")?.parse().ok()?);
    seen.send(request).ok().map(|()| case)
}

async fn serve_http1(
    mut stream: BufReader<TcpStream>,
    seen: UnboundedSender<Message>,
) -> Option<()> {
    loop {
        let mut request = Message::read_head(&mut stream).await?;
        if request.get("expect").is_some() {
            stream.write_all(b"HTTP/1.1 100 Continue\r\n\r\n").await.ok()?;
        }
        request.read_body(&mut stream).await?;
        let case = record(request, &seen)?;
        let hints = case.response.hints.iter().map(|it| (it, false));
        for (it, has_body) in hints.chain([(&case.response, case.has_content())]) {
            stream
                .write_all(&it.encode(&format!("HTTP/1.1 {} Text", it.start), has_body))
                .await
                .ok()?;
        }
        if case.response.headers.iter().any(|it| it.1 == "close") {
            return Some(());
        }
    }
}

async fn serve_http2(socket: TcpStream, seen: UnboundedSender<Message>) -> Option<()> {
    let head = |message: &Message| {
        let mut head = Response::builder().status(&*message.start).body(()).expect("a response");
        *head.headers_mut() = map(&message.headers);
        head
    };
    let mut connection = h2::server::handshake(socket).await.ok()?;
    loop {
        let ((request, mut responder), seen) = (connection.accept().await?.ok()?, seen.clone());
        tokio::spawn(async move {
            let (parts, body) = request.into_parts();
            let start = format!("{} {}", parts.method, parts.uri.path_and_query()?);
            let mut request = Message::receive(start, &parts.headers, body).await?;
            request.add("host", parts.uri.authority()?.as_str());
            let case = record(request, &seen)?;
            for hint in &case.response.hints {
                responder.send_informational(head(hint)).ok()?;
            }
            let stream = responder.send_response(head(&case.response), !case.has_content()).ok()?;
            case.has_content().then(|| case.response.send(stream))
        });
    }
}
