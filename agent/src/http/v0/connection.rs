//! One inbound connection: identifies the executor behind each message and submits its calls.

use std::sync::Arc;
use std::time::Duration;

use agent_core::decide::ExecutorResponse;
use agent_model::keys::{ExecutorKey, TaskKey};
use libprocess::messages::{FrameworkError, Named, RegisterExecutor, ShutdownExecutor};
use libprocess::{Envelope, Origin, Pid};
use prost::Message;
use protocol::v1::executor::Call;
use protocol::v1::{TaskState, TaskStatus};
use tokio::time::sleep;

use super::session::{Session, Subscription};
use super::{Frontend, lock};
use crate::http::executor::{self, ValidCall};
use crate::http::ownership;

/// Interval between attempts to submit an update while the framework's backlog is full.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// An update is always admitted if the task's backlog stays below this size.
const SMALL_BACKLOG_BYTES: usize = 1 << 10;
const UNKNOWN: &str = "the executor is not running on this agent";

/// The state of one inbound connection.
#[derive(Debug)]
pub(super) struct Connection {
    frontend: Arc<Frontend>,
    origin: Origin,
    /// Whether the agent serves the connection's user only as an executor.
    is_stranger: bool,
    /// The container that is known to hold the other end.
    owner: Option<String>,
    pub(super) has_registered: bool,
}

impl Connection {
    pub(super) fn new(frontend: Arc<Frontend>, origin: Origin, is_stranger: bool) -> Self {
        Self { frontend, origin, is_stranger, owner: None, has_registered: false }
    }

    pub(super) async fn receive(&mut self, envelope: &Envelope) -> Result<(), String> {
        let Envelope { from, name, body, .. } = envelope;
        let body = body.as_deref().ok_or("the message exceeds the size limit")?;
        let call = libprocess::executor::decode(name, body).map_err(|error| error.to_string())?;
        let key = ExecutorKey {
            framework_id: call.framework_id.value.clone(),
            executor_id: call.executor_id.value.clone(),
        };
        if name == RegisterExecutor::NAME {
            return self.register(from, key, call).await.inspect_err(|_| self.dismiss(from));
        }
        let container_id = self.authenticate(&key).await?;
        let session = lock(&self.frontend.sessions).get(&container_id).cloned();
        let session = session.filter(|session| session.pid == *from);
        let session = session.ok_or("the executor has not registered from this pid")?;
        self.has_registered = true;
        if call.subscribe.is_some() {
            self.reregister(&session, call).await
        } else {
            self.forward(session, call).await
        }
    }

    /// Returns the executor's container. v0 has no tokens, so if executors must authenticate or the
    /// connection is a stranger's, it has to come from that container.
    async fn authenticate(&mut self, key: &ExecutorKey) -> Result<String, String> {
        let container_id = self.frontend.container_of(key).ok_or(UNKNOWN)?;
        let api = &self.frontend.api;
        if (self.is_stranger || api.config.secrets.authenticate_http_executors)
            && self.owner.as_ref() != Some(&container_id)
        {
            if !ownership::is_owner(&api.data, &container_id, self.origin.peer, api.address.port())
                .await
            {
                return Err("the connection does not come from the executor's container".to_owned());
            }
            self.owner = Some(container_id.clone());
        }
        Ok(container_id)
    }

    /// Shuts down an executor whose registration failed, unless the pid is a registered executor's.
    fn dismiss(&self, pid: &Pid) {
        let Frontend { sessions, dialer, own_pid, .. } = &*self.frontend;
        // A stranger must not make the agent connect anywhere.
        if (!self.is_stranger || self.owner.is_some())
            && lock(sessions).values().all(|session| session.pid != *pid)
        {
            dialer.notify(self.origin, own_pid, pid, ShutdownExecutor {});
        }
    }

    async fn register(&mut self, pid: &Pid, key: ExecutorKey, call: Call) -> Result<(), String> {
        let container_id = self.authenticate(&key).await?;
        let session = Session::new(key, container_id, pid.clone(), self.origin);
        // Without a link the executor stays unsubscribed, and its registration times out.
        let link = session.connect(&self.frontend).await;
        let link = link.map_err(|error| format!("cannot connect to the executor: {error}"))?;
        let waiting =
            session.register(&self.frontend, link).ok_or("the executor is already registered")?;
        // If the session has ended, so has the executor.
        let _ = waiting.send(self.subscribe(call).await?);
        Ok(())
    }

    async fn reregister(&mut self, session: &Session, mut call: Call) -> Result<(), String> {
        // A second subscription would launch tasks twice, which crashes the driver.
        let waiting = session.take_waiting().ok_or("the executor was not asked to reconnect")?;
        if let Some(subscribe) = &mut call.subscribe {
            // The driver resends rejected updates too, since they were never acknowledged.
            let updates = &mut subscribe.unacknowledged_updates;
            updates
                .retain(|update| executor::validate_status(&update.status, &session.key).is_ok());
        }
        // If the link has broken, the session asks the executor again.
        let _ = waiting.send(self.subscribe(call).await?);
        Ok(())
    }

    async fn subscribe(&mut self, call: Call) -> Result<Subscription, String> {
        let (call, events) = validate(call)?;
        let _permit = executor::SUBSCRIPTIONS.acquire().await;
        match (executor::submit(&self.frontend.api, call).await.await, events) {
            (Ok(ExecutorResponse::Subscribed { number }), Some(events)) => {
                self.has_registered = true;
                Ok(Subscription { number, events })
            }
            _ => Err(UNKNOWN.to_owned()),
        }
    }

    /// Submits an update or a message. Normally it does not wait for the checkpoint, so that the
    /// last updates of an executor are queued before its exit is.
    async fn forward(&self, session: Arc<Session>, call: Call) -> Result<(), String> {
        let frontend = self.frontend.clone();
        let status = call.update.as_ref().map(|update| &update.status);
        let may_be_deferred =
            status.is_some_and(|status| self.may_be_deferred(&session.key, status));
        loop {
            let (valid, _) = validate(call.clone())
                .inspect_err(|reason| self.report(&session, status, reason))?;
            let response = executor::submit(&frontend.api, valid).await;
            if !may_be_deferred {
                tokio::spawn(async move {
                    if let Ok(Err(reason)) = response.await.as_ref().map(to_result) {
                        frontend.log.warn(&session.pid, reason);
                    }
                });
                return Ok(());
            }
            match response.await.map_err(|_| "the agent is shutting down")? {
                // A v1 executor would retry. A v0 driver does not, so its connection waits.
                ExecutorResponse::Busy(_) => sleep(RETRY_INTERVAL).await,
                response => return Ok(to_result(&response)?),
            }
            if !session.is_running(&frontend) {
                return Err(UNKNOWN.to_owned());
            }
        }
    }

    fn may_be_deferred(&self, key: &ExecutorKey, status: &TaskStatus) -> bool {
        let data = self.frontend.api.data.read();
        let task = TaskKey {
            framework_id: key.framework_id.clone(),
            task_id: status.task_id.value.clone(),
        };
        let backlog = data.state.tasks.get(&task).map_or(0, |task| task.unacknowledged.bytes());
        !status.state().is_terminal() && backlog + status.encoded_len() > SMALL_BACKLOG_BYTES
    }

    /// Reports an invalid call. As in Mesos, an executor that sends `TASK_STAGING` is shut down.
    fn report(&self, session: &Session, status: Option<&TaskStatus>, reason: &str) {
        let Frontend { dialer, own_pid, .. } = &*self.frontend;
        if status.is_some_and(|status| status.state() == TaskState::TaskStaging) {
            dialer.notify(self.origin, own_pid, &session.pid, ShutdownExecutor {});
        } else {
            dialer.notify(
                self.origin,
                own_pid,
                &session.pid,
                FrameworkError { message: reason.to_owned() },
            );
        }
    }
}

fn validate(call: Call) -> Result<ValidCall, String> {
    executor::validate(call)?.ok_or_else(|| "unsupported call".to_owned())
}

fn to_result(response: &ExecutorResponse) -> Result<(), &'static str> {
    match response {
        ExecutorResponse::Accepted | ExecutorResponse::Subscribed { .. } => Ok(()),
        ExecutorResponse::Invalid(reason)
        | ExecutorResponse::Forbidden(reason)
        | ExecutorResponse::Busy(reason) => Err(reason),
    }
}
