//! The target of a move: it copies volumes from their [source](super::source).

use std::ffi::OsStr;
use std::fs;
use std::io::{self, BufRead, BufReader, Seek};
use std::net::Ipv4Addr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use agent_sys::file::optional;
use backup::orders::{self, SOURCE_PATH, Source, TICKET_HEADER};
use http::Request;
use http::header::HOST;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use protocol::tls::Tls;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::arrivals::Arrival;
use super::host::Host;
use super::rsync::Pass;
use super::source::{Body, HUGE, SPARSE, body_of, forward};
use super::work::Work;
use super::{allocation, changes, rsync};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of connections to the port of one copy. rsync needs one.
const CONNECTIONS_MAX: usize = 8;
/// Progress is shown in steps of this many megabytes.
const STEP_MEGABYTES: u64 = 64;

/// One volume of another agent.
#[derive(Clone)]
struct Remote {
    source: Source,
    tls: Option<Tls>,
    id: String,
    /// Its position in the order.
    position: usize,
    received_bytes: Arc<AtomicU64>,
}

impl Remote {
    async fn request(&self, step: &str, body: Body) -> io::Result<Incoming> {
        let Source { address, hostname, uses_tls, ticket } = &self.source;
        let failed = |cause: String| io::Error::other(format!("agent {hostname}: {cause}"));
        let request = Request::post(format!("{SOURCE_PATH}?volume={}&step={step}", self.position));
        let request = request
            .header(HOST, address)
            .header(TICKET_HEADER, ticket)
            .body(body)
            .map_err(io::Error::other)?;
        let connector = self.tls.as_ref().filter(|_| *uses_tls).map(|it| it.trust().connector);
        let connected = timeout(
            CONNECT_TIMEOUT,
            http_client::connect(address, Some(hostname), connector.as_ref()),
        )
        .await;
        let stream = connected
            .unwrap_or_else(|it| Err(it.into()))
            .map_err(|error| failed(format!("cannot connect to {address}: {error}")))?;
        let response =
            http_client::send(stream, request).await.map_err(|error| failed(error.to_string()))?;
        if response.status().is_success() {
            return Ok(response.into_body());
        }
        let mut text = Vec::new();
        forward(response.into_body(), &mut text).await?;
        Err(failed(String::from_utf8_lossy(&text).into_owned()))
    }

    async fn read(&self, step: &str, writer: impl tokio::io::AsyncWrite + Unpin) -> io::Result<()> {
        forward(self.request(step, Body::default()).await?, writer).await
    }

    /// Connects each client of a local port to a daemon, which asks it for the ticket.
    async fn relay(self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        while let Ok((stream, _)) = listener.accept().await {
            while connections.try_join_next().is_some() {}
            if connections.len() >= CONNECTIONS_MAX || stream.set_nodelay(true).is_err() {
                continue;
            }
            let (remote, (input, output)) = (self.clone(), stream.into_split());
            connections.spawn(async move {
                let count = |frame: hyper::body::Frame<bytes::Bytes>| {
                    remote.received_bytes.fetch_add(
                        frame.data_ref().map_or(0, |it| it.len() as u64),
                        Ordering::Relaxed,
                    );
                    frame
                };
                forward(remote.request("rsync", body_of(input)).await?.map_frame(count), output)
                    .await
            });
        }
    }

    fn copy(&self, host: &Host, (target, pass): (&Path, Pass), work: &Work) -> io::Result<()> {
        let listener = work.wait(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))?;
        let port = listener.local_addr()?.port();
        let _relay = AbortOnDropHandle::new(tokio::spawn(self.clone().relay(listener)));
        rsync::pull((port, &self.source.ticket), target, pass, &mut || {
            let megabytes = self.received_bytes.load(Ordering::Relaxed) >> 20;
            work.say(format!("received {}MB", megabytes - megabytes % STEP_MEGABYTES));
            work.check().and_then(|()| host.check_space(0))
        })
    }
}

pub(super) fn fetch(
    host: &Host,
    (name, volumes): (&str, &[orders::Volume]),
    (source, is_final): (&Source, bool),
    work: &Work,
) -> io::Result<()> {
    let (arrival, received_bytes) = (Arrival::open(host, name)?, Arc::default());
    arrival.unseal()?;
    for (position, volume) in volumes.iter().enumerate() {
        arrival.announce(volume)?;
        let (source, tls, id) = (source.clone(), host.tls.clone(), volume.id.clone());
        let remote =
            Remote { source, tls, id, position, received_bytes: Arc::clone(&received_bytes) };
        // The time of the earliest copy counts, because a later one skips files that look unchanged.
        let (target, note) =
            (arrival.volume(&volume.id)?, arrival.0.join(format!("since-{position}")));
        let since = optional(fs::read_to_string(&note))?.and_then(|it| it.parse::<i64>().ok());
        let mut pass = Pass::FIRST;
        if is_final {
            pass = invalidate(&remote, (&arrival, &target), since.unwrap_or(0), work)?;
        } else if since.is_none() {
            let mut text = Vec::new();
            work.wait(remote.read("begin", &mut text))?;
            let text = String::from_utf8_lossy(&text);
            let (time, bytes) = text.split_once(' ').unwrap_or_default();
            host.check_space(bytes.parse().map_err(io::Error::other)?)?;
            fs::write(note, if target.exists() { "0" } else { time })?;
        }
        remote.copy(host, (&target, pass), work)?;
        if is_final {
            let mut sparse = Vec::new();
            work.wait(remote.read("sparse", &mut sparse))?;
            allocation::fill_holes(&target, &sparse)?;
        }
    }
    // The first flush shortens the one during which the service is down.
    if is_final { arrival.seal() } else { durable_file::sync_filesystem(&arrival.0) }
}

/// Prepares the final copy of a volume, and fetches its record of uploaded files.
fn invalidate(
    remote: &Remote,
    (arrival, target): (&Arrival, &Path),
    since: i64,
    work: &Work,
) -> io::Result<Pass> {
    let (mut paths, mut record) = (tempfile::tempfile_in(&arrival.0)?, Vec::new());
    work.wait(
        remote
            .read(&format!("changes&since={since}"), tokio::fs::File::from_std(paths.try_clone()?)),
    )?;
    paths.rewind()?;
    let mut flags = 0;
    for entry in BufReader::new(paths).split(0) {
        if let Some((own, path)) = entry?.split_first() {
            flags |= *own;
            changes::invalidate(target, Path::new(OsStr::from_bytes(path)))?;
        }
    }
    work.wait(remote.read("record", &mut record))?;
    if !record.is_empty() {
        fs::write(arrival.record(&remote.id)?, record)?;
    }
    Ok(Pass { is_sparse: flags & SPARSE != 0, has_small_blocks: flags & HUGE == 0, ..Pass::FINAL })
}
