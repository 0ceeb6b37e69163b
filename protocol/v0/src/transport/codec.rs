//! Frames messages as pipelined HTTP requests.

use std::io;

use bytes::{Buf, BytesMut};
use httparse::Status;
use percent_encoding::percent_decode_str;

use super::omit::Omission;
use crate::Pid;
use crate::messages::Encoded;

/// Maximum size of a request head, a chunk header or the trailers.
const HEAD_BYTES_MAX: usize = 8 << 10;
const HEADERS_MAX: usize = 32;

/// A received message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The pid that the sender claims. The transport does not verify it.
    pub from: Pid,
    /// The id of the receiving process.
    pub to: String,
    /// The `Host` header. Apache's driver leaves it empty.
    pub host: String,
    /// The full protobuf name.
    pub name: String,
    /// The encoded message, or `None` if it exceeded the size limit and was discarded.
    pub body: Option<Vec<u8>>,
}

/// Encodes a message as one HTTP request.
pub fn frame(from: &Pid, to: &Pid, message: &Encoded) -> Vec<u8> {
    // mesos-go closes the connection unless `Keep-Alive` is spelled exactly like this.
    let head = format!(
        "POST /{}/{} HTTP/1.1\r\nUser-Agent: libprocess/{from}\r\nLibprocess-From: {from}\r\n\
         Connection: Keep-Alive\r\nHost: {}\r\nContent-Length: {}\r\n\r\n",
        to.id(),
        message.name,
        to.address(),
        message.body.len()
    );
    [head.as_bytes(), &message.body].concat()
}

/// A complete request: a message, or the reason why it is not one.
pub(super) type Request = Result<Envelope, &'static str>;

/// The part of a request that is expected next.
#[derive(Clone, Copy, Debug)]
enum Part {
    Body { remaining: u64 },
    ChunkSize,
    Chunk { remaining: u64 },
    ChunkEnd,
    Trailers,
    End,
}

/// An incremental request parser.
#[derive(Debug)]
pub(super) struct Decoder {
    pub(super) body_bytes_max: usize,
    /// The bytes that were dropped from registrations. The reader resets it.
    pub(super) omitted_bytes: usize,
    current: Option<(Request, Part)>,
    omission: Option<Omission>,
}

impl Decoder {
    pub(super) fn new(body_bytes_max: usize) -> Self {
        Self { body_bytes_max, omitted_bytes: 0, current: None, omission: None }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.current.is_none()
    }

    /// Consumes input up to the end of the next request. After an error the framing is lost.
    pub(super) fn decode(&mut self, input: &mut BytesMut) -> io::Result<Option<Request>> {
        if self.current.is_none() {
            self.current = parse_head(input)?;
            let envelope = self.current.as_ref().and_then(|(request, _)| request.as_ref().ok());
            self.omission = envelope.and_then(|it| Omission::of(&it.name));
        }
        while let Some((request, part)) = &mut self.current {
            if matches!(part, Part::End) {
                if self.omission.take().is_some_and(|it| !it.is_complete()) {
                    *request = Err("the registration is truncated or malformed");
                }
                return Ok(self.current.take().map(|(request, _)| request));
            }
            let mut keep = |data: &[u8]| {
                let Ok(envelope) = request else { return };
                envelope.body.take_if(|body| body.len() + data.len() > self.body_bytes_max);
                if let Some(body) = &mut envelope.body {
                    body.extend_from_slice(data);
                }
            };
            let append = |data: &[u8]| match &mut self.omission {
                Some(omission) => self.omitted_bytes += omission.filter(data, keep),
                None => keep(data),
            };
            let Some(next) = advance(*part, input, append)? else { break };
            *part = next;
        }
        if input.len() > HEAD_BYTES_MAX {
            return Err(invalid(format!("headers exceed {HEAD_BYTES_MAX} bytes")));
        }
        Ok(None)
    }
}

/// Consumes one part and returns the next, or `None` if more input is needed.
fn advance(
    part: Part,
    input: &mut BytesMut,
    append: impl FnOnce(&[u8]),
) -> io::Result<Option<Part>> {
    let data = |remaining: u64| {
        let length = remaining.min(input.len() as u64);
        append(&input[..length as usize]);
        (length as usize, remaining - length)
    };
    let (consumed, next) = match part {
        Part::Body { remaining: 0 } | Part::End => (0, Part::End),
        Part::Chunk { remaining: 0 } => (0, Part::ChunkEnd),
        _ if input.is_empty() => return Ok(None),
        Part::Body { remaining } => {
            let (length, remaining) = data(remaining);
            (length, Part::Body { remaining })
        }
        Part::Chunk { remaining } => {
            let (length, remaining) = data(remaining);
            (length, Part::Chunk { remaining })
        }
        Part::ChunkSize => match httparse::parse_chunk_size(input).map_err(invalid)? {
            Status::Partial => return Ok(None),
            Status::Complete((length, 0)) => (length, Part::Trailers),
            Status::Complete((length, remaining)) => (length, Part::Chunk { remaining }),
        },
        Part::ChunkEnd if input.len() < 2 => return Ok(None),
        Part::ChunkEnd if input.starts_with(b"\r\n") => (2, Part::ChunkSize),
        Part::ChunkEnd => return Err(invalid("a chunk is longer than its declared size")),
        Part::Trailers => {
            let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
            match httparse::parse_headers(input, &mut headers).map_err(invalid)? {
                Status::Partial => return Ok(None),
                Status::Complete((length, _)) => (length, Part::End),
            }
        }
    };
    input.advance(consumed);
    Ok(Some(next))
}

fn parse_head(input: &mut BytesMut) -> io::Result<Option<(Request, Part)>> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut head = httparse::Request::new(&mut headers);
    let Status::Complete(length) = head.parse(input).map_err(invalid)? else { return Ok(None) };
    let part = match (header(&head, "transfer-encoding"), header(&head, "content-length")) {
        (None, length) => Part::Body { remaining: length.unwrap_or("0").parse().map_err(invalid)? },
        (Some(encoding), None) if encoding.eq_ignore_ascii_case("chunked") => Part::ChunkSize,
        (Some(_), _) => return Err(invalid("unsupported Transfer-Encoding")),
    };
    let request = envelope(&head);
    input.advance(length);
    Ok(Some((request, part)))
}

fn envelope(head: &httparse::Request<'_, '_>) -> Request {
    let path = head.path.filter(|_| head.method == Some("POST"));
    let (to, name) = path
        .and_then(|path| path.strip_prefix('/')?.split_once('/'))
        .ok_or("expected POST /<process id>/<message name>")?;
    // Browsers add this header to every POST, and no driver does.
    if header(head, "origin").is_some() {
        return Err("web pages may not send messages");
    }
    let from = header(head, "libprocess-from")
        .or_else(|| header(head, "user-agent")?.strip_prefix("libprocess/"))
        .ok_or("the request has no Libprocess-From header")?;
    Ok(Envelope {
        from: from.parse().map_err(|_| "the sender's pid is not of the form id@host:port")?,
        to: percent_decode_str(to).decode_utf8_lossy().into_owned(),
        host: header(head, "host").unwrap_or_default().to_owned(),
        name: name.to_owned(),
        body: Some(Vec::new()),
    })
}

fn header<'a>(head: &httparse::Request<'_, 'a>, name: &str) -> Option<&'a str> {
    let header = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
    Some(std::str::from_utf8(header.value).unwrap_or_default())
}

fn invalid(cause: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("malformed HTTP request: {cause}"))
}
