//! An HTTP/1.1 client for v1 calls.

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A connection on which one call follows another.
#[derive(Debug)]
pub(crate) struct Line(SendRequest<Full<Bytes>>);

impl Line {
    /// None if nobody is there.
    pub(crate) async fn open(address: &str) -> Option<Self> {
        let stream = TcpStream::connect(address).await.ok()?;
        stream.set_nodelay(true).ok()?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await.ok()?;
        tokio::spawn(connection);
        Some(Self(sender))
    }

    /// The answer before its body; none if the other side is gone.
    pub(crate) async fn send(
        &mut self,
        (method, path): (&str, &str),
        headers: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Option<Response<Incoming>> {
        let mut request = Request::builder().method(method).uri(path).header("host", "masters");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Full::new(body.into())).expect("a request");
        self.0.ready().await.ok()?;
        self.0.send_request(request).await.ok()
    }

    /// The status of the answer, and how many bytes it has, read to its end.
    pub(crate) async fn fetch(
        &mut self,
        target: (&str, &str),
        headers: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Option<(u16, usize)> {
        let answer = self.send(target, headers, body).await?;
        let (status, mut body, mut bytes) = (answer.status().as_u16(), answer.into_body(), 0);
        while let Some(frame) = body.frame().await {
            bytes += frame.ok()?.data_ref().map_or(0, Bytes::len);
        }
        Some((status, bytes))
    }

    /// The status of the answer alone.
    pub(crate) async fn ask(
        &mut self,
        target: (&str, &str),
        headers: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Option<u16> {
        Some(self.fetch(target, headers, body).await?.0)
    }
}

/// A connection on which calls follow one another without waiting for answers, as Mesos's own scheduler library makes
/// them.
#[derive(Debug)]
pub(crate) struct Pipe {
    stream: TcpStream,
    head: String,
    read: Vec<u8>,
}

impl Pipe {
    /// None if nobody is there.
    pub(crate) async fn open(address: &str, path: &str, headers: &[(&str, &str)]) -> Option<Self> {
        let stream = TcpStream::connect(address).await.ok()?;
        stream.set_nodelay(true).ok()?;
        let headers = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n"));
        let headers: String = headers.collect();
        let head = format!("POST {path} HTTP/1.1\r\nhost: masters\r\n{headers}content-length: ");
        Some(Self { stream, head, read: Vec::new() })
    }

    /// Makes all calls. Panics if one of them is not accepted; none if the other side is gone.
    pub(crate) async fn call(&mut self, bodies: &[Vec<u8>]) -> Option<()> {
        let mut calls = Vec::new();
        for body in bodies {
            calls.extend_from_slice(self.head.as_bytes());
            calls.extend_from_slice(format!("{}\r\n\r\n", body.len()).as_bytes());
            calls.extend_from_slice(body);
        }
        self.stream.write_all(&calls).await.ok()?;
        let mut answers = 0;
        while answers < bodies.len() {
            if self.stream.read_buf(&mut self.read).await.ok()? == 0 {
                return None;
            }
            // an answer that accepts has no body
            while let Some(end) = self.read.windows(4).position(|it| it == b"\r\n\r\n") {
                let answer: Vec<u8> = self.read.drain(..end + 4).collect();
                let is_accepted = answer.starts_with(b"HTTP/1.1 202 ");
                assert!(is_accepted, "{}", String::from_utf8_lossy(&answer));
                answers += 1;
            }
        }
        Some(())
    }
}

/// The status of a GET.
pub(crate) async fn get(address: &str, path: &str) -> Option<u16> {
    Line::open(address).await?.ask(("GET", path), &[], Vec::new()).await
}

/// The status of a call of the operator API.
pub(crate) async fn operate(address: &str, call: String) -> Option<u16> {
    let headers = [("content-type", "application/json")];
    Line::open(address).await?.ask(("POST", "/api/v1"), &headers, call.into_bytes()).await
}
