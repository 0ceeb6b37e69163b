//! Describes a request for its service's [log](crate::requests), and counts one whose client has given up waiting.

use std::cell::RefCell;
use std::fmt::Write;
use std::rc::Rc;
use std::time::{Duration, Instant};

use http::HeaderValue;
use http::request::Parts;

use super::reply::{Refusal, Reply, refuse};
use super::table::Counts;
use super::upload::Upload;
use crate::requests::Requests;

/// The status of a request whose client has left before the response, as in nginx.
const ABANDONED: u16 = 499;
/// The limit on each of the client's address, the method, the host and the path.
const FIELD_BYTES_MAX: usize = 256;
const USUAL_BYTES: usize = 96;
/// The status that a request counts with if its client has given up, like one that the proxy has timed out.
const TIMED_OUT: u16 = 504;

/// A request that waits for the head of an instance's response.
pub(super) struct Wait {
    pub(super) counts: Rc<RefCell<Counts>>,
    pub(super) upload: Upload,
    /// A client that leaves this long after it has sent its body has given up.
    pub(super) limit: Duration,
}

/// Dropping it logs the request, if that has matched a route.
#[derive(Default)]
pub(super) struct LogLine {
    begun: Option<(Rc<RefCell<Requests>>, Rc<str>, Instant)>,
    text: String,
    /// The instance that was tried last.
    pub(super) instance: Option<Rc<str>>,
    pub(super) status: Option<u16>,
    /// Why the proxy has responded itself.
    refusal: &'static str,
    /// The error of the last attempt.
    pub(super) cause: Option<Box<str>>,
    pub(super) wait: Option<Wait>,
}

impl LogLine {
    /// Notes a refusal, and returns its response.
    pub(super) fn refuse(&mut self, refusal: Refusal) -> Reply {
        self.refusal = refusal.1;
        refuse(refusal)
    }

    /// Notes the request, without its query, which often has a token.
    pub(super) fn begin(
        &mut self,
        log: &Rc<RefCell<Requests>>,
        service: &Rc<str>,
        (client, host): (&HeaderValue, &str),
        parts: &Parts,
        began: Instant,
    ) {
        self.begun = Some((log.clone(), service.clone(), began));
        self.text.reserve(USUAL_BYTES);
        let client = client.to_str().unwrap_or("-");
        for field in [client, " ", parts.method.as_str(), " ", host, parts.uri.path()] {
            if field.len() <= FIELD_BYTES_MAX {
                self.text.push_str(field);
            } else {
                self.text.push_str(&String::from_utf8_lossy(&field.as_bytes()[..FIELD_BYTES_MAX]));
                self.text.push('…');
            }
        }
    }
}

impl Drop for LogLine {
    fn drop(&mut self) {
        let Some((log, service, began)) = self.begun.take() else { return };
        let status = self.status.unwrap_or(ABANDONED);
        let given_up = self.wait.take().filter(|wait| {
            let sent_at = wait.upload.active_at().map_or(began, tokio::time::Instant::into_std);
            sent_at.elapsed() >= wait.limit
        });
        if let Some(Wait { counts, .. }) = &given_up {
            let latency_us = began.elapsed().as_micros() as u64;
            counts.borrow_mut().record(self.instance.clone(), TIMED_OUT, latency_us);
            self.refusal = "The client gave up waiting for the service";
        }
        log.borrow_mut().add(&service, status >= 500 || given_up.is_some(), || {
            let mut text = std::mem::take(&mut self.text);
            // Writing to a string cannot fail.
            let _ = write!(text, " {status} {}ms", began.elapsed().as_millis());
            if !self.refusal.is_empty() {
                text.extend([" ", self.refusal.trim_end()]);
                text.extend(self.cause.iter().flat_map(|cause| [": ", &**cause]));
            }
            text.push('\n');
            (self.instance.as_deref().unwrap_or_default().to_owned(), text)
        });
    }
}
