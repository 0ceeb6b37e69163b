//! A holder's request to its successor: `POST /volumes/lease`, with the lease, its epoch and the holder's ticket in headers.

use std::io;
use std::time::Duration;

use backup::orders::TICKET_HEADER;
use bytes::Bytes;
use http::header::HOST;
use http::{HeaderMap, Request};
use http_body_util::Empty;
use protocol::tls::Tls;
use task_lease::{Peer, Renewal};

use super::Leases;

pub(crate) const PATH: &str = "/volumes/lease";
const NAME_HEADER: &str = "mesolith-lease";
/// The response repeats it, so that no other server at the address can seem to grant a lease.
pub(crate) const EPOCH_HEADER: &str = "mesolith-epoch";
const TIMEOUT: Duration = Duration::from_secs(10);

/// Succeeds if the successor has granted the request.
pub(super) async fn ask(renewal: &Renewal, tls: Option<Tls>) -> io::Result<()> {
    let Peer { address, hostname, uses_tls } = &renewal.successor;
    let request = Request::post(PATH)
        .header(HOST, address)
        .header(NAME_HEADER, &renewal.name)
        .header(EPOCH_HEADER, renewal.epoch)
        .header(TICKET_HEADER, &renewal.ticket)
        .body(Empty::<Bytes>::new())
        .map_err(io::Error::other)?;
    let connector = tls.filter(|_| *uses_tls).map(|tls| tls.trust().connector);
    let response = tokio::time::timeout(TIMEOUT, async {
        let stream = http_client::connect(address, Some(hostname), connector.as_ref()).await?;
        http_client::send(stream, request)
            .await
            .map_err(|error| io::Error::other(error.to_string()))
    })
    .await??;
    if response.status().is_success() && epoch_of(response.headers()) == Some(renewal.epoch) {
        return Ok(());
    }
    Err(io::Error::other(format!("agent {hostname} responds with {}", response.status())))
}

/// Returns the epoch of a request, if this agent grants it.
pub(crate) fn respond(leases: &Leases, headers: &HeaderMap) -> Option<u64> {
    let (name, ticket) = (text(headers, NAME_HEADER)?, text(headers, TICKET_HEADER)?);
    epoch_of(headers).filter(|epoch| leases.grant(name, *epoch, ticket))
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn epoch_of(headers: &HeaderMap) -> Option<u64> {
    text(headers, EPOCH_HEADER)?.parse().ok()
}
