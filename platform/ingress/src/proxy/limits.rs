//! The sizes and timeouts that bound what a client or an instance can hold.

use std::time::Duration;

/// The maximum size of a request's or response's line and headers.
pub(super) const HEAD_BYTES_MAX: usize = 64 << 10;
/// The maximum number of a request's headers.
pub(super) const HEADERS_MAX: usize = 100;
/// The maximum number of concurrent requests on an HTTP/2 connection.
pub(super) const STREAMS_MAX: u32 = 128;
/// What a body of declared length must deliver per [`Limits::body`].
pub(super) const BODY_PROGRESS_BYTES: usize = 1024;
/// The maximum number of instances that a request tries to connect to.
pub(super) const ATTEMPTS_MAX: usize = 5;
/// How long an instance is avoided after a failed connection.
pub(super) const AVOIDANCE: Duration = Duration::from_secs(3);
/// How often a withdrawn instance that still has requests is checked, and how long its host may take to respond.
pub(super) const LOSS_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const LOSS_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an unused connection to an instance is kept. If the instance closed it first, a body that is sent at that
/// moment could not be sent again, so this is below the shortest common keep-alive timeout, Gunicorn's 2 seconds.
pub(super) const POOL_IDLE: Duration = Duration::from_millis(1500);

/// The limits that tests shorten.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of client connections. One address can have half of them.
    pub connections: usize,
    /// The time for a TLS handshake, and for a request's headers.
    pub head: Duration,
    /// How long a connection may have no request.
    pub idle: Duration,
    /// How long a request's body may make no progress. It does not apply to gRPC.
    pub body: Duration,
    /// How long a client may accept nothing of a response.
    pub send: Duration,
    /// The time for connecting to an instance.
    pub connect: Duration,
    /// The time for an instance to send its response's headers. It does not apply to gRPC.
    pub response: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 100_000,
            head: Duration::from_secs(10),
            idle: Duration::from_secs(75),
            body: Duration::from_secs(30),
            send: Duration::from_secs(60),
            connect: Duration::from_secs(2),
            response: Duration::from_secs(300),
        }
    }
}
