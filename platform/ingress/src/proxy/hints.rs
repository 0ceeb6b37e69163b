//! Passes on the informational responses of an instance, such as 103 Early Hints.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use http::{Request, Response, StatusCode};

use super::headers;

/// The maximum number per request. Further ones are dropped.
const HINTS_MAX: usize = 4;

/// The informational responses to one request.
#[derive(Clone, Default)]
pub(super) struct Hints(Arc<Mutex<Queue>>);

#[derive(Default)]
struct Queue {
    responses: Vec<Response<()>>,
    count: usize,
    waker: Option<Waker>,
}

impl Hints {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Collects those that an HTTP/1 connection receives for a request.
    pub(super) fn collect<B>(&self, request: &mut Request<B>) {
        let hints = self.clone();
        hyper::ext::on_informational(request, move |received| {
            let mut queue = hints.lock();
            // The proxy responds to `Expect` itself.
            if received.status() == StatusCode::CONTINUE || queue.count == HINTS_MAX {
                return;
            }
            let mut response = Response::new(());
            *response.status_mut() = received.status();
            response.headers_mut().clone_from(received.headers());
            headers::for_client(response.headers_mut());
            response.headers_mut().remove(http::header::CONTENT_LENGTH);
            queue.count += 1;
            queue.responses.push(response);
            queue.waker.as_ref().inspect(|it| it.wake_by_ref());
        });
    }

    /// Takes those that have arrived. The next one wakes the task of the first call.
    pub(super) fn take(&self, waker: &Waker) -> Vec<Response<()>> {
        let mut queue = self.lock();
        queue.waker.get_or_insert_with(|| waker.clone());
        std::mem::take(&mut queue.responses)
    }
}

/// Appends an informational response in the format of HTTP/1.1, which hyper's server cannot send.
pub(super) fn encode(response: &Response<()>, bytes: &mut Vec<u8>) {
    let status = response.status();
    let reason = status.canonical_reason().unwrap_or_default();
    bytes.extend(format!("HTTP/1.1 {} {reason}\r\n", status.as_str()).bytes());
    for (name, value) in response.headers() {
        bytes.extend([name.as_ref(), &b": "[..], value.as_bytes(), b"\r\n"].concat());
    }
    bytes.extend(b"\r\n");
}
