//! A connection of another local user to an agent that serves only its own. It can act only as the executor that holds it.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use agent_model::tokens::Claims;
use http::StatusCode;

use super::reply::{self, Reply};
use super::{Api, ownership};

/// The client's end of a connection.
#[derive(Debug, Clone, Copy)]
pub(super) enum Endpoint {
    Tcp(SocketAddr),
    /// The process that has connected to the executor socket, if it is known.
    Unix(Option<u32>),
}

/// A connection whose user the agent does not serve.
#[derive(Debug)]
pub(super) struct Stranger {
    endpoint: Endpoint,
    /// The reason with which requests are rejected.
    pub(super) rejection: Arc<str>,
    /// The container that is known to hold the connection.
    owner: OnceLock<String>,
}

impl Stranger {
    pub(super) fn new(endpoint: Endpoint, rejection: Arc<str>) -> Self {
        Self { endpoint, rejection, owner: OnceLock::new() }
    }

    pub(super) fn reject(&self) -> Reply {
        reply::text(StatusCode::FORBIDDEN, self.rejection.to_string())
    }

    /// Returns the claims of the custom executor in a container, if that container holds the connection.
    pub(super) async fn claims(&self, api: &Api, container_id: &str) -> Option<Claims> {
        let key = {
            let data = api.data.read();
            let mut executors = data.state.executors.iter();
            executors.find(|(_, it)| it.is_custom() && it.container_id == container_id)?.0.clone()
        };
        let is_owner = match (self.owner.get(), self.endpoint) {
            (Some(owner), _) => owner == container_id,
            (None, Endpoint::Tcp(peer)) => {
                ownership::is_owner(&api.data, container_id, peer, api.address.port()).await
            }
            (None, Endpoint::Unix(pid)) => {
                ownership::has_process(&api.data, container_id, pid?).await
            }
        };
        is_owner.then(|| Claims {
            framework: key.framework_id,
            executor: key.executor_id,
            container: self.owner.get_or_init(|| container_id.to_owned()).clone(),
        })
    }
}
