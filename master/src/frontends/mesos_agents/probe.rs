//! Asks a Mesos agent for what its messages do not report: its features, and whether its process has exited.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libprocess::Pid;
use protocol::agents::Hello;
use protocol::v1::agent_info::Capability;
use scheduler_core::model::Feature;
use statemachine::task::Update;
use statemachine::{AgentId, Reason, Session, State, Status, TaskState, Time};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::frontends::ui::proxy;
use crate::leader::{Caller, ReplyTo};
use crate::service::master::Master;

const TIMEOUT: Duration = Duration::from_secs(2);
/// An exiting process may close its connections before its listening socket.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Records the features that the agent lacks among its capabilities. If its flags need authentication, those that the
/// switch imported apply.
pub(super) async fn add_missing_features(master: &Master, pid: &Pid, hello: &mut Hello) {
    let (address, trust) = (pid.address(), proxy::trust(master).filter(|_| hello.speaks_tls));
    let hostname = hello.info.as_ref().map(|it| it.hostname.as_str());
    let request = Box::pin(async {
        let request = http::Request::get("/flags");
        proxy::flags(proxy::send(&address, hostname, trust, request, Bytes::new()).await.ok()?)
            .await
    });
    let flags = timeout(TIMEOUT, request).await.ok().flatten();
    let imported = || {
        let machines = master.committed.machines();
        machines.scheduler.takeover.as_ref()?.agents.missing.get(hello.agent_id.as_str()).cloned()
    };
    let missing = flags.map(|it| Feature::missing(&it)).or_else(imported).unwrap_or_default();
    hello
        .capabilities
        .extend(missing.iter().map(|it| Capability { r#type: Some(it.absence_bit()) }));
}

/// Reports the tasks of frameworks without `checkpoint` as lost if the agent has exited, because their executors exit
/// with it. Call before the session is closed.
pub(super) async fn report_lost_tasks(master: &Master, pid: &Pid, (session, term): (Session, u64)) {
    let Some(agent) = master.streams.agent(session) else { return };
    let updates = lost_tasks(&master.committed.state(), (agent, session), master.now());
    if updates.is_empty() {
        return;
    }
    // A closed connection alone does not show an exit: the agent also closes it to follow another master.
    if timeout(EXIT_TIMEOUT, wait_until_refused(pid)).await.is_err() {
        return;
    }
    for update in updates {
        // A later leader reconciles the tasks when the agent registers again.
        let _ = master
            .inbox
            .submit(term, (update.into(), 0), Caller::default(), ReplyTo::Discard)
            .await;
    }
}

async fn wait_until_refused(pid: &Pid) {
    loop {
        let error = TcpStream::connect(pid.address()).await.err();
        if error.is_some_and(|it| it.kind() == ErrorKind::ConnectionRefused) {
            return;
        }
        sleep(EXIT_POLL_INTERVAL).await;
    }
}

fn lost_tasks(state: &State, (agent, session): (AgentId, Session), now: Time) -> Vec<Update> {
    let message = "Agent exited, and the framework does not checkpoint";
    let status =
        Arc::new(Status::by_master(TaskState::Lost, Reason::AGENT_DISCONNECTED, message, now));
    let keys = state.agents.get(&agent).into_iter().flat_map(|it| &it.tasks);
    let updates = keys.filter_map(|key| {
        let task = state.tasks.get(key).filter(|it| !it.state.is_terminal())?;
        let framework =
            state.frameworks.get(&key.framework).filter(|it| !it.description.checkpoint)?;
        Some(Update {
            agent,
            session,
            framework: framework.wire_id.clone(),
            task: key.task.clone(),
            executor: task.executor.clone(),
            status: status.clone(),
            latest: TaskState::Lost,
        })
    });
    updates.collect()
}
