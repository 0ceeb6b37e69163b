//! Requests and responses as plain data, and their encodings.

use std::fmt;

use bytes::Bytes;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderName, HeaderValue};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::TcpStream;

use crate::fixture::collect;

/// Names and values, in order. Each character stands for one byte.
pub(super) type Fields = Vec<(String, String)>;

/// A request or a response.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Message {
    /// `METHOD TARGET`, or the status.
    pub(super) start: String,
    pub(super) headers: Fields,
    pub(super) body: Vec<u8>,
    pub(super) trailers: Fields,
    /// The informational responses before it.
    pub(super) hints: Vec<Message>,
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { start, headers, body, trailers, hints } = self;
        let headers: Vec<_> =
            headers.iter().map(|(name, it)| format!("{name:.30}: {it:.60}")).collect();
        write!(f, "{hints:?} {start:.200} {headers:?} {} bytes {trailers:?}", body.len())
    }
}

pub(super) fn bytes(text: &str) -> Vec<u8> {
    text.chars().map(|it| it as u8).collect()
}

pub(super) fn text(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

impl Message {
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|it| it.0.eq_ignore_ascii_case(name)).map(|it| it.1.as_str())
    }

    pub(super) fn add(&mut self, name: &str, value: impl Into<String>) {
        self.headers.push((name.into(), value.into()));
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.headers.retain(|it| !it.0.eq_ignore_ascii_case(name));
    }

    /// Encodes it as HTTP/1, after the first line `line`.
    pub(super) fn encode(&self, line: &str, has_body: bool) -> Vec<u8> {
        let block = |fields: &Fields| {
            let lines: Vec<_> =
                fields.iter().map(|(name, it)| format!("{name}: {it}\r\n")).collect();
            bytes(&(lines.concat() + "\r\n"))
        };
        let mut all = [bytes(line), b"\r\n".into(), block(&self.headers)].concat();
        if has_body && self.get("transfer-encoding").is_some() {
            for chunk in self.body.chunks(self.body.len() / 3 + 1) {
                all.extend([format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat());
            }
            all.extend([&b"0\r\n"[..], &block(&self.trailers)].concat());
        } else if has_body {
            all.extend(&self.body);
        }
        all
    }

    /// Reads the head of an HTTP/1 message.
    pub(super) async fn read_head(stream: &mut BufReader<TcpStream>) -> Option<Self> {
        let line = read_line(stream).await?;
        let words: Vec<_> = line.split(' ').collect();
        let start = if line.starts_with("HTTP/") { words[1].into() } else { words[..2].join(" ") };
        Some(Self { start, headers: read_fields(stream).await?, ..Self::default() })
    }

    /// Reads its body. Without a length, only that of a response lasts until the connection closes.
    pub(super) async fn read_body(&mut self, stream: &mut BufReader<TcpStream>) -> Option<()> {
        let mut read = async |stream: &mut BufReader<TcpStream>, length: u64| {
            stream.take(length).read_to_end(&mut self.body).await.ok()
        };
        let find = |name: &str| self.headers.iter().find(|it| it.0 == name);
        if find("transfer-encoding").is_some() {
            while let length @ 1.. = u64::from_str_radix(&read_line(stream).await?, 16).ok()? {
                read(stream, length).await?;
                read_line(stream).await?;
            }
            self.trailers = read_fields(stream).await?;
        } else if let Some((_, length)) = find("content-length") {
            read(stream, length.parse().ok()?).await?;
        } else if !self.start.contains(' ') {
            read(stream, u64::MAX).await?;
        }
        Some(())
    }

    /// Reads the rest of an HTTP/2 message.
    pub(super) async fn receive(
        start: String,
        headers: &HeaderMap,
        mut stream: RecvStream,
    ) -> Option<Self> {
        let body = collect(&mut stream).await.ok()?;
        let trailers = fields(&stream.trailers().await.ok()?.unwrap_or_default());
        Some(Self { start, headers: fields(headers), body, trailers, hints: Vec::new() })
    }

    /// Sends its body and trailers over HTTP/2.
    pub(super) fn send(&self, mut stream: SendStream<Bytes>) -> Option<()> {
        stream.send_data(self.body.clone().into(), self.trailers.is_empty()).ok()?;
        if self.trailers.is_empty() {
            Some(())
        } else {
            stream.send_trailers(map(&self.trailers)).ok()
        }
    }
}

async fn read_line(stream: &mut BufReader<TcpStream>) -> Option<String> {
    let mut line = Vec::new();
    stream.read_until(b'\n', &mut line).await.ok()?;
    line.strip_suffix(b"\r\n").map(text)
}

async fn read_fields(stream: &mut BufReader<TcpStream>) -> Option<Fields> {
    let mut all = Fields::new();
    while let Some((name, value)) = read_line(stream).await?.split_once(':') {
        all.push((name.to_ascii_lowercase(), value.trim_matches(' ').into()));
    }
    Some(all)
}

pub(super) fn fields(map: &HeaderMap) -> Fields {
    map.iter().map(|(name, value)| (name.to_string(), text(value.as_bytes()))).collect()
}

/// Converts the fields that HTTP/2 can carry.
pub(super) fn map(fields: &Fields) -> HeaderMap {
    let valid = fields.iter().filter_map(|(name, value)| {
        Some((name.parse::<HeaderName>().ok()?, HeaderValue::from_bytes(&bytes(value)).ok()?))
    });
    let hop_by_hop = ["connection", "keep-alive", "transfer-encoding", "x-hop", "host"];
    valid.filter(|(name, _)| !hop_by_hop.contains(&name.as_str())).collect()
}
