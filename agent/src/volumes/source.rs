//! The source of a move: `POST /volumes/source?volume=POSITION&step=STEP`, with the ticket of an order.
//!
//! `begin` returns the time from which changes count and the size. `changes&since=TIME` returns the changed paths, each
//! after a byte with [`SPARSE`] and [`HUGE`] and before a zero byte, and requires that no task uses the volume.
//! `record` returns its record of uploaded files, and `sparse` its sparse files.
//! With `rsync`, the two bodies are the connection to an rsync daemon.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, BufWriter, Seek, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Stdio;
use std::sync::PoisonError;

use agent_sys::file::optional;
use backup::orders;
use bytes::Bytes;
use futures::StreamExt;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio_util::codec::{BytesCodec, FramedRead};

use super::host::Host;
use super::rsync::Daemon;
use super::{allocation, changes, users};

const CHUNK_BYTES: usize = 256 << 10;
/// The flags of a changed file. The first is always set.
const CHANGED: u8 = 1;
pub(super) const SPARSE: u8 = 2;
pub(super) const HUGE: u8 = 4;
const HUGE_BYTES: u64 = 4 << 30;

pub(crate) type Body = UnsyncBoxBody<Bytes, io::Error>;

/// Returns the volume at a position of the order, if the ticket allows it.
pub(crate) fn admit(host: &Host, ticket: &str, position: &str) -> Option<orders::Volume> {
    let served = host.served.lock().unwrap_or_else(PoisonError::into_inner);
    served.get(&pki::fingerprint(ticket.as_bytes()))?.get(position.parse::<usize>().ok()?).cloned()
}

/// Performs one step. Blocks.
pub(crate) fn respond(
    host: &Host,
    (wanted, ticket): (&orders::Volume, &str),
    (step, since): (&str, i64),
    request: Incoming,
) -> io::Result<Body> {
    let (volume, directory) = host.find_complete(wanted)?;
    let content = match step {
        "rsync" => return connect(&directory, ticket, request),
        "begin" => {
            format!("{} {}", changes::begin(&directory)?, changes::bytes(&directory)?).into_bytes()
        }
        "record" => optional(fs::read(host.directories.merge_record(&volume)))?.unwrap_or_default(),
        "sparse" => allocation::sparse_files(&directory)?,
        "changes" if users::is_used(&host.data.read().state, &host.replicas, &volume) => {
            return Err(io::Error::other("a task still uses the volume"));
        }
        "changes" => {
            let mut paths = BufWriter::new(tempfile::tempfile_in(&host.work_dir)?);
            changes::each(&directory, (since, &BTreeSet::new()), |path, it| {
                let sparse = if allocation::is_sparse(it.len(), it.blocks()) { SPARSE } else { 0 };
                let flags = CHANGED | sparse | if it.len() > HUGE_BYTES { HUGE } else { 0 };
                paths.write_all(&[&[flags][..], path.as_os_str().as_bytes(), b"\0"].concat())
            })?;
            let mut file = paths.into_inner()?;
            file.rewind()?;
            return Ok(body_of(tokio::fs::File::from_std(file)));
        }
        _ => return Err(io::Error::other("unknown step")),
    };
    Ok(body_of(io::Cursor::new(content)))
}

fn connect(directory: &Path, ticket: &str, request: Incoming) -> io::Result<Body> {
    let (daemon, (own, other)) =
        (Daemon::new(directory, ticket)?, std::os::unix::net::UnixStream::pair()?);
    let mut command = tokio::process::Command::from(daemon.command());
    let mut child = command
        .stdin(OwnedFd::from(other))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    child.id().into_iter().for_each(backup::program::reset_oom_score);
    own.set_nonblocking(true)?;
    let (output, input) = UnixStream::from_std(own)?.into_split();
    tokio::spawn(async move {
        // The daemon exits when its input ends.
        let _ = forward(request, input).await;
        let _ = child.wait().await;
        drop(daemon);
    });
    Ok(body_of(output))
}

/// Streams a reader.
pub(super) fn body_of(reader: impl AsyncRead + Send + 'static) -> Body {
    let chunks = FramedRead::with_capacity(reader, BytesCodec::new(), CHUNK_BYTES);
    UnsyncBoxBody::new(StreamBody::new(
        chunks.map(|chunk| chunk.map(|it| Frame::data(it.freeze()))),
    ))
}

/// Writes a body until it ends.
pub(super) async fn forward<B>(mut body: B, mut writer: impl AsyncWrite + Unpin) -> io::Result<()>
where
    B: hyper::body::Body<Data = Bytes, Error = hyper::Error> + Unpin,
{
    while let Some(frame) = body.frame().await {
        writer.write_all(&frame.map_err(io::Error::other)?.into_data().unwrap_or_default()).await?;
    }
    writer.flush().await
}
