//! Sends an authorized request to an agent. Addresses come only from registered agents.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue};
use http::request::{Builder, Parts};
use http::{Request, Response, StatusCode};
use http_body_util::Full;
use http_client::PoolError;
use hyper::body::Incoming;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::access::Credential;
use protocol::tls::Trust;
use protocol_server::http::TASK_HEADER;
use statemachine::AgentId;
use statemachine::agent::Agent;

use super::connections::{self, SHARED_BYTES_MAX};
use crate::auth::{Realm, tokens};
use crate::frontends::http::body::{self, ApiError, Body, boxed};
use crate::frontends::ui::proxy;
use crate::service::master::Master;

/// The timeout for the head of a response that does not wait for a container. It is below the CLI's.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The way to one agent, for one client's request.
pub(crate) struct Link<'a> {
    master: &'a Master,
    client: &'a Parts,
    agent: Arc<Agent>,
    /// The value of [`TASK_HEADER`].
    task: Option<String>,
}

impl<'a> Link<'a> {
    /// Fails unless the agent is registered and reachable.
    pub(crate) fn to(
        master: &'a Master,
        client: &'a Parts,
        agent: Option<AgentId>,
    ) -> Result<Self, ApiError> {
        let agent = agent.and_then(|id| master.committed.load().state.agents.get(&id).cloned());
        let agent = agent.filter(|it| it.unreachable_since.is_none());
        let agent = agent.ok_or_else(|| ApiError::Unknown("The agent is not registered".into()))?;
        Ok(Self { master, client, agent, task: None })
    }

    /// Makes the agent reject files and containers of other executors, which a symlink or a forged status could name.
    pub(crate) fn confined(self, (framework, executor): (&str, &str), has_volumes: bool) -> Self {
        let task = format!(
            "{}&{}&volumes={has_volumes}",
            pair("framework", framework),
            pair("executor", executor)
        );
        Self { task: Some(task), ..self }
    }

    /// Returns the link without its confinement, and that, for a request that confines each of its parts.
    pub(super) fn split(self) -> (Self, Option<String>) {
        (Self { task: None, ..self }, self.task)
    }

    pub(super) fn address(&self) -> &str {
        &self.agent.description.address
    }

    /// Returns the response to a client that asks whether this master can relay its requests.
    pub(super) async fn confirm(&self) -> Result<Response<Body>, ApiError> {
        self.probe().await?;
        let is_mesos = self.agent.description.is_apache_mesos();
        Ok(body::json(
            serde_json::json!({"agent": self.address(), "apacheMesos": is_mesos}).to_string(),
        ))
    }

    /// Sends a GET.
    pub(crate) async fn get(&self, path: &str) -> Result<Response<Incoming>, ApiError> {
        self.promptly(self.send(|| Request::get(path), Bytes::new())).await
    }

    /// Limits the time of a request.
    pub(super) async fn promptly<T>(
        &self,
        request: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        tokio::time::timeout(TIMEOUT, request)
            .await
            .unwrap_or_else(|error| Err(self.unreachable(&error)))
    }

    /// Sends a request, and repeats it with credentials if the agent demands them.
    pub(crate) async fn send(
        &self,
        request: impl Fn() -> Builder,
        body: Bytes,
    ) -> Result<Response<Incoming>, ApiError> {
        let response = self.exchange(request(), None, body.clone()).await?;
        if response.status() != StatusCode::UNAUTHORIZED {
            return Ok(response);
        }
        self.exchange(request(), self.credentials()?, body).await
    }

    /// Sends a request whose body cannot be repeated.
    pub(super) async fn stream(
        &self,
        request: Builder,
        body: Body,
    ) -> Result<Response<Incoming>, ApiError> {
        let credentials = if self.master.access.is_managed() { None } else { self.probe().await? };
        self.exchange_alone(self.with_headers(request, credentials), body).await
    }

    /// Checks that the agent accepts this client's requests, and returns the credentials that it demands.
    async fn probe(&self) -> Result<Option<HeaderValue>, ApiError> {
        let health = |credentials| {
            let request = Request::post("/api/v1").header(CONTENT_TYPE, proxy::JSON);
            self.promptly(self.exchange(
                request,
                credentials,
                Bytes::from_static(br#"{"type":"GET_HEALTH"}"#),
            ))
        };
        let (mut credentials, mut status) = (None, health(None).await?.status());
        if status == StatusCode::UNAUTHORIZED {
            credentials = self.credentials()?;
            status = health(credentials.clone()).await?.status();
        }
        let rejected = || {
            ApiError::BadGateway(format!(
                "agent {} returned {status} to the master",
                self.address()
            ))
        };
        status.is_success().then_some(credentials).ok_or_else(rejected)
    }

    /// Returns the client's credentials if the agent can be trusted with them. The master never lends its own. An agent
    /// knows no tokens, so it receives the password of a token's principal.
    fn credentials(&self) -> Result<Option<HeaderValue>, ApiError> {
        let (access, headers) = (&self.master.access, &self.client.headers);
        // A node that rejects the master's certificate asks for a password.
        if access.is_managed()
            && let Some(fault) = self.clock_fault()
        {
            let host = &self.agent.description.hostname;
            return Err(ApiError::BadGateway(format!(
                "host {host} rejects the master's certificate: {fault}"
            )));
        }
        let password = || {
            let principal = access.principal_of(headers)?;
            let credential = Credential::new(&*principal, access.credentials().secret(&principal)?);
            credential.header().try_into().ok()
        };
        let condition = if !access.requires(Realm::Agents) {
            "with --authenticate-agents"
        } else if !self.agent.description.speaks_tls && proxy::trust(self.master).is_some() {
            "to agents that use TLS"
        } else if tokens::presented(headers).is_none() {
            return Ok(headers.get(AUTHORIZATION).cloned());
        } else if let Some(password) = password() {
            return Ok(Some(password));
        } else {
            "of principals that have a password"
        };
        Err(ApiError::Forbidden(format!(
            "The agent requires authentication, and the master forwards credentials only {condition}"
        )))
    }

    fn with_headers(&self, mut request: Builder, credentials: Option<HeaderValue>) -> Builder {
        if let Some(credentials) = credentials {
            request = request.header(AUTHORIZATION, credentials);
        }
        if let Some(task) = &self.task {
            request = request.header(TASK_HEADER, task);
        }
        request
    }

    fn trust(&self) -> Option<Trust> {
        proxy::trust(self.master).filter(|_| self.agent.description.speaks_tls)
    }

    /// Sends a request, on an idle connection if it is small.
    async fn exchange(
        &self,
        request: Builder,
        credentials: Option<HeaderValue>,
        body: Bytes,
    ) -> Result<Response<Incoming>, ApiError> {
        let request = self.with_headers(request, credentials);
        if body.len() > SHARED_BYTES_MAX {
            return self.exchange_alone(request, boxed(Full::new(body))).await;
        }
        let request = request.header(HOST, self.address()).body(Full::new(body));
        let request = request.map_err(|error| self.unreachable(&error))?;
        let pool =
            connections::pool(self.address(), &self.agent.description.hostname, self.trust());
        Box::pin(pool.send(request)).await.map_err(|error| match error {
            PoolError::Connect(cause) => self.unreachable(&cause),
            PoolError::Exchange(error) => match error.source() {
                Some(cause) => self.unreachable(&cause),
                None => self.unreachable(&error),
            },
        })
    }

    /// Sends a request on a connection of its own.
    async fn exchange_alone(
        &self,
        request: Builder,
        body: Body,
    ) -> Result<Response<Incoming>, ApiError> {
        let hostname = Some(&*self.agent.description.hostname);
        let sent = proxy::exchange(self.address(), hostname, self.trust(), request, body);
        Box::pin(sent).await.map_err(|error| self.unreachable(&error))
    }

    fn unreachable(&self, cause: &dyn std::fmt::Display) -> ApiError {
        let clock = self.clock_fault().map_or_default(|fault| format!("; {fault}"));
        ApiError::BadGateway(format!("no response from {}: {cause}{clock}", self.address()))
    }

    fn clock_fault(&self) -> Option<String> {
        self.master
            .feed
            .report(self.agent.id, |all| &all.clock)?
            .fault(&agent_channel::Clock::read())
    }

    /// Returns the path under which the agent publishes the sandbox with the virtual path `directory`. On a Mesos agent,
    /// only the latest run of an executor has a virtual path, which serves if the client may not read the agent's flags.
    pub(crate) async fn sandbox(&self, directory: &str) -> String {
        if !self.agent.description.is_apache_mesos() {
            return directory.to_owned();
        }
        let flags = match self.get("/flags").await {
            Ok(response) => proxy::flags(response).await,
            Err(_) => None,
        };
        if let Some(work_dir) = flags.and_then(|mut it| it.remove("work_dir")) {
            let id = self.master.committed.load().state.agent_text(self.agent.id);
            return format!("{}/slaves/{id}{directory}", work_dir.trim_end_matches('/'));
        }
        // The segments are "", "frameworks", an id, "executors", an id, "runs" and the container id.
        let segments = directory.split('/').enumerate();
        segments
            .map(|(index, it)| if index == 6 { "latest" } else { it })
            .collect::<Vec<_>>()
            .join("/")
    }
}

/// Encodes a query parameter.
pub(crate) fn pair(name: &str, value: &str) -> String {
    format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC))
}
