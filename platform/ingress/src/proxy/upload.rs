//! The body of a request, which is streamed, and can be sent again while it is short.

use std::cell::RefCell;
use std::error::Error;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::{Instant, Sleep, sleep};

use super::budget::{BACKLOG_BYTES, Charge, EXCHANGE_BYTES};
use super::client::{Active, Client};
use super::headers;
use super::limits::{BODY_PROGRESS_BYTES, REPLAY_BYTES_MAX};

type Polled = Poll<Option<Result<Frame<Bytes>, Box<dyn Error + Send + Sync>>>>;

/// A body as the client's connection provides it.
pub(super) enum Inbound {
    Http1(Incoming),
    Http2(h2::RecvStream),
}

impl Inbound {
    pub(super) fn is_end_stream(&self) -> bool {
        match self {
            Self::Http1(it) => it.is_end_stream(),
            Self::Http2(it) => it.is_end_stream(),
        }
    }

    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Polled {
        let stream = match self {
            Self::Http1(it) => return Pin::new(it).poll_frame(cx).map_err(Into::into),
            Self::Http2(it) => it,
        };
        let frame = if let Some(data) = ready!(stream.poll_data(cx)?) {
            stream.flow_control().release_capacity(data.len())?;
            Some(Frame::data(data))
        } else {
            ready!(stream.poll_trailers(cx))?.map(Frame::trailers)
        };
        Poll::Ready(frame.map(Ok))
    }
}

/// How a client has failed to send its body.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("the request's body makes no progress")]
    Slow,
    #[error("the request's body is invalid")]
    Invalid,
    #[error("the client has closed its connection")]
    Abandoned,
}

/// The body of one request, across the attempts to send it. The default is empty.
#[derive(Clone, Default)]
pub(super) struct Upload(Option<Rc<RefCell<State>>>);

/// The state of a body that is not empty.
pub(super) struct State {
    /// `None` once the body is complete.
    receiving: Option<Receiving>,
    completed_at: Option<Instant>,
    failure: Option<Failure>,
    attempt: u32,
    /// All data so far, while the request can be sent again.
    kept: Option<Vec<u8>>,
    charge: Charge,
}

struct Receiving {
    inbound: Inbound,
    active: Active,
    /// The bytes that restart the timeout. `None` if there is no timeout.
    quota: Option<usize>,
    received: usize,
    /// How much the client can send while the instance accepts nothing.
    backlog: usize,
    timeout: Option<Pin<Box<Sleep>>>,
    was_held: bool,
}

impl Upload {
    pub(super) fn new(
        inbound: Inbound,
        length: Option<usize>,
        client: &Rc<Client>,
        has_timeout: bool,
    ) -> Self {
        if inbound.is_end_stream() {
            return Self(None);
        }
        let backlog = length.unwrap_or(BACKLOG_BYTES).min(BACKLOG_BYTES);
        let receiving = Receiving {
            inbound,
            active: Active::new(client),
            quota: has_timeout.then_some(if length.is_some() { BODY_PROGRESS_BYTES } else { 1 }),
            received: 0,
            backlog,
            timeout: None,
            was_held: false,
        };
        Self(Some(Rc::new(RefCell::new(State {
            receiving: Some(receiving),
            completed_at: None,
            failure: None,
            attempt: 0,
            kept: None,
            charge: client.account.charge(backlog),
        }))))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns how much the client can send before an instance reads.
    pub(super) fn backlog(&self) -> usize {
        self.0
            .as_ref()
            .and_then(|state| Some(state.borrow().receiving.as_ref()?.backlog))
            .unwrap_or(0)
    }

    /// Makes the body fail before its end if its client has left. The kernel of a client that has given up on a held request
    /// still sends the rest of a large body, and only then the end of the connection.
    pub(super) fn note_held(&self) {
        if let Some(state) = &self.0 {
            state.borrow_mut().receiving.iter_mut().for_each(|own| own.was_held = true);
        }
    }

    /// Starts or stops keeping a copy. It must start before anything is read.
    pub(super) fn keep(&self, keeps: bool) {
        if let Some(state) = &self.0 {
            state.borrow_mut().kept = keeps.then(Vec::new);
        }
    }

    /// Returns whether [`Self::body`] would start at the first byte again.
    pub(super) fn is_repeatable(&self) -> bool {
        self.0.as_ref().is_none_or(|it| it.borrow().kept.is_some())
    }

    /// Returns the body for the next attempt. That of an earlier one fails from now on.
    pub(super) fn body(&self) -> RequestBody {
        let Some(mut state) = self.0.as_ref().map(|it| it.borrow_mut()) else {
            return RequestBody { upload: Self(None), attempt: 0, repeated: None };
        };
        state.attempt += 1;
        let repeated = state.kept.clone().filter(|it| !it.is_empty()).map(Bytes::from);
        RequestBody { upload: self.clone(), attempt: state.attempt, repeated }
    }

    pub(super) fn failure(&self) -> Option<Failure> {
        self.0.as_ref()?.borrow().failure
    }

    /// Returns when the body was complete, which is now if it is not. `None` if it is empty.
    pub(super) fn active_at(&self) -> Option<Instant> {
        Some(self.0.as_ref()?.borrow().completed_at.unwrap_or_else(Instant::now))
    }

    /// Returns a reference that lasts while the body is being sent.
    pub(super) fn downgrade(&self) -> Weak<RefCell<State>> {
        self.0.as_ref().map_or_default(Rc::downgrade)
    }
}

impl State {
    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Polled {
        let Some(receiving) = &mut self.receiving else { return Poll::Ready(None) };
        let (client, kept) = (&receiving.active.0, self.kept.as_ref().map_or(0, Vec::len));
        let polled = receiving.inbound.poll_frame(cx);
        if matches!(polled, Poll::Ready(Some(Err(_)))) {
            self.failure = Some(Failure::Invalid);
        }
        let Poll::Ready(mut frame) = polled? else {
            self.charge
                .set(kept + receiving.backlog.min(EXCHANGE_BYTES), receiving.quota.is_some());
            if receiving.quota.is_none() {
                return Poll::Pending;
            }
            let timeout =
                receiving.timeout.get_or_insert_with(|| Box::pin(sleep(client.limits().body)));
            ready!(timeout.as_mut().poll(cx));
            self.failure = Some(Failure::Slow);
            return Poll::Ready(Some(Err(Failure::Slow.into())));
        };
        let is_last =
            frame.as_ref().is_none_or(Frame::is_trailers) || receiving.inbound.is_end_stream();
        if is_last && receiving.was_held && client.presence.has_left() {
            self.failure = Some(Failure::Abandoned);
            return Poll::Ready(Some(Err(Failure::Abandoned.into())));
        }
        frame.as_mut().and_then(Frame::trailers_mut).into_iter().for_each(headers::strip_reserved);
        let data = frame.as_ref().and_then(Frame::data_ref);
        receiving.received += data.map_or(0, Bytes::len);
        if receiving.quota.is_some_and(|it| receiving.received >= it) {
            (receiving.received, receiving.timeout) = (0, None);
            client.account.note_progress();
        }
        self.charge.set(kept + receiving.backlog, false);
        match (&mut self.kept, data) {
            (Some(all), Some(data)) if kept + data.len() <= REPLAY_BYTES_MAX => all.extend(data),
            _ if frame.is_some() => self.kept = None,
            _ => {}
        }
        if data.is_none() || receiving.inbound.is_end_stream() {
            (self.receiving, self.completed_at) = (None, Some(Instant::now()));
            self.charge.set(self.kept.as_ref().map_or(0, Vec::len), false);
        }
        Poll::Ready(frame.map(Ok))
    }
}

impl Drop for State {
    fn drop(&mut self) {
        if let Some(receiving) = &self.receiving {
            receiving.active.0.has_abandoned_body.set(true);
        }
    }
}

/// The body that one attempt sends to an instance.
pub(super) struct RequestBody {
    upload: Upload,
    attempt: u32,
    /// What earlier attempts have read.
    repeated: Option<Bytes>,
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let this = self.get_mut();
        let Some(mut state) = this.upload.0.as_ref().map(|it| it.borrow_mut()) else {
            return Poll::Ready(None);
        };
        if state.attempt != this.attempt {
            return Poll::Ready(Some(Err("the request was sent again".into())));
        }
        match this.repeated.take() {
            Some(data) => Poll::Ready(Some(Ok(Frame::data(data)))),
            None => state.poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        let is_complete = |it: &State| it.receiving.is_none() && it.attempt == self.attempt;
        self.repeated.is_none() && self.upload.0.as_ref().is_none_or(|it| is_complete(&it.borrow()))
    }

    /// The request's headers declare any other length.
    fn size_hint(&self) -> SizeHint {
        if self.upload.is_empty() { SizeHint::with_exact(0) } else { SizeHint::default() }
    }
}
