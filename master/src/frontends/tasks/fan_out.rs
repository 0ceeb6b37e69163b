//! Sends one request to many agents, for the data that only they store.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use http::request::Parts;
use http::{Request, StatusCode};
use serde::de::DeserializeOwned;
use statemachine::AgentId;
use statemachine::agent::Agent;
use tokio::time::{Instant, timeout_at};

use super::agent::Link;
use crate::frontends::http::body::ApiError;
use crate::frontends::ui::proxy;
use crate::service::master::Master;

/// How many agents one client's request waits for at a time.
const CONCURRENCY: usize = 32;
/// The time for one agent, so that a host that has just failed delays the others' data only briefly.
const AGENT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for all agents. It is below the CLI's timeout.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(20);
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// The cause for an agent that lacks the path.
pub(crate) const UNSUPPORTED: &str = "the agent's version does not support this";

const LATE: &str = "the agent did not respond in time";

/// The agents that have not responded in time to a read for one client's request.
#[derive(Clone, Default)]
struct Unresponsive(Arc<Mutex<BTreeSet<AgentId>>>);

impl Unresponsive {
    fn agents(&self) -> MutexGuard<'_, BTreeSet<AgentId>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns a copy of a request whose reads wait for an unresponsive agent only once.
pub(crate) fn with_memory(client: &Parts) -> Parts {
    let mut client = client.clone();
    client.extensions.insert(Unresponsive::default());
    client
}

/// Gets a JSON document from the path of each agent, and yields it or the cause of its absence, in order of arrival.
pub(crate) fn get<'a, T: DeserializeOwned + Send + 'static>(
    master: &'a Master,
    client: &'a Parts,
    requests: Vec<(Arc<Agent>, String)>,
) -> BoxStream<'a, (Arc<Agent>, Result<T, String>)> {
    send(master, client, requests, None)
}

/// Like [`get`], but posts what `body` returns for each agent.
pub(crate) fn send<'a, T: DeserializeOwned + Send + 'static>(
    master: &'a Master,
    client: &'a Parts,
    requests: Vec<(Arc<Agent>, String)>,
    body: Option<&'a (dyn Fn(&Agent) -> Bytes + Sync)>,
) -> BoxStream<'a, (Arc<Agent>, Result<T, String>)> {
    let end = Instant::now() + TOTAL_TIMEOUT;
    let ask = move |(agent, path): (Arc<Agent>, String)| {
        let asked = async move {
            let unresponsive = client.extensions.get::<Unresponsive>();
            if unresponsive.is_some_and(|known| known.agents().contains(&agent.id)) {
                return (agent, Err(LATE.into()));
            }
            let deadline = end.min(Instant::now() + AGENT_TIMEOUT);
            let body = body.map(|encode| encode(&agent));
            let result = timeout_at(deadline, get_one(master, client, &agent, &path, body)).await;
            if let Some(known) = unresponsive.filter(|_| result.is_err()) {
                known.agents().insert(agent.id);
            }
            (agent, result.unwrap_or_else(|_| Err(LATE.into())))
        };
        asked.boxed()
    };
    futures::stream::iter(requests).map(ask).buffer_unordered(CONCURRENCY).boxed()
}

async fn get_one<T: DeserializeOwned>(
    master: &Master,
    client: &Parts,
    agent: &Agent,
    path: &str,
    body: Option<Bytes>,
) -> Result<T, String> {
    let cause = |error| match error {
        ApiError::BadGateway(text) | ApiError::Forbidden(text) => text,
        _ => "the agent is unreachable".to_owned(),
    };
    let link = Link::to(master, client, Some(agent.id)).map_err(cause)?;
    let response = match body {
        Some(body) => link.send(|| Request::post(path), body).await,
        None => link.get(path).await,
    };
    let response = response.map_err(cause)?;
    match response.status() {
        StatusCode::OK => proxy::json(response, RESPONSE_BYTES_MAX)
            .await
            .ok_or_else(|| "cannot read the agent's response".into()),
        StatusCode::NOT_FOUND => Err(UNSUPPORTED.into()),
        status => Err(format!("the agent returned {status}")),
    }
}
