//! Delivers a batch of lines to a receiver, over HTTP, TCP, TLS or UDP.

use std::error::Error;
use std::fmt::Write;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use http::header::CONTENT_TYPE;
use http_client::Stream;
use http_client::tls::Policy;
use serde_json::Value;
use task_logs::api::{Header, Receiver};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UdpSocket, lookup_host};
use tokio::task::block_in_place;

use super::formats::{self, Line};

/// The time for one batch.
const TIMEOUT: Duration = Duration::from_secs(30);
/// A longer message is truncated.
const DATAGRAM_BYTES_MAX: usize = 8 << 10;

type Failure = Box<dyn Error + Send + Sync>;

/// The final result of a batch.
pub(super) enum Delivery {
    Accepted,
    /// Sending it again would not help.
    Rejected(String),
}

pub(super) struct Transport {
    /// The masters have added its default port or path.
    url: String,
    headers: Vec<Header>,
    hostname: String,
    client: Option<reqwest::Client>,
    connection: Option<Box<dyn Stream>>,
    /// Whether a connection has failed that had carried earlier batches. Syslog does not show which have arrived.
    has_broken: bool,
}

impl Transport {
    pub(super) fn new(receiver: &Receiver, hostname: &str) -> Self {
        Self {
            url: receiver.url.clone(),
            headers: receiver.headers.clone(),
            hostname: hostname.to_owned(),
            client: None,
            connection: None,
            has_broken: false,
        }
    }

    /// Returns whether lines in transit may have been lost since the last call.
    pub(super) fn take_interruption(&mut self) -> bool {
        self.check_connection();
        std::mem::take(&mut self.has_broken)
    }

    /// Drops a connection that the receiver has closed, to which one more write would succeed. A receiver sends nothing,
    /// and resets the connection if it leaves data unread.
    fn check_connection(&mut self) {
        let ending = self.connection.as_mut().and_then(|it| it.read(&mut [0]).now_or_never());
        self.connection.take_if(|_| ending.is_some());
        self.has_broken |= matches!(ending, Some(Err(it)) if it.kind() != ErrorKind::UnexpectedEof);
    }

    /// Sends a batch. After an error, the receiver may have a part of it.
    pub(super) async fn send(&mut self, lines: &[Line<'_>]) -> Result<Delivery, String> {
        let url = self.url.clone();
        let sending = async {
            match url.split_once("://").unwrap_or_default() {
                ("syslog+udp", address) => send_datagrams(address, lines, &self.hostname).await,
                ("syslog+tcp", address) => self.write(address, false, lines).await,
                ("syslog+tls", address) => self.write(address, true, lines).await,
                _ => self.post(lines).await,
            }
        };
        let sent = tokio::time::timeout(TIMEOUT, Box::pin(sending)).await;
        sent.map_err(|_| format!("no response within {TIMEOUT:?}"))?.map_err(|error| {
            let mut cause: &dyn Error = &*error;
            while let Some(inner) = cause.source() {
                cause = inner;
            }
            cause.to_string()
        })
    }

    async fn post(&mut self, lines: &[Line<'_>]) -> Result<Delivery, Failure> {
        let client = match self.client.take() {
            Some(client) => client,
            None => block_in_place(|| {
                let mut builder = http_client::external(Policy::Public.config()).no_proxy();
                if !self.headers.is_empty() {
                    // A redirect would send the credentials to another server.
                    builder = builder.redirect(reqwest::redirect::Policy::none());
                }
                builder.build()
            })?,
        };
        let mut request =
            self.client.insert(client).post(&self.url).header(CONTENT_TYPE, "application/json");
        for Header { name, value } in &self.headers {
            request = request.header(name, value);
        }
        let mut response = request.body(formats::otlp(lines, &self.hostname)).send().await?;
        let cause = format!("the receiver returned {}", response.status());
        match response.status().as_u16() {
            200..300 => {}
            400 | 413 => return Ok(Delivery::Rejected(cause)),
            // Also after a wrong path or a denial, which an administrator can correct.
            _ => return Err(cause.into()),
        }
        let body = response.chunk().await.ok().flatten().unwrap_or_default();
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let rejected = body["partialSuccess"]["rejectedLogRecords"].to_string();
        Ok(match rejected.trim_matches('"').parse::<u64>() {
            Ok(1..) => Delivery::Rejected("the receiver rejected a part of a batch".into()),
            _ => Delivery::Accepted,
        })
    }

    /// Writes messages with their lengths (RFC 6587, section 3.4.1).
    async fn write(
        &mut self,
        address: &str,
        uses_tls: bool,
        lines: &[Line<'_>],
    ) -> Result<Delivery, Failure> {
        self.check_connection();
        // Set beforehand, because the timeout cancels this function.
        let had_broken = self.has_broken;
        self.has_broken |= self.connection.is_some();
        let mut connection = if let Some(open) = self.connection.take() {
            open
        } else {
            let config = uses_tls.then(|| Arc::new(block_in_place(|| Policy::Public.config())));
            http_client::connect(address, None, config.map(Into::into).as_ref()).await?
        };
        let mut frames = String::new();
        for line in lines {
            let message = formats::syslog(line, &self.hostname);
            write!(frames, "{} {message}", message.len())?;
        }
        connection.write_all(frames.as_bytes()).await?;
        connection.flush().await?;
        (self.connection, self.has_broken) = (Some(connection), had_broken);
        Ok(Delivery::Accepted)
    }
}

async fn send_datagrams(
    address: &str,
    lines: &[Line<'_>],
    hostname: &str,
) -> Result<Delivery, Failure> {
    let address = lookup_host(address).await?.next().ok_or("the receiver has no address")?;
    let own: IpAddr =
        if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((own, 0)).await?;
    socket.connect(address).await?;
    for line in lines {
        let mut message = formats::syslog(line, hostname).into_bytes();
        message.truncate(DATAGRAM_BYTES_MAX);
        socket.send(&message).await?;
    }
    socket.take_error()?.map_or(Ok(Delivery::Accepted), |error| Err(error.into()))
}
