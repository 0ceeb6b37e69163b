//! The session of a v0 executor: its stored address, and the task that forwards its events.
//!
//! A v0 executor never reconnects by itself. After an agent restart or a broken link, the agent sends
//! `ReconnectExecutor`. The address is therefore stored in the container's runtime directory, which
//! lasts exactly as long as the container.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use agent_core::decide::Input;
use agent_model::keys::ExecutorKey;
use libprocess::executor::{encode, registered};
use libprocess::messages::ReconnectExecutor;
use libprocess::{Link, Origin, Pid};
use protocol::v1::executor::Event;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::{Frontend, lock};
use crate::runtime::channels::OutletReceiver;

/// Pause before a broken link is replaced, and between unanswered `ReconnectExecutor` messages.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(2);

/// An accepted SUBSCRIBE.
#[derive(Debug)]
pub(super) struct Subscription {
    pub(super) number: u64,
    pub(super) events: OutletReceiver<Event>,
}

/// The content of the address file.
#[derive(Debug, Serialize, Deserialize)]
struct StoredAddress {
    pid: String,
    peer: SocketAddr,
    tls: bool,
}

/// A registered v0 executor.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) key: ExecutorKey,
    pub(super) pid: Pid,
    container_id: String,
    origin: Origin,
    /// Set while the session waits for the executor to register again.
    waiting: Mutex<Option<oneshot::Sender<Subscription>>>,
}

impl Session {
    pub(super) fn new(
        key: ExecutorKey,
        container_id: String,
        pid: Pid,
        origin: Origin,
    ) -> Arc<Self> {
        Arc::new(Self { key, pid, container_id, origin, waiting: Mutex::default() })
    }

    /// Starts the session, which then waits for its subscription. Returns `None` if the executor
    /// has already registered, with either protocol.
    pub(super) fn register(
        self: Arc<Self>,
        frontend: &Arc<Frontend>,
        link: Link,
    ) -> Option<oneshot::Sender<Subscription>> {
        let has_subscribed = frontend
            .api
            .data
            .read()
            .live
            .executors
            .get(&self.key)
            .is_some_and(|live| live.has_subscribed);
        let mut sessions = lock(&frontend.sessions);
        if has_subscribed || sessions.contains_key(&self.container_id) {
            return None;
        }
        sessions.insert(self.container_id.clone(), self.clone());
        let (frontend, (sender, receiver)) = (frontend.clone(), oneshot::channel());
        tokio::spawn(async move {
            if let Err(error) = self.store(&frontend).await {
                tracing::warn!(%error, pid = %self.pid, "cannot store the address of a v0 executor; it will not survive an agent restart");
            }
            if let Ok(subscription) = receiver.await {
                self.forward(&frontend, link, subscription, true).await;
            }
            self.supervise(frontend).await;
        });
        Some(sender)
    }

    /// Resumes the session of an executor that registered with an earlier run of the agent.
    pub(super) fn recover(frontend: &Arc<Frontend>, key: ExecutorKey) {
        let Some(container_id) = frontend.container_of(&key) else { return };
        let path = address_file(frontend, &container_id);
        let stored = fs::read(&path).and_then(|text| {
            let StoredAddress { pid, peer, tls } = serde_json::from_slice(&text)?;
            Ok((pid.parse::<Pid>().map_err(io::Error::other)?, Origin { peer, is_tls: tls }))
        });
        match stored {
            Ok((pid, origin)) => {
                let session = Self::new(key, container_id.clone(), pid, origin);
                lock(&frontend.sessions).insert(container_id, session.clone());
                let (frontend, reply) = (frontend.clone(), session.expect_reply());
                tokio::spawn(async move {
                    session.reconnect(&frontend, reply).await;
                    session.supervise(frontend).await;
                });
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::warn!(%error, path = %path.display(), "cannot read the address of a v0 executor");
            }
        }
    }

    pub(super) async fn connect(&self, frontend: &Frontend) -> io::Result<Link> {
        frontend.dialer.reserve(self.origin)?.connect(&frontend.own_pid, &self.pid).await
    }

    pub(super) fn take_waiting(&self) -> Option<oneshot::Sender<Subscription>> {
        lock(&self.waiting).take()
    }

    pub(super) fn is_expected_from(&self, peer: IpAddr) -> bool {
        self.origin.peer.ip() == peer && lock(&self.waiting).is_some()
    }

    pub(super) fn is_running(&self, frontend: &Frontend) -> bool {
        !frontend.api.inputs.is_closed()
            && frontend.container_of(&self.key).as_ref() == Some(&self.container_id)
    }

    fn expect_reply(&self) -> oneshot::Receiver<Subscription> {
        let (sender, receiver) = oneshot::channel();
        *lock(&self.waiting) = Some(sender);
        receiver
    }

    /// Writes the address file. It needs no sync, because containers do not survive a reboot.
    async fn store(&self, frontend: &Frontend) -> io::Result<()> {
        let Origin { peer, is_tls: tls } = self.origin;
        let text = serde_json::to_vec(&StoredAddress { pid: self.pid.to_string(), peer, tls })?;
        tokio::fs::write(address_file(frontend, &self.container_id), text).await
    }

    /// Replaces broken links until the executor terminates.
    async fn supervise(&self, frontend: Arc<Frontend>) {
        while self.is_running(&frontend) {
            // Usually the link broke because the executor is exiting.
            sleep(RECONNECT_INTERVAL).await;
            if self.is_running(&frontend) {
                self.reconnect(&frontend, self.expect_reply()).await;
            }
        }
        lock(&frontend.sessions).remove(&self.container_id);
    }

    /// Asks the executor to register again, then forwards its events.
    async fn reconnect(&self, frontend: &Frontend, mut reply: oneshot::Receiver<Subscription>) {
        let request =
            ReconnectExecutor { agent_id: frontend.api.data.read().state.agent_id().into() };
        let handshake = async {
            let mut link = self.connect(frontend).await?;
            while self.is_running(frontend) {
                link.send(request.clone()).await?;
                tokio::select! {
                    subscription = &mut reply => return Ok(subscription.ok().map(|it| (link, it))),
                    error = link.broken() => return Err(error),
                    () = sleep(RECONNECT_INTERVAL) => {}
                }
            }
            Ok(None)
        };
        match handshake.await {
            Ok(Some((link, subscription))) => {
                self.forward(frontend, link, subscription, false).await;
            }
            Ok(None) => {}
            Err(error) => frontend
                .log
                .warn(&self.pid, format_args!("cannot reconnect to the executor: {error}")),
        }
    }

    /// Forwards events until the stream closes or the link breaks.
    async fn forward(
        &self,
        frontend: &Frontend,
        mut link: Link,
        subscription: Subscription,
        is_first: bool,
    ) {
        let Subscription { number, events: OutletReceiver { mut messages, .. } } = subscription;
        let Some(subscribed) = messages.recv().await.and_then(|event| event.subscribed) else {
            return;
        };
        link.queue(registered(&subscribed, is_first));
        loop {
            if (messages.is_empty() || link.is_full()) && link.flush().await.is_err() {
                break;
            }
            let event = tokio::select! {
                event = messages.recv() => event,
                _ = link.broken() => break,
            };
            let Some(event) = event else { return link.close().await };
            for message in encode(event, &subscribed) {
                link.queue(message);
            }
        }
        let unsubscribed = Input::Unsubscribed { executor: self.key.clone(), stream: number };
        // This fails only if the agent is shutting down.
        let _ = frontend.api.inputs.send(unsubscribed).await;
    }
}

fn address_file(frontend: &Frontend, container_id: &str) -> PathBuf {
    frontend.api.config.runtime_dir().join(container_id).join("libprocess")
}
