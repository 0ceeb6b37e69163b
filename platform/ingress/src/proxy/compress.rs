//! Compresses responses with gzip, without delaying any part of a stream.

use std::io::Write;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE,
    ETAG, VARY,
};
use http::response::Parts;
use http::{HeaderMap, HeaderValue, StatusCode};
use hyper::body::{Body, Frame, Incoming};

use super::budget::{Charge, GZIP_BYTES};
use super::client::Client;
use super::origin::items;

/// The minimum declared length of a response that is compressed.
const LENGTH_MIN: u64 = 1024;
const LEVEL: u32 = 4;
/// The output that is passed on even though more input is ready.
const OUTPUT_BYTES: usize = 16 << 10;

/// Returns whether a request accepts gzip.
pub(super) fn is_accepted(headers: &HeaderMap) -> bool {
    let weight = |wanted: &str| {
        items(headers, &ACCEPT_ENCODING).find_map(|it| {
            let text = str::from_utf8(it).ok()?;
            let (name, weight) = text.split_once(';').unwrap_or((text, "q=1"));
            let weight = weight.split_once('=').and_then(|(_, it)| it.trim().parse::<f32>().ok());
            name.trim().eq_ignore_ascii_case(wanted).then_some(weight.unwrap_or(0.0))
        })
    };
    weight("gzip").or_else(|| weight("*")).is_some_and(|it| it > 0.0)
}

fn is_text(headers: &HeaderMap) -> bool {
    let value = headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok()).unwrap_or_default();
    let kind = value.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let endings = ["json", "/xml", "+xml", "javascript", "/wasm", "font/ttf", "font/otf"];
    // An event stream would hold its encoder for hours.
    kind.starts_with("text/") && kind != "text/event-stream"
        || !kind.starts_with("application/grpc") && endings.iter().any(|it| kind.ends_with(it))
}

/// The encoder of one response.
pub(super) struct Gzip {
    /// `None` after the end.
    encoder: Option<GzEncoder<Vec<u8>>>,
    has_unflushed_input: bool,
    trailers: Option<Frame<Bytes>>,
    _charge: Charge,
}

impl Gzip {
    /// Decides whether to compress a response, and changes its headers accordingly.
    pub(super) fn start(
        client: &Client,
        head: &mut Parts,
        body: &Incoming,
        is_accepted: bool,
    ) -> Option<Box<Self>> {
        let headers = &mut head.headers;
        let lists = |headers: &HeaderMap, name, item: &[u8]| {
            items(headers, &name).any(|it| it.eq_ignore_ascii_case(item))
        };
        if head.status == StatusCode::PARTIAL_CONTENT
            || headers.contains_key(CONTENT_ENCODING)
            || lists(headers, CACHE_CONTROL, b"no-transform")
            || !is_text(headers)
        {
            return None;
        }
        if !lists(headers, VARY, b"accept-encoding") {
            headers.append(VARY, HeaderValue::from_static("Accept-Encoding"));
        }
        // An HTTP/2 instance may declare a length for content that it does not send.
        let is_empty = matches!(head.status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
        if !is_accepted || is_empty || body.size_hint().exact().is_some_and(|it| it < LENGTH_MIN) {
            return None;
        }
        headers.remove(CONTENT_LENGTH);
        headers.remove(ACCEPT_RANGES);
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        // A strong validator promises the same bytes.
        if let Some(tag) = headers.get_mut(ETAG).filter(|it| !it.as_bytes().starts_with(b"W/"))
            && let Ok(weak) = HeaderValue::from_bytes(&[b"W/", tag.as_bytes()].concat())
        {
            *tag = weak;
        }
        Some(Box::new(Self {
            _charge: client.account.charge(GZIP_BYTES),
            encoder: Some(GzEncoder::new(Vec::new(), Compression::new(LEVEL))),
            has_unflushed_input: false,
            trailers: None,
        }))
    }

    pub(super) fn is_finished(&self) -> bool {
        self.encoder.is_none() && self.trailers.is_none()
    }

    /// Returns the next part of the compressed body.
    pub(super) fn poll_frame(
        &mut self,
        body: &mut Incoming,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Some(encoder) = &mut self.encoder else {
            return Poll::Ready(self.trailers.take().map(Ok));
        };
        let mut is_last = false;
        // Writing to memory cannot fail.
        while !is_last && encoder.get_ref().len() < OUTPUT_BYTES {
            match Pin::new(&mut *body).poll_frame(cx)?.map(|it| it.map(Frame::into_data)) {
                Poll::Pending if std::mem::take(&mut self.has_unflushed_input) => {
                    let _ = encoder.flush();
                    break;
                }
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Some(Ok(data))) => {
                    let _ = encoder.write_all(&data);
                    (self.has_unflushed_input, is_last) = (true, body.is_end_stream());
                }
                Poll::Ready(other) => {
                    (self.trailers, is_last) = (other.and_then(Result::err), true);
                }
            }
        }
        let output = if is_last {
            self.encoder.take().and_then(|it| it.finish().ok()).unwrap_or_default()
        } else {
            std::mem::take(encoder.get_mut())
        };
        Poll::Ready(Some(Ok(Frame::data(output.into()))))
    }
}
