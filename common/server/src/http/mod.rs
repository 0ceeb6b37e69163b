//! HTTP request parsing that matches Mesos.

pub mod gzip;
pub mod query;
pub mod request_log;

use std::time::Duration;

use http::HeaderMap;
use http::header::{ACCEPT, ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE, HeaderName};

/// How long a connection may wait for its next request. It is long because clients such as pymesos
/// fail a call if their idle connection has been closed.
pub const IDLE_TIMEOUT: Duration = Duration::from_hours(24);

/// The request header with which a master confines a relayed request to one executor: a query with `framework`,
/// `executor` and `volumes`.
pub const TASK_HEADER: &str = "mesolith-task";

/// Keeps only the last value of each repeated content negotiation header, as Mesos does. mesos-go
/// sends two `Accept` headers and relies on the second.
pub fn keep_last_headers(headers: &mut HeaderMap) {
    let messages = ["message-accept", "message-content-type"].map(HeaderName::from_static);
    for name in
        [ACCEPT, ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE].into_iter().chain(messages)
    {
        if let Some(last) = headers.get_all(&name).iter().skip(1).last().cloned() {
            headers.insert(name, last);
        }
    }
}
