//! `/backup`: streams a consistent copy of this master's journal as a tar archive.

use std::io::{self, BufWriter, Write};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use http::{Method, Response};
use http_body_util::StreamBody;
use hyper::body::Frame;
use journal::BackupScope;
use platform_state::audit::Access;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};

use crate::frontends::http::body::{ApiError, Body, boxed};
use crate::frontends::http::route::parameter;
use crate::frontends::http::{audit, read};
use crate::service::audit::BACKUP;
use crate::service::master::Master;

/// Each backup holds a thread and a copy of the journal's tail in memory.
static BACKUPS: Semaphore = Semaphore::const_new(2);
const CHUNK_BYTES: usize = 256 << 10;
/// A client that reads nothing for this long is disconnected.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn handle(master: &Master, parts: &Parts) -> Result<Response<Body>, ApiError> {
    authorize(master, parts)?;
    if parts.method != Method::GET {
        return Err(ApiError::MethodNotAllowed("GET", parts.method.to_string()));
    }
    let scope = match parameter(parts.uri.query().unwrap_or_default(), "history").as_deref() {
        None | Some("true") => BackupScope::Full,
        Some("false") => BackupScope::WithoutHistory,
        Some(_) => return Err(ApiError::BadRequest("'history' must be true or false".into())),
    };
    read::snapshot(master, parts).await?;
    let busy = |_| ApiError::Unavailable("Too many backups are in progress".into());
    let permit = BACKUPS.try_acquire().map_err(busy)?;
    let source = master.journal.backup(scope).await;
    let source = source
        .map_err(|error| ApiError::Unavailable(format!("Cannot read the journal: {error}")))?;
    audit::granted(master, parts, Access { action: BACKUP.into(), ..Access::default() }).await?;
    let (sender, mut chunks) = mpsc::channel(4);
    let sent = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let result = source.write_to(BufWriter::with_capacity(CHUNK_BYTES, ChunkSender(sender)));
        result.inspect_err(|error| tracing::warn!(%error, "cannot send the backup"))
    });
    // An error at the end aborts the response, so that no client takes a partial backup for a complete one.
    let end = futures::stream::once(async { sent.await?.map(|()| Bytes::new()) });
    let data = futures::stream::poll_fn(move |context| chunks.poll_recv(context));
    let frames = data.map(Ok).chain(end).map(|chunk| chunk.map(Frame::data));
    let mut response = Response::new(boxed(StreamBody::new(frames)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/x-tar"));
    Ok(response)
}

/// A backup contains secrets in plaintext. It needs the permission to add a master, which would receive the same data.
fn authorize(master: &Master, parts: &Parts) -> Result<(), ApiError> {
    let header = protocol::access::authorization(&parts.headers);
    if let Some(own) = master.access.security.connect_options().credential
        && !master.access.is_managed()
    {
        let denied = || ApiError::Forbidden("A backup requires the masters' --credential".into());
        return own.is_proven_by(header).then_some(()).ok_or_else(denied);
    }
    let principal = master.access.principal_of(&parts.headers);
    if principal.is_none() && master.access.requires_any() {
        return Err(ApiError::Unauthenticated(crate::auth::Realm::ReadWrite));
    }
    let permissions = master.access.permissions(principal.as_ref());
    permissions.check(protocol::access::Action::ChangeQuorum, None).map_err(ApiError::Forbidden)?;
    permissions.check_all().map_err(ApiError::Forbidden)
}

/// Feeds the response body from a blocking thread.
struct ChunkSender(mpsc::Sender<Bytes>);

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
