//! `/api/logs/changes`: merges the agents' [signals](task_logs::changes) for a follower.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use http::Response;
use http::request::Parts;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use statemachine::{AgentId, Time};
use task_logs::api::Query;
use task_logs::changes::{DURATION, PATH, POLL_INTERVAL, SIGNAL};
use task_logs::read::Request;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::{authorize, select_tasks};
use crate::auth::Permissions;
use crate::frontends::http::body::{ApiError, Body, boxed, buffered};
use crate::frontends::http::call::Call;
use crate::frontends::http::leader;
use crate::frontends::tasks::agent::Link;
use crate::frontends::tasks::relay::Relay;
use crate::service::master::Master;

/// A stream holds a connection to each agent that it watches. A follower of more agents polls.
const AGENTS_MAX: usize = 32;

/// The agents on which the selected logs can grow, and when a selected task has last ended.
type Writers = (BTreeSet<AgentId>, Option<Time>);

/// One client's stream.
struct Follower {
    master: Arc<Master>,
    client: Parts,
    permissions: Permissions,
    request: Request,
    /// It has space for one signal, which stands for all until the client has received it.
    signals: mpsc::Sender<()>,
}

pub(super) fn handle(call: &Call<'_>, query: Query) -> Result<Response<Body>, ApiError> {
    // A master that is cut off would not learn of revocations.
    leader::leader(call.master)?;
    query.check().map_err(ApiError::BadRequest)?;
    let (permissions, relay) = (call.permissions(), Relay::open(call.master, call.parts)?);
    let namespaces = authorize(&permissions, &query)?;
    let query = Query { workloads: query.workloads, streams: query.streams, ..Query::default() };
    let (request, (signals, mut receiver)) =
        (Request { query, namespaces, ..Request::default() }, mpsc::channel(1));
    let follower = Follower {
        master: call.master.clone(),
        client: call.parts.clone(),
        permissions,
        request,
        signals,
    };
    tokio::spawn(Box::pin(follower.run()));
    let frame = |()| Ok::<_, Infallible>(Frame::data(Bytes::from_static(SIGNAL)));
    let frames = futures::stream::poll_fn(move |context| {
        receiver.poll_recv(context).map(|it| it.map(frame))
    });
    let response = buffered("application/octet-stream", "").map(|_| boxed(StreamBody::new(frames)));
    Ok(relay.hold(response))
}

impl Follower {
    /// Signals until the client leaves, or must open a stream to other agents.
    async fn run(self) {
        let mut request = self.request.clone();
        let writers = self.writers(&mut request);
        let body = Bytes::from(serde_json::to_vec(&request).unwrap_or_default());
        self.signal();
        let watches = async {
            if writers.0.len() > AGENTS_MAX {
                self.poll().await;
            }
            join_all(writers.0.iter().map(|agent| self.watch(*agent, body.clone()))).await;
        };
        tokio::select! {
            () = watches, if !writers.0.is_empty() => {}
            () = self.until_other_than(&writers) => {}
            () = self.signals.closed() => {}
            () = sleep(DURATION) => {}
        }
    }

    /// Finds the writers, and completes the request for them.
    fn writers(&self, request: &mut Request) -> Writers {
        let machines = self.master.committed.machines();
        let tasks = select_tasks(&machines, &self.permissions, request);
        let agents = if request.query.has_requests() {
            machines.cluster.state.agents.keys().copied().take(AGENTS_MAX + 1).collect()
        } else {
            tasks.iter().filter(|task| !task.state.is_terminal()).map(|task| task.agent).collect()
        };
        (agents, tasks.iter().filter_map(|task| task.completed_at).max())
    }

    async fn until_other_than(&self, writers: &Writers) {
        let mut applied = self.master.journal.watch_applied();
        loop {
            sleep(POLL_INTERVAL).await;
            applied.mark_unchanged();
            if self.writers(&mut self.request.clone()) != *writers
                || applied.changed().await.is_err()
            {
                return;
            }
        }
    }

    /// Passes on the signals of an agent. One that sends none, such as a Mesos agent, is polled.
    async fn watch(&self, agent: AgentId, body: Bytes) {
        if let Ok(link) = Link::to(&self.master, &self.client, Some(agent))
            && let Ok(response) = link.send(|| http::Request::post(PATH), body).await
            && response.status().is_success()
        {
            let mut frames = response.into_body();
            while let Some(Ok(_)) = frames.frame().await {
                self.signal();
            }
        }
        self.poll().await;
    }

    async fn poll(&self) {
        while !self.signals.is_closed() {
            sleep(POLL_INTERVAL).await;
            self.signal();
        }
    }

    fn signal(&self) {
        let _ = self.signals.try_send(());
    }
}
