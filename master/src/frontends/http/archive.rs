//! Responds with a tar archive that a blocking thread writes.

use std::io::{self, BufWriter, Write};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use http::Response;
use http::header::{CONTENT_TYPE, HeaderValue};
use http_body_util::StreamBody;
use hyper::body::Frame;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::body::{Body, boxed};

const CHUNK_BYTES: usize = 256 << 10;
/// A client that reads nothing for this long is disconnected.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Streams what `write` produces. The log calls it `subject`.
pub(crate) fn respond(
    subject: &'static str,
    write: impl FnOnce(BufWriter<ChunkSender>) -> io::Result<()> + Send + 'static,
) -> Response<Body> {
    let (sender, mut chunks) = mpsc::channel(4);
    let sent = tokio::task::spawn_blocking(move || {
        let result = write(BufWriter::with_capacity(CHUNK_BYTES, ChunkSender(sender)));
        result.inspect_err(|error| tracing::warn!(%error, "cannot send {subject}"))
    });
    // An error at the end aborts the response, so that no client takes a partial archive for a complete one.
    let end = futures::stream::once(async { sent.await?.map(|()| Bytes::new()) });
    let data = futures::stream::poll_fn(move |context| chunks.poll_recv(context));
    let frames = data.map(Ok).chain(end).map(|chunk| chunk.map(Frame::data));
    let mut response = Response::new(boxed(StreamBody::new(frames)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/x-tar"));
    response
}

/// Feeds the response body from a blocking thread.
pub(crate) struct ChunkSender(mpsc::Sender<Bytes>);

impl Write for ChunkSender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.send_timeout(Bytes::copy_from_slice(bytes), STALL_TIMEOUT);
        let stalled = |_| io::Error::other("the client disconnected or stopped reading");
        Handle::current().block_on(sent).map_err(stalled)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
