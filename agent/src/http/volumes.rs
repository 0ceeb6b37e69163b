//! `/volumes/export` and `/volumes/import`: a persistent volume as a tar stream. `/volumes/source` serves a move.

use std::collections::BTreeSet;
use std::fs::Metadata;
use std::io::{self, BufWriter, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use agent_containers::replicas::Replicas;
use agent_containers::storage::volume_paths::VolumePath;
use agent_containers::volume_archive::{self, StagedImport};
use agent_core::state::State;
use agent_model::error_text::error_chain;
use agent_model::volume::Volume;
use agent_sys::file::{self, proc_fd_path};
use agent_sys::walk::walk;
use bytes::Bytes;
use http::{Method, Request, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use nix::unistd::{Uid, User};
use protocol::access::Action;
use task_launch::GroupVolume;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::{block_in_place, spawn_blocking};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

use super::Api;
use super::access::Caller;
use super::reply::{self, Reply};
use super::request::{Query, pending_body};
use crate::runtime::event_loop::SharedData;
use crate::volumes::users::is_used;
use crate::volumes::{Host, overwritten, source};

pub(super) const CHUNK_BYTES: usize = 64 << 10;
/// The maximum pause of a client that sends or receives an archive.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// How long the rest of a rejected archive is read, so that its sender receives the response.
const LINGER: Duration = Duration::from_secs(5);
/// The maximum size of an archive for a group volume: 1 PiB.
const GROUP_MEGABYTES_MAX: f64 = 1_073_741_824.0;
const IN_USE: &str = "A task uses the volume";

/// The volumes that are being exported or imported.
static TRANSFERS: Mutex<BTreeSet<Volume>> = Mutex::new(BTreeSet::new());

/// The only export or import of a volume.
struct Transfer {
    volume: Volume,
    megabytes: f64,
    replicas: Arc<Replicas>,
}

impl Transfer {
    fn start(api: &Api, query: &Query) -> Result<Self, Box<Reply>> {
        let (Some(role), Some(id)) = (query.get("role"), query.get("id")) else {
            return Err(Box::new(reply::bad_request("Expected the parameters 'role' and 'id'")));
        };
        let data = api.data.read();
        let mut volumes = data.state.total.iter().filter_map(|it| Some((Volume::of(it)?, it)));
        let (volume, resource) = volumes
            .find(|(it, _)| it.role == role && it.id == id)
            .ok_or_else(|| reject(StatusCode::NOT_FOUND, "This agent has no such volume"))?;
        if !TRANSFERS.lock().unwrap_or_else(PoisonError::into_inner).insert(volume.clone()) {
            return Err(reject(StatusCode::CONFLICT, "The volume is being exported or imported"));
        }
        let megabytes = resource.scalar.as_ref().map_or(0.0, |it| it.value);
        Ok(Self { volume, megabytes, replicas: api.containerizer.replicas() })
    }

    fn open(&self, work_dir: &Path) -> Result<OwnedFd, Box<Reply>> {
        let directory = self.volume.directory(work_dir).canonicalize();
        let opened = directory.and_then(|it| file::open(&it).map_err(io::Error::other));
        opened.map_err(|error| failed(&error))
    }

    fn is_used(&self, state: &State) -> bool {
        is_used(state, &self.replicas, &self.volume)
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        TRANSFERS.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.volume);
    }
}

#[expect(clippy::unnecessary_box_returns, reason = "handlers return their rejections boxed")]
fn reject(status: StatusCode, text: &str) -> Box<Reply> {
    Box::new(reply::text(status, text))
}

#[expect(clippy::unnecessary_box_returns, reason = "handlers return their rejections boxed")]
fn failed(error: &io::Error) -> Box<Reply> {
    let text = format!("Cannot access the volume: {}", error_chain(error));
    reject(StatusCode::INTERNAL_SERVER_ERROR, &text)
}

/// Serves a step of a move. The ticket of an order authorizes it, instead of credentials.
pub(super) async fn serve_move(api: &Api, request: Request<Incoming>) -> Reply {
    let query = Query::of(&request);
    let ticket = request
        .headers()
        .get(backup::orders::TICKET_HEADER)
        .and_then(|it| it.to_str().ok())
        .unwrap_or_default()
        .to_owned();
    let admitted = api
        .volumes
        .clone()
        .and_then(|host| Some((source::admit(&host, &ticket, query.get("volume")?)?, host)));
    let Some((volume, host)) = admitted else {
        return reply::text(
            StatusCode::FORBIDDEN,
            "The request has no ticket from the current leader",
        );
    };
    pending_body(&request).received();
    let responded = spawn_blocking(move || {
        let since = query.get("since").and_then(|it| it.parse().ok()).unwrap_or(0);
        source::respond(
            &host,
            (&volume, &ticket),
            (query.get("step").unwrap_or_default(), since),
            request.into_body(),
        )
    });
    match responded.await.unwrap_or_else(|error| Err(error.into())) {
        Ok(body) => reply::stream("application/octet-stream", body),
        Err(error) => *failed(&error),
    }
}

/// Returns the time of the latest change in a directory.
fn changed_at(directory: &Path) -> io::Result<(i64, i64)> {
    let mut latest = (0, 0);
    walk(&directory.join("."), |_, _, it| latest = latest.max((it.st_ctime, it.st_ctime_nsec)))?;
    Ok(latest)
}

/// Streams a volume. The caller must be allowed to read the sandboxes of every user who owns a file in it.
pub(super) fn export(api: &Api, caller: &Caller, query: &Query) -> Result<Reply, Box<Reply>> {
    let transfer = Transfer::start(api, query)?;
    transfer.replicas.check_complete(&transfer.volume.id).map_err(|error| failed(&error))?;
    if let Some(host) = &api.volumes {
        let checked = block_in_place(|| host.directories.check_data(&transfer.volume));
        checked.map_err(|error| failed(&error))?;
    }
    let directory = block_in_place(|| transfer.open(&api.config.work_dir))?;
    let path = proc_fd_path(&directory);
    let check = |uid: u32| {
        let user = User::from_uid(Uid::from_raw(uid)).ok().flatten();
        caller.check(Action::AccessSandboxes, Some(&user.map_or(uid.to_string(), |it| it.name)))
    };
    let owners = block_in_place(|| {
        let own = path.metadata().map_err(|error| failed(&error))?.uid();
        check(own)?;
        let mut owners = volume_archive::owners(&path).map_err(|error| failed(&error))?;
        owners.insert(own);
        owners.iter().try_for_each(|uid| check(*uid)).map(|()| owners)
    })?;
    let (data, is_live) = (api.data.clone(), query.get("live") == Some("true"));
    if !is_live && transfer.is_used(&data.read().state) {
        return Err(reject(StatusCode::CONFLICT, IN_USE));
    }
    // A task may start and end during the export.
    let changes = move |path: &Path| (!is_live).then(|| changed_at(path)).transpose();
    let before = block_in_place(|| changes(&path)).map_err(|error| failed(&error))?;
    let (sender, receiver) = mpsc::channel(2);
    spawn_blocking(move || {
        let is_known = |it: &Metadata| {
            let is_known = owners.contains(&it.uid()) || it.is_dir() && it.uid() == 0;
            is_known.then_some(()).ok_or_else(|| io::Error::other("its owner has changed"))
        };
        let writer = BufWriter::with_capacity(CHUNK_BYTES, BodyWriter(Some(sender)));
        let mut archive = tar::Builder::new(writer);
        let exported = volume_archive::export(&proc_fd_path(&directory), &mut archive, is_known)
            .and_then(|()| {
                let is_used = !is_live && transfer.is_used(&data.read().state);
                if is_used || changes(&path)? != before {
                    return Err(io::Error::other("a task started to use the volume"));
                }
                archive.finish()?;
                archive.get_mut().flush()
            });
        if let Err(error) = exported {
            tracing::warn!(volume = ?transfer.volume, %error, "cannot export persistent volume");
            archive.get_mut().get_mut().fail(error);
        }
        // The client's next request may follow the end of the response at once.
        drop(transfer);
    });
    let body = UnsyncBoxBody::new(StreamBody::new(ReceiverStream::new(receiver)));
    Ok(reply::stream("application/x-tar", body))
}

/// Replaces a volume's files, and responds with the id of the copy that keeps the former ones, if there were any.
///
/// An archive chooses their owners and modes, so the caller must be allowed to run as root.
pub(super) async fn import(api: &Api, caller: &Caller, request: Request<Incoming>) -> Reply {
    if request.method() != Method::POST {
        return reply::only_post(request.method());
    }
    let (query, pending) = (Query::of(&request), pending_body(&request));
    let mut reader = BodyReader { body: request.into_body(), chunk: Bytes::new() };
    let allowed = caller.check(Action::LaunchStandaloneContainers, Some("root"));
    let transfer = allowed.and_then(|()| {
        pending.received();
        Transfer::start(api, &query)
    });
    let (work_dir, data) = (api.config.work_dir.clone(), api.data.clone());
    let host = api.volumes.clone();
    // The body is fed by the connection's task, which therefore must not block.
    let imported = spawn_blocking(move || {
        let imported = transfer.and_then(|it| {
            let copy = extract((&work_dir, &data, host.as_deref()), &it, &query, &mut reader)?;
            if let Some(host) = host {
                host.directories.record_import(&it.volume).map_err(|error| failed(&error))?;
            }
            Ok(copy)
        });
        (imported, reader)
    });
    let Ok((imported, mut reader)) = imported.await else {
        return reply::plain(StatusCode::INTERNAL_SERVER_ERROR);
    };
    let rejection = match imported {
        Ok(copy) => return copy.map_or_else(reply::empty, |id| reply::text(StatusCode::OK, id)),
        Err(rejection) => rejection,
    };
    tokio::spawn(timeout(
        LINGER,
        async move { while let Some(Ok(_)) = reader.body.frame().await {} },
    ));
    *rejection
}

fn extract(
    (work_dir, data, host): (&Path, &SharedData, Option<&Host>),
    transfer: &Transfer,
    query: &Query,
    archive: impl Read,
) -> Result<Option<String>, Box<Reply>> {
    let directory = transfer.open(work_dir)?;
    let path = proc_fd_path(&directory);
    if transfer.is_used(&data.read().state) {
        return Err(reject(StatusCode::CONFLICT, IN_USE));
    }
    let is_empty = volume_archive::is_empty(&path).map_err(|error| failed(&error))?;
    if !is_empty && query.get("replace") != Some("true") {
        return Err(reject(StatusCode::PRECONDITION_FAILED, "The volume is not empty"));
    }
    // The size of a group volume is no limit.
    let megabytes = if GroupVolume::has_id(&transfer.volume.id) {
        GROUP_MEGABYTES_MAX
    } else {
        transfer.megabytes
    };
    let bytes_max = ((megabytes + 1.0) * f64::from(1 << 20)) as u64;
    let mut staged = StagedImport::extract(&path, archive, bytes_max).map_err(|error| {
        let text = format!("The volume is unchanged: {}", error_chain(&error));
        Box::new(reply::bad_request(text))
    })?;
    let mut replace = |take: &dyn Fn() -> io::Result<()>| {
        // No task is launched while the state is locked.
        let data = data.read();
        let was_filled = is_empty && !volume_archive::is_empty(&path)?;
        if was_filled || transfer.is_used(&data.state) {
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, IN_USE));
        }
        take().and_then(|()| staged.replace())
    };
    let replaced = match host.filter(|_| !is_empty) {
        Some(host) => overwritten::keep_all(host, (&transfer.volume, &path), replace).map(Some),
        None => replace(&|| Ok(())).map(|()| None),
    };
    let copy = replaced.map_err(|error| match error.kind() {
        io::ErrorKind::ResourceBusy => reject(StatusCode::CONFLICT, &error.to_string()),
        _ => failed(&error),
    })?;
    staged.finish().map_err(|error| failed(&error))?;
    tracing::info!(volume = ?transfer.volume, "imported persistent volume");
    Ok(copy)
}

/// Writes a response body from a blocking thread.
pub(super) struct BodyWriter(pub(super) Option<mpsc::Sender<io::Result<Frame<Bytes>>>>);

impl BodyWriter {
    /// Aborts the response. The client must not receive the end marker that an archive's builder writes when it is dropped.
    pub(super) fn fail(&mut self, error: io::Error) {
        if let Some(sender) = self.0.take() {
            let _ = Handle::current().block_on(timeout(PAUSE_MAX, sender.send(Err(error))));
        }
    }
}

impl Write for BodyWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sender = self.0.as_ref().ok_or(io::ErrorKind::BrokenPipe)?;
        let frame = Ok(Frame::data(Bytes::copy_from_slice(bytes)));
        let sent = Handle::current().block_on(timeout(PAUSE_MAX, sender.send(frame)))?;
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a request body from a blocking thread.
struct BodyReader {
    body: Incoming,
    chunk: Bytes,
}

impl Read for BodyReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let frame = Handle::current().block_on(timeout(PAUSE_MAX, self.body.frame()))?;
            let Some(frame) = frame else { return Ok(0) };
            self.chunk = frame.map_err(io::Error::other)?.into_data().unwrap_or_default();
        }
        let bytes = self.chunk.split_to(buffer.len().min(self.chunk.len()));
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }
}
