//! The sizes and timeouts that bound what a client or an instance can hold.

use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum size of a request's or response's line and headers.
pub(super) const HEAD_BYTES_MAX: usize = 64 << 10;
/// The maximum number of a request's headers.
pub(super) const HEADERS_MAX: usize = 100;
/// The maximum number of a response's headers.
pub(super) const RESPONSE_HEADERS_MAX: usize = 1000;
/// How much of a request's body is kept, to send it again if an HTTP/2 instance refuses it.
pub(super) const REPLAY_BYTES_MAX: usize = 64 << 10;
/// The flow-control windows of HTTP/2: for the uploads of a client's connection, and for a response of an instance.
pub(super) const CLIENT_WINDOW_BYTES: u32 = 1 << 20;
pub(super) const INSTANCE_WINDOW_BYTES: u32 = 128 << 10;
/// How much an HTTP/2 stream, TLS and the kernel each queue for sending. A socket is then writable again as soon as the
/// client has acknowledged about that much, instead of a third of a buffer of megabytes.
pub(super) const STREAM_BUFFER_BYTES: usize = 32 << 10;
/// The receive buffer of a connection to an instance under a memory limit. The kernel doubles it.
pub(super) const RECEIVE_BUFFER_BYTES: usize = 64 << 10;
/// The maximum number of concurrent requests on an HTTP/2 connection.
pub(super) const STREAMS_MAX: u32 = 128;
/// What a body of declared length must deliver per [`Limits::body`].
pub(super) const BODY_PROGRESS_BYTES: usize = 1024;
/// How many different wrong logins a worker checks for one client in a window, and for how many clients it counts them.
pub(super) const GUESSES_MAX: usize = 10;
pub(super) const GUESS_WINDOW: Duration = Duration::from_secs(60);
pub(super) const GUESS_SOURCES_MAX: usize = 10_000;
/// The maximum number of instances that a request tries to connect to.
pub(super) const ATTEMPTS_MAX: usize = 5;
/// A client that leaves after waiting this long, or half of its route's own timeout, counts as a failed request.
pub(super) const GIVEN_UP_AFTER: Duration = Duration::from_millis(1500);
/// How long an instance is avoided after a failed connection.
pub(super) const AVOIDANCE: Duration = Duration::from_secs(3);
/// How often a withdrawn instance that still has requests is checked, and how long its host may take to respond.
pub(super) const LOSS_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const LOSS_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an unused connection to an instance is kept. If the instance closed it first, a body that is sent at that
/// moment could not be sent again, so this is below the shortest common keep-alive timeout, Gunicorn's 2 seconds.
pub(super) const POOL_IDLE: Duration = Duration::from_millis(1500);

/// The limits that settings or tests change.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of client connections. One address can have half of them.
    pub connections: usize,
    /// The bytes that all connections may hold. By default it follows the memory of the cgroup and the host.
    pub memory: Option<usize>,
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

impl Limits {
    /// Returns them with the timeouts of the settings.
    pub(super) fn with(mut self, timeouts: &BTreeMap<String, u32>) -> Self {
        let Self { head, body, idle, send, connect, response, .. } = &mut self;
        let fields = [head, body, idle, send, connect, response];
        for (field, name) in fields.into_iter().zip(crate::config::TIMEOUTS) {
            *field = timeouts.get(name).map_or(*field, |it| Duration::from_secs((*it).into()));
        }
        self
    }

    /// Returns the time that the checks of a connection are a fraction of.
    pub(super) fn shortest(&self) -> Duration {
        self.head.min(self.idle).min(self.send).min(Self::default().head)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 100_000,
            memory: None,
            head: Duration::from_secs(10),
            idle: Duration::from_secs(75),
            body: Duration::from_secs(30),
            send: Duration::from_secs(60),
            connect: Duration::from_secs(2),
            response: Duration::from_secs(300),
        }
    }
}
