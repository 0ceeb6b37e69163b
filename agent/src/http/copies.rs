//! `/volumes/keep` copies files of a volume before they are overwritten, and `/volumes/copy` reads those of a kept copy.

use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::Path;
use std::sync::Arc;

use agent_containers::volume_archive;
use agent_model::error_text::error_chain;
use backup::orders::Volume;
use http::{Method, StatusCode};
use http_body_util::StreamBody;
use http_body_util::combinators::UnsyncBoxBody;
use protocol::access::Action;
use tokio::sync::mpsc;
use tokio::task::{block_in_place, spawn_blocking};
use tokio_stream::wrappers::ReceiverStream;

use super::Api;
use super::access::Caller;
use super::reply::{self, Reply};
use super::request::Query;
use super::volumes::{BodyWriter, CHUNK_BYTES};
use crate::volumes::{Host, overwritten};

pub(super) async fn handle(
    api: &Api,
    caller: &Caller,
    (method, path): (&Method, &str),
    query: &Query,
) -> Reply {
    let reply = match path {
        "/volumes/keep" => keep(api, caller, method, query).await,
        "/volumes/copy" => read(api, caller, query),
        _ => Ok(reply::not_found()),
    };
    reply.unwrap_or_else(|rejection| *rejection)
}

fn host(api: &Api) -> Result<Arc<Host>, Box<Reply>> {
    api.volumes.clone().ok_or_else(|| Box::new(reply::not_found()))
}

/// Returns the parameter `file` without empty components and dots.
fn file(query: &Query) -> String {
    let parts = query.get("file").unwrap_or_default().split('/');
    parts.filter(|part| !["", "."].contains(part)).collect::<Vec<_>>().join("/")
}

fn failure(error: &io::Error) -> Reply {
    let status = match error.kind() {
        ErrorKind::NotFound | ErrorKind::WouldBlock => StatusCode::NOT_FOUND,
        ErrorKind::InvalidInput => StatusCode::BAD_REQUEST,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    reply::text(status, error_chain(error))
}

/// Responds with the id of the new copy, or with nothing if the volume has no such file.
async fn keep(
    api: &Api,
    caller: &Caller,
    method: &Method,
    query: &Query,
) -> Result<Reply, Box<Reply>> {
    if method != Method::POST {
        return Ok(reply::only_post(method));
    }
    let parameter = |name| query.get(name).filter(|it| !it.is_empty()).map(str::to_owned);
    let host_path = parameter("hostPath");
    // The caller chooses that path, so it must be allowed to mount any.
    let action = if host_path.is_some() {
        Action::LaunchStandaloneContainers
    } else {
        Action::AccessSandboxes
    };
    caller.check(action, Some("root"))?;
    let (Some(role), Some(id)) = (parameter("role"), parameter("id")) else {
        return Ok(reply::bad_request("Expected the parameters 'role' and 'id'"));
    };
    let (host, volume, path) = (host(api)?, Volume { role, id, host_path }, file(query));
    let kept = spawn_blocking(move || overwritten::keep_files(&host, &volume, &path)).await;
    Ok(match kept.unwrap_or_else(|error| Err(error.into())) {
        Ok(copy) => reply::text(StatusCode::OK, copy.unwrap_or_default()),
        Err(error) => failure(&error),
    })
}

/// Streams a file or directory as an archive whose top entry is `name`. Without one, the archive has a directory's content.
fn read(api: &Api, caller: &Caller, query: &Query) -> Result<Reply, Box<Reply>> {
    if caller.permit(Action::AccessSandboxes, None).is_err() {
        return Ok(reply::text(StatusCode::FORBIDDEN, "This requires access to all sandboxes"));
    }
    let (host, path) = (host(api)?, file(query));
    let name = query.get("name").unwrap_or_default().to_owned();
    let opened = block_in_place(|| {
        let (top, claim) = overwritten::open(&host, query.get("id").unwrap_or_default(), &path)?;
        if name.is_empty() && !top.metadata()?.is_dir() {
            return Err(io::Error::new(ErrorKind::InvalidInput, format!("{path} is no directory")));
        }
        Ok((top, claim))
    });
    let (top, claim) = opened.map_err(|error| Box::new(failure(&error)))?;
    let (sender, receiver) = mpsc::channel(2);
    spawn_blocking(move || {
        let mut archive =
            tar::Builder::new(BufWriter::with_capacity(CHUNK_BYTES, BodyWriter(Some(sender))));
        let written =
            volume_archive::export_entry((&top, Path::new(&name)), &mut archive, |_| Ok(()))
                .and_then(|()| archive.finish())
                .and_then(|()| archive.get_mut().flush());
        drop(claim);
        if let Err(error) = written {
            tracing::warn!(path, %error, "cannot read a kept copy");
            archive.get_mut().get_mut().fail(error);
        }
    });
    let body = UnsyncBoxBody::new(StreamBody::new(ReceiverStream::new(receiver)));
    Ok(reply::stream("application/x-tar", body))
}
