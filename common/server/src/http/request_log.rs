//! Logs HTTP requests and records their latency.

use std::net::IpAddr;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

use http::header::USER_AGENT;
use http::{HeaderValue, Method, Request, StatusCode, Uri};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use tracing::Level;

use crate::metrics::exposition::latency_histogram;

/// Values of the `handler` label, longest prefix first. A fixed list bounds the number of series.
const HANDLERS: &[&str] = &[
    "/api/tasks",
    "/api/v1/scheduler",
    "/api/v1/executor",
    "/api/v1",
    "/backup",
    "/containers",
    "/enroll/renew",
    "/events",
    "/explain",
    "/files",
    "/frameworks",
    "/health",
    "/maintenance",
    "/metrics",
    "/monitor",
    "/quota",
    "/ready",
    "/redirect",
    "/roles",
    "/slaves",
    "/state",
    "/state-summary",
    "/tasks",
    "/ui",
    "/volumes/lease",
    "/weights",
];
/// Handlers whose requests are so frequent that they are logged at debug level.
const FREQUENT: &[&str] = &[
    "/api/tasks",
    "/api/v1/scheduler",
    "/api/v1/executor",
    "/enroll/renew",
    "/health",
    "/metrics",
    "/ready",
    "/ui",
    "/volumes/lease",
];
/// Further requests in the same second are logged at debug level.
const LINES_PER_SECOND: u32 = 100;
/// Longer paths and headers are truncated.
const FIELD_BYTES_MAX: usize = 256;

type Labels = ([(&'static str, &'static str); 1], [(&'static str, u16); 1]);

/// Time to the response headers, by handler and status code.
pub(crate) static LATENCY: LazyLock<Family<Labels, Histogram>> =
    LazyLock::new(|| Family::new_with_constructor(latency_histogram as fn() -> Histogram));

/// A request in progress. Its query, body and credentials are never logged.
#[derive(Debug)]
pub struct RequestLog {
    started: Instant,
    client: Option<IpAddr>,
    method: Method,
    uri: Uri,
    user_agent: Option<HeaderValue>,
    forwarded_for: Option<HeaderValue>,
    handler: &'static str,
    is_frequent: bool,
}

impl RequestLog {
    /// Starts timing a request.
    pub fn start<B>(request: &Request<B>, client: Option<IpAddr>) -> Self {
        let handler = handler(request.uri().path());
        Self {
            started: Instant::now(),
            client,
            method: request.method().clone(),
            uri: request.uri().clone(),
            user_agent: request.headers().get(USER_AGENT).cloned(),
            forwarded_for: request.headers().get("x-forwarded-for").cloned(),
            handler,
            is_frequent: FREQUENT.contains(&handler),
        }
    }

    /// Treats these handlers as frequent too.
    #[must_use]
    pub fn with_frequent(self, handlers: &[&str]) -> Self {
        Self { is_frequent: self.is_frequent || handlers.contains(&self.handler), ..self }
    }

    /// Records the response.
    pub fn finish(self, status: StatusCode, principal: Option<&str>) {
        let (elapsed, status) = (self.started.elapsed(), status.as_u16());
        let labels = ([("handler", self.handler)], [("code", status)]);
        LATENCY.get_or_create(&labels).observe(elapsed.as_secs_f64());
        let header = |value: &HeaderValue| truncate(value.as_bytes());
        macro_rules! log {
            ($level:expr) => {
                tracing::event!(
                    target: "http",
                    $level,
                    method = truncate(self.method.as_str().as_bytes()),
                    path = truncate(self.uri.path().as_bytes()),
                    status,
                    ?elapsed,
                    client = self.client.map(tracing::field::display),
                    principal,
                    user_agent = self.user_agent.as_ref().map(header),
                    forwarded_for = self.forwarded_for.as_ref().map(header),
                    "request"
                )
            };
        }
        if (!self.is_frequent || matches!(status, 401 | 403 | 500)) && is_within_rate() {
            log!(Level::INFO);
        } else {
            log!(Level::DEBUG);
        }
    }
}

fn handler(path: &str) -> &'static str {
    let path = path.strip_prefix("/master").or(path.strip_prefix("/slave(1)")).unwrap_or(path);
    let is_prefix = |handler: &&str| {
        path.strip_prefix(*handler).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    HANDLERS.iter().copied().find(is_prefix).unwrap_or("other")
}

fn truncate(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(FIELD_BYTES_MAX)]).into_owned()
}

fn is_within_rate() -> bool {
    static WINDOW: LazyLock<Mutex<(Instant, u32)>> =
        LazyLock::new(|| Mutex::new((Instant::now(), 0)));
    let (start, lines) = &mut *WINDOW.lock().unwrap_or_else(PoisonError::into_inner);
    if start.elapsed() >= Duration::from_secs(1) {
        if *lines > LINES_PER_SECOND {
            tracing::info!(target: "http", count = *lines - LINES_PER_SECOND, "requests omitted from the log");
        }
        (*start, *lines) = (Instant::now(), 0);
    }
    *lines += 1;
    *lines <= LINES_PER_SECOND
}
