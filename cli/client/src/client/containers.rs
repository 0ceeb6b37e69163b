//! Client of the agent API's container calls: launch, wait, and attach to input and output.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt;
use http::Method;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use protocol::pb::{self, ProtobufError};
use protocol::recordio::{self, Decoder, RecordError};
use protocol::v1::ContainerId;
use protocol::v1::agent::call::{AttachContainerInput, Type, attach_container_input as input};
use protocol::v1::agent::{Call, ProcessIo, Response};
use tokio::sync::mpsc;

use super::address::Address;
use super::http::{self as wire, HttpError};
use super::relay::AgentRoute;

const MESSAGE: &str = "application/x-protobuf";
const RECORDS: &str = "application/recordio";
/// The seconds between heartbeats until an agent announces its own, as in Mesos.
const HEARTBEAT_SECONDS: u64 = 30;
/// An agent counts as dead after two missed heartbeats and this many further seconds.
const SILENCE_SECONDS: u64 = 20;

/// A client of one agent's container calls.
#[derive(Debug, Clone)]
pub(crate) struct Containers(pub(crate) AgentRoute);

/// Why a container call failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ContainerError {
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("agent {agent} rejected {call} with status {status}: {text}")]
    Rejected { agent: Address, call: &'static str, status: u16, text: String },
    /// The master's explanation.
    #[error("{0}")]
    NotRelayed(String),
    #[error("cannot decode the response from agent {0}")]
    Malformed(Address, #[source] ProtobufError),
    #[error("lost the connection to agent {0}")]
    Broken(Address, #[source] hyper::Error),
    #[error("agent {0} has sent nothing for {1} s; its host is down or unreachable")]
    Silent(Address, u64),
    #[error("the stream from agent {0} is not RecordIO")]
    Record(Address, #[source] RecordError),
}

/// A container's output stream, which ends when the container exits.
#[derive(Debug)]
pub(crate) struct ContainerOutput {
    agent: Address,
    body: Incoming,
    decoder: Decoder,
    heartbeat_seconds: u64,
}

/// Waits for data from an agent that sends heartbeats at this interval.
async fn unless_silent<T>(
    agent: &Address,
    heartbeat_seconds: u64,
    receive: impl Future<Output = T>,
) -> Result<T, ContainerError> {
    let (mut receive, seconds) = (pin!(receive), 2 * heartbeat_seconds + SILENCE_SECONDS);
    // In steps, so that the time for which this process is suspended does not count.
    for _ in 0..seconds {
        if let Ok(received) = tokio::time::timeout(Duration::from_secs(1), &mut receive).await {
            return Ok(received);
        }
    }
    Err(ContainerError::Silent(agent.clone(), seconds))
}

impl Containers {
    /// Sends a call and returns its response.
    pub(crate) async fn send(&self, call: &Call) -> Result<Response, ContainerError> {
        let headers = [("content-type", MESSAGE), ("accept", MESSAGE)];
        let body = self.post(call, &headers).await?;
        let body = body.collect().await;
        let body =
            body.map_err(|error| ContainerError::Broken(self.0.agent.clone(), error))?.to_bytes();
        pb::from_slice(&body)
            .map_err(|source| ContainerError::Malformed(self.0.agent.clone(), source))
    }

    /// Sends a call whose response is the container's output stream.
    pub(crate) async fn watch(&self, call: &Call) -> Result<ContainerOutput, ContainerError> {
        let headers = [("content-type", MESSAGE), ("accept", RECORDS), ("message-accept", MESSAGE)];
        let body = self.post(call, &headers).await?;
        Ok(ContainerOutput {
            agent: self.0.agent.clone(),
            body,
            decoder: Decoder::default(),
            heartbeat_seconds: HEARTBEAT_SECONDS,
        })
    }

    async fn post(
        &self,
        call: &Call,
        headers: &[(&str, &str)],
    ) -> Result<Incoming, ContainerError> {
        let (server, path) = self.0.api();
        let exchange =
            Box::pin(wire::send(server, (Method::POST, &path), headers, pb::to_vec(call)));
        let reply = unless_silent(&self.0.agent, HEARTBEAT_SECONDS, exchange).await??;
        let status = reply.status();
        // Only 200 is a success: 202 means that another container has the id.
        if status == http::StatusCode::OK {
            return Ok(reply.into_body());
        }
        let text = wire::body(server, reply).await?;
        let text = String::from_utf8_lossy(&text).trim().to_owned();
        if self.0.relay.is_some() && matches!(status.as_u16(), 401 | 403 | 429 | 502) {
            return Err(ContainerError::NotRelayed(text));
        }
        let (agent, call) = (self.0.agent.clone(), call.r#type().as_str_name());
        Err(ContainerError::Rejected { agent, call, status: status.as_u16(), text })
    }

    /// Streams input to a container until the sender is dropped or the container exits.
    pub(crate) async fn feed(
        &self,
        container_id: ContainerId,
        messages: mpsc::Receiver<ProcessIo>,
    ) -> Result<(), ContainerError> {
        let record = |attach| {
            let call = Call {
                r#type: Some(Type::AttachContainerInput.into()),
                attach_container_input: Some(attach),
                ..Call::default()
            };
            Ok::<_, Infallible>(Frame::data(recordio::encode(&pb::to_vec(&call))))
        };
        let first = record(AttachContainerInput {
            r#type: Some(input::Type::ContainerId.into()),
            container_id: Some(container_id),
            ..Default::default()
        });
        let rest = futures::stream::unfold(messages, |mut messages| async {
            messages.recv().await.map(|message| (message, messages))
        });
        let rest = rest.map(move |process_io| {
            record(AttachContainerInput {
                r#type: Some(input::Type::ProcessIo.into()),
                process_io: Some(process_io),
                ..Default::default()
            })
        });
        let body = StreamBody::new(futures::stream::iter([first]).chain(rest));
        let headers = [("content-type", RECORDS), ("message-content-type", MESSAGE)];
        let (server, path) = self.0.api();
        let reply = wire::exchange(server, (Method::POST, &path), &headers, body).await?;
        let status = reply.status();
        if status.is_success() {
            return Ok(());
        }
        let text = wire::body(server, reply).await?;
        Err(ContainerError::Rejected {
            agent: self.0.agent.clone(),
            call: Type::AttachContainerInput.as_str_name(),
            status: status.as_u16(),
            text: String::from_utf8_lossy(&text).trim().to_owned(),
        })
    }
}

impl ContainerOutput {
    /// Returns the next message, including heartbeats, or `None` after the container has exited. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Option<ProcessIo>, ContainerError> {
        loop {
            let record = self.decoder.next_record();
            let record =
                record.map_err(|error| ContainerError::Record(self.agent.clone(), error))?;
            if let Some(record) = record {
                let message: ProcessIo = pb::from_slice(&record)
                    .map_err(|source| ContainerError::Malformed(self.agent.clone(), source))?;
                if let Some(interval) =
                    message.control.as_ref().and_then(|it| it.heartbeat.as_ref()?.interval.as_ref())
                {
                    self.heartbeat_seconds = interval.nanoseconds.unsigned_abs() / 1_000_000_000;
                }
                return Ok(Some(message));
            }
            match unless_silent(&self.agent, self.heartbeat_seconds, self.body.frame()).await? {
                None => return Ok(None),
                Some(Err(error)) => return Err(ContainerError::Broken(self.agent.clone(), error)),
                Some(Ok(frame)) => self.decoder.feed(frame.data_ref().map_or(&[], |data| data)),
            }
        }
    }
}
