//! Waits for the [signal](task_logs::changes) that some logs have grown.

use std::time::Duration;

use futures::FutureExt;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use task_logs::api::Query;
use task_logs::changes::{DURATION, POLL_INTERVAL};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::client::Leader;

/// How long the masters are polled after they have rejected a stream.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// A follower of a log that grows all the time pauses this many times as long as it has read.
const PAUSE_FACTOR: u32 = 2;

/// A follower's stream of signals, which is opened when it is needed.
#[derive(Default)]
pub(crate) struct LogChanges {
    /// The open stream, with its workloads and the time by which it must have ended.
    stream: Option<(Incoming, Vec<String>, Instant)>,
    /// The earliest time of the next request.
    reopens_at: Option<Instant>,
    /// When the previous wait has returned a change.
    resumed_at: Option<Instant>,
}

impl LogChanges {
    /// Waits until the logs of a query may have grown, and returns whether that was before the deadline. Without a stream,
    /// they may have at every poll.
    pub(crate) async fn wait(&mut self, leader: &Leader, query: &Query, deadline: Instant) -> bool {
        let now = Instant::now();
        let pause = self
            .resumed_at
            .take()
            .map_or(Duration::ZERO, |at| ((now - at) * PAUSE_FACTOR).min(POLL_INTERVAL));
        sleep_until(deadline.min(now + pause)).await;
        self.stream.take_if(|(_, workloads, end)| *workloads != query.workloads || *end < now);
        if self.stream.is_none() && self.reopens_at.is_none_or(|at| at <= now) {
            self.stream = open(leader, query).await;
            self.reopens_at =
                Some(now + if self.stream.is_some() { POLL_INTERVAL } else { RETRY_INTERVAL });
        }
        let Some((body, ..)) = &mut self.stream else {
            sleep_until(deadline.min(now + POLL_INTERVAL)).await;
            return now + POLL_INTERVAL < deadline;
        };
        let Ok(mut frame) = timeout_at(deadline, body.frame()).await else { return false };
        // One read covers all signals so far.
        while matches!(frame, Some(Ok(_)))
            && let Some(next) = body.frame().now_or_never()
        {
            frame = next;
        }
        self.stream.take_if(|_| !matches!(frame, Some(Ok(_))));
        self.resumed_at = Some(Instant::now());
        Instant::now() < deadline
    }
}

/// Requests a stream. The next read of a page reports any error.
async fn open(leader: &Leader, query: &Query) -> Option<(Incoming, Vec<String>, Instant)> {
    let selected = Query {
        workloads: query.workloads.clone(),
        streams: query.streams.clone(),
        ..Query::default()
    };
    let (leader, body) =
        (leader.clone().with_retry_timeout(Duration::ZERO), serde_json::to_vec(&selected).ok()?);
    let path = routes::LOG_CHANGES.route().path;
    let (_, response) =
        Box::pin(leader.post(path, &[("content-type", "application/json")], &body)).await.ok()?;
    let end = Instant::now() + DURATION + RETRY_INTERVAL;
    response.status().is_success().then(|| (response.into_body(), selected.workloads, end))
}
