//! Subscribes to an endpoint and reads its RecordIO event stream.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use http::StatusCode;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use prost::Message;
use protocol::recordio::Decoder;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::client::{Client, Endpoint, Rejection};

pub const STREAM_ID: &str = "mesos-stream-id";

/// What happens on a subscription with events of type `E`.
pub enum Progress<E> {
    /// The stream is open. Calls go to this endpoint, which carries the stream ID.
    Opened(Box<Endpoint>),
    Event(Box<E>),
    /// The subscription failed or ended, and may be retried.
    Lost(anyhow::Error),
    Rejected(Rejection),
}

/// One subscription attempt, running in the background. Dropping it closes the connection.
pub struct Subscription<E> {
    progress: mpsc::Receiver<Progress<E>>,
    _task: JoinSet<()>,
}

impl<E: Send + 'static> Subscription<E> {
    /// Starts `attempt`, which finds the endpoint and calls [`read`].
    pub fn spawn<F>(attempt: impl FnOnce(mpsc::Sender<Progress<E>>) -> F) -> Self
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let (sender, progress) = mpsc::channel(64);
        let attempt = attempt(sender.clone());
        let mut task = JoinSet::new();
        task.spawn(async move {
            let Err(error) = attempt.await else { return };
            let end = match error.downcast::<Rejection>() {
                Ok(rejection) if rejection.is_transient() => Progress::Lost(rejection.into()),
                Ok(rejection) => Progress::Rejected(rejection),
                Err(error) => Progress::Lost(error),
            };
            let _ = sender.send(end).await;
        });
        Self { progress, _task: task }
    }

    /// Waits for the next step. Cancel safe.
    pub async fn next(&mut self) -> Progress<E> {
        let ended = || Progress::Lost(anyhow::anyhow!("the event stream was closed"));
        self.progress.recv().await.unwrap_or_else(ended)
    }
}

/// Sends the SUBSCRIBE `call` and forwards events until the stream ends or is silent for `idle_timeout`.
pub async fn read<E: Message + Default + 'static>(
    endpoint: Endpoint,
    call: Bytes,
    idle_timeout: Duration,
    progress: mpsc::Sender<Progress<E>>,
) -> Result<()> {
    let (endpoint, mut events) = Events::open(endpoint, call, idle_timeout).await?;
    progress.send(Progress::Opened(Box::new(endpoint))).await?;
    while let Some(event) = events.next().await? {
        progress.send(Progress::Event(Box::new(event))).await?;
    }
    Ok(())
}

/// An open event stream.
pub struct Events {
    body: Incoming,
    decoder: Decoder,
    idle_timeout: Duration,
    /// Keeps the connection open.
    _client: Client,
}

impl Events {
    /// Sends the SUBSCRIBE `call`. Also returns the endpoint for further calls, which carries the stream ID.
    pub async fn open(
        mut endpoint: Endpoint,
        call: Bytes,
        idle_timeout: Duration,
    ) -> Result<(Endpoint, Self)> {
        let mut client = Client::new(endpoint.clone());
        let response = client.post(call).await?;
        if response.status() != StatusCode::OK {
            return Err(Rejection::read(response).await.into());
        }
        if let Some(id) = response.headers().get(STREAM_ID) {
            endpoint.headers.insert(STREAM_ID, id.clone());
        }
        let (body, decoder) = (response.into_body(), Decoder::default());
        Ok((endpoint, Self { body, decoder, idle_timeout, _client: client }))
    }

    /// Returns the next event, or `None` at the end of the stream.
    pub async fn next<E: Message + Default>(&mut self) -> Result<Option<E>> {
        loop {
            if let Some(record) = self.decoder.next_record()? {
                return Ok(Some(E::decode(record)?));
            }
            let frame = timeout(self.idle_timeout, self.body.frame()).await;
            let Some(frame) = frame.context("no heartbeat")? else { return Ok(None) };
            self.decoder.feed(&frame?.into_data().unwrap_or_default());
        }
    }
}
