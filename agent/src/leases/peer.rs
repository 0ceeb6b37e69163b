//! `POST /volumes/lease`: a holder's request to its successor, and a relay's to a holder. Everything is in headers.

use std::io;
use std::time::Duration;

use backup::orders::TICKET_HEADER;
use bytes::Bytes;
use http::header::HOST;
use http::request::Builder;
use http::{HeaderMap, Request};
use http_body_util::Empty;
use protocol::tls::Tls;
use task_lease::{Peer, Relay, Relayed, Renewal};

use super::Leases;

pub(crate) const PATH: &str = "/volumes/lease";
const NAME_HEADER: &str = "mesolith-lease";
/// The response repeats it, so that no other server at the address can seem to grant a lease.
const EPOCH_HEADER: &str = "mesolith-epoch";
/// Marks the request of a relay. It has the number that the leader has granted, or nothing.
const GRANT_HEADER: &str = "mesolith-grant";
/// In the response to a relay, the number of the holder's latest request.
const REQUEST_HEADER: &str = "mesolith-request";
/// 1 in a message of a holder whose host is shutting down.
const LEAVING_HEADER: &str = "mesolith-leaving";
const TIMEOUT: Duration = Duration::from_secs(10);

/// Succeeds if the successor has granted the request.
pub(super) async fn ask(renewal: &Renewal, tls: Option<Tls>) -> io::Result<()> {
    let request = request(&renewal.name, &renewal.ticket)
        .header(LEAVING_HEADER, u64::from(renewal.is_leaving));
    send((&renewal.successor, tls), renewal.epoch, request).await.map(drop)
}

/// Delivers the leader's grant to a holder, and returns its next request.
pub(super) async fn relay(relay: &Relay, tls: Option<Tls>) -> io::Result<Relayed> {
    let granted = relay.granted.map_or_default(|number| number.to_string());
    let request = request(&relay.name, &relay.ticket).header(GRANT_HEADER, granted);
    let headers = send((&relay.holder, tls), relay.epoch, request).await?;
    let request = number(&headers, REQUEST_HEADER);
    let request = request.ok_or_else(|| io::Error::other("the response names no request"))?;
    Ok(Relayed { request, is_leaving: is_leaving(&headers) })
}

fn request(name: &str, ticket: &str) -> Builder {
    Request::post(PATH).header(NAME_HEADER, name).header(TICKET_HEADER, ticket)
}

/// Returns the headers of a successful response.
async fn send(
    (peer, tls): (&Peer, Option<Tls>),
    epoch: u64,
    request: Builder,
) -> io::Result<HeaderMap> {
    let Peer { address, hostname, uses_tls } = peer;
    let request = request.header(HOST, address).header(EPOCH_HEADER, epoch);
    let request = request.body(Empty::<Bytes>::new()).map_err(io::Error::other)?;
    let connector = tls.filter(|_| *uses_tls).map(|tls| tls.trust().connector);
    let response = tokio::time::timeout(TIMEOUT, async {
        let stream = http_client::connect(address, Some(hostname), connector.as_ref()).await?;
        http_client::send(stream, request)
            .await
            .map_err(|error| io::Error::other(error.to_string()))
    })
    .await??;
    if response.status().is_success() && number(response.headers(), EPOCH_HEADER) == Some(epoch) {
        return Ok(response.headers().clone());
    }
    Err(io::Error::other(format!("agent {hostname} responds with {}", response.status())))
}

/// Returns the headers of the response, if this agent accepts a request.
pub(crate) fn respond(leases: &Leases, headers: &HeaderMap) -> Option<HeaderMap> {
    let (name, ticket) = (text(headers, NAME_HEADER)?, text(headers, TICKET_HEADER)?);
    let (epoch, mut response) = (number(headers, EPOCH_HEADER)?, HeaderMap::new());
    if headers.contains_key(GRANT_HEADER) {
        let own = leases.accept_relay((name, epoch, ticket), number(headers, GRANT_HEADER))?;
        response.insert(REQUEST_HEADER, own.request.into());
        response.insert(LEAVING_HEADER, u64::from(own.is_leaving).into());
    } else if !leases.grant((name, epoch, ticket), is_leaving(headers)) {
        return None;
    }
    response.insert(EPOCH_HEADER, epoch.into());
    Some(response)
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    text(headers, name)?.parse().ok()
}

fn is_leaving(headers: &HeaderMap) -> bool {
    number(headers, LEAVING_HEADER) == Some(1)
}
