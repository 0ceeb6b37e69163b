//! Follows a read of the route table. The leader holds each request until the response changes.

use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ETAG, IF_NONE_MATCH};
use http::{Method, StatusCode};
use protocol::duration_text;
use routes::Endpoint;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep_until};

use super::http as wire;
use super::leader::Leader;
use super::operator::OperatorError;
use super::typed::{HEADERS, accepted, parse};

/// How long the leader holds a request. Responses also depend on its clock, whose progress does not end a wait.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// A master counts as lost if it takes this long, and the next one is tried.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// Requests are a twentieth of the watch's age apart, within these limits, however often the response changes.
const INTERVAL_MIN: Duration = Duration::from_millis(40);
const INTERVAL_MAX: Duration = Duration::from_millis(200);
/// A large response adds this much to the interval.
const INTERVAL_PER_BYTE: Duration = Duration::from_micros(1);

/// The successive responses to one read.
pub(crate) struct Watch<R> {
    leader: Leader,
    target: String,
    /// The entity tag and the body of the latest response. A tag depends only on the body, so it is valid for any leader.
    known: Option<(String, Bytes)>,
    began: Instant,
    next_at: Instant,
    response: PhantomData<fn() -> R>,
}

impl Leader {
    pub(crate) fn watch<R>(&self, Endpoint { request, .. }: Endpoint<(), R>) -> Watch<R> {
        let (leader, now) = (self.clone(), Instant::now());
        Watch {
            leader,
            target: request.target(),
            known: None,
            began: now,
            next_at: now,
            response: PhantomData,
        }
    }
}

impl<R: DeserializeOwned> Watch<R> {
    /// Returns the first response at once, and a later one when it has changed or a few seconds have passed.
    pub(crate) async fn next(&mut self) -> anyhow::Result<R> {
        self.next_within(WAIT_MAX).await
    }

    /// Like [`Self::next`], but returns by a deadline.
    pub(crate) async fn next_until(&mut self, deadline: Instant) -> anyhow::Result<R> {
        self.next_within(deadline.saturating_duration_since(Instant::now())).await
    }

    /// Like [`Self::next`], but waits for at most `limit`.
    pub(crate) async fn next_within(&mut self, limit: Duration) -> anyhow::Result<R> {
        sleep_until(self.next_at).await;
        let (sent_at, wait) = (Instant::now(), duration_text::format(limit.min(WAIT_MAX)));
        let mut headers = [&HEADERS[..], &[("mesolith-wait", &wait)]].concat();
        let condition = IF_NONE_MATCH;
        headers.extend(self.known.as_ref().map(|(tag, _)| (condition.as_str(), tag.as_str())));
        let request = Box::pin(self.leader.request((Method::GET, &self.target), &headers, &[]));
        let (master, response) =
            wire::within(RESPONSE_TIMEOUT, request).await.map_err(OperatorError::from)?;
        let tag = response.headers().get(ETAG).and_then(|tag| Some(tag.to_str().ok()?.to_owned()));
        let body = match &self.known {
            Some((_, body)) if response.status() == StatusCode::NOT_MODIFIED => body.clone(),
            _ => accepted(&master, response).await?,
        };
        let interval = (self.began.elapsed() / 20).clamp(INTERVAL_MIN, INTERVAL_MAX);
        self.next_at = sent_at + interval + INTERVAL_PER_BYTE * body.len() as u32;
        self.known = tag.map(|tag| (tag, body.clone()));
        parse(&body)
    }
}
