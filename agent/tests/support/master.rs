//! A fake master that accepts any agent, records its messages and sends directives from the test.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use agent_channel::rpc::session_server;
use agent_channel::{ToLeader, codec};
use protocol::agents::{
    Acknowledge, Hello, Kill, Launch, LaunchGroup, ToAgent, Unregistered, Update, Welcome,
    from_agent, to_agent,
};
use protocol::{pb, v1};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};

use super::{DEADLINE, FRAMEWORK, default_executor, framework};

/// The messages received from the agent, and the channel to it.
#[derive(Debug, Default)]
pub(crate) struct Received {
    pub(crate) hellos: Vec<Hello>,
    /// Updates in order of arrival, including duplicates.
    pub(crate) updates: Vec<Update>,
    /// The arrival time of each update.
    pub(crate) times: Vec<Instant>,
    /// Statuses by task, without duplicates.
    statuses: BTreeMap<String, Vec<v1::TaskStatus>>,
    pub(crate) messages: Vec<from_agent::Message>,
    pub(crate) confirmed: u64,
    to_agent: Option<mpsc::Sender<to_agent::Message>>,
    is_acknowledging: bool,
    /// All messages for the agent, including those sent while it was disconnected.
    sent: Vec<to_agent::Message>,
    index: u64,
    /// Ids of the custom executors that were launched and have not exited.
    executors: BTreeSet<String>,
    pub(crate) term: u64,
}

/// A master that admits any agent and is driven by the test.
#[derive(Debug, Clone)]
pub(crate) struct FakeMaster {
    pub(crate) received: Arc<Mutex<Received>>,
    pub(crate) port: u16,
}

/// Serves an agent's session. It issues no token, so the agent calls no other method.
async fn serve(
    received: Arc<Mutex<Received>>,
    request: http::Request<tonic::body::Body>,
) -> Result<http::Response<tonic::body::Body>, Infallible> {
    let open = tower::service_fn(move |request: Request<Streaming<ToLeader>>| {
        let (sender, outbound) = mpsc::channel(100_000);
        tokio::spawn(receive(Arc::clone(&received), request.into_inner(), sender));
        let encode =
            |message| Ok(codec::wrap_directive(&pb::to_vec(&ToAgent { message: Some(message) })));
        std::future::ready(Ok::<_, Status>(Response::new(
            ReceiverStream::new(outbound).map(encode),
        )))
    });
    Ok(session_server().streaming(open, request).await)
}

async fn receive(
    received: Arc<Mutex<Received>>,
    mut inbound: Streaming<ToLeader>,
    sender: mpsc::Sender<to_agent::Message>,
) {
    while let Ok(Some(message)) = inbound.message().await {
        let ToLeader::Base(message) = message else { continue };
        // Responds under the lock, because the welcome must be the first message on the stream.
        let mut received = received.lock().expect("a lock");
        for response in received.handle(message, &sender) {
            let _ = sender.try_send(response);
        }
    }
}

impl Received {
    fn handle(
        &mut self,
        message: from_agent::Message,
        sender: &mpsc::Sender<to_agent::Message>,
    ) -> Vec<to_agent::Message> {
        match message {
            from_agent::Message::Hello(hello) => {
                self.to_agent = Some(sender.clone());
                let pending = self.pending(hello.last_launch_index);
                self.hellos.push(hello);
                let welcome = to_agent::Message::Welcome(Welcome {
                    cluster_id: "cluster".to_owned(),
                    agent_id: "cluster-S0".to_owned(),
                    term: self.term,
                    ping_interval_ms: 10_000,
                    // This master sends no pings, so the timeout must never expire.
                    ping_timeout_ms: 3_600_000,
                    masters: Vec::new(),
                    hostname: "fake.example".to_owned(),
                });
                [vec![welcome], pending].concat()
            }
            from_agent::Message::Update(update) => {
                self.updates.push(update.clone());
                self.times.push(Instant::now());
                if let Some(status) = &update.status {
                    let recorded = self.statuses.entry(status.task_id.value.clone()).or_default();
                    if recorded.iter().all(|recorded| recorded.uuid != status.uuid) {
                        recorded.push(status.clone());
                    }
                }
                let status = update.status.filter(|_| self.is_acknowledging);
                let acknowledge = |status: v1::TaskStatus| {
                    to_agent::Message::Acknowledge(Acknowledge {
                        framework_id: update.framework_id,
                        task_id: status.task_id.value,
                        uuid: status.uuid.unwrap_or_default().into(),
                    })
                };
                status.map(acknowledge).into_iter().collect()
            }
            from_agent::Message::Confirm(confirm) => {
                self.confirmed = self.confirmed.max(confirm.index);
                Vec::new()
            }
            unregister @ from_agent::Message::Unregister(_) => {
                self.messages.push(unregister);
                self.sent.clear();
                vec![to_agent::Message::Unregistered(Unregistered {})]
            }
            other => {
                if let from_agent::Message::ExecutorExited(exited) = &other {
                    self.executors.remove(&exited.executor_id);
                }
                self.messages.push(other);
                Vec::new()
            }
        }
    }

    /// Returns what a leader resends after a reconnection: launches and resources that the agent has not checkpointed,
    /// and kills of active tasks. Streams also break on slow hosts.
    fn pending(&self, last_launch_index: u64) -> Vec<to_agent::Message> {
        let is_pending = |message: &&to_agent::Message| match message {
            to_agent::Message::Launch(launch) => launch.index > last_launch_index,
            to_agent::Message::LaunchGroup(launch) => launch.index > last_launch_index,
            to_agent::Message::Resources(resources) => resources.index > last_launch_index,
            to_agent::Message::Kill(kill) => !self.has_ended(&kill.task_id),
            _ => false,
        };
        self.sent.iter().filter(is_pending).cloned().collect()
    }

    /// Discards the sent messages, so that none is resent to the next agent.
    pub(crate) fn forget(&mut self) {
        self.sent.clear();
    }

    /// Sends a message to the agent. Launches and kills are resent if it is disconnected.
    pub(crate) fn send(&mut self, message: to_agent::Message) {
        self.sent.push(message.clone());
        if let Some(sender) = &self.to_agent {
            let _ = sender.try_send(message);
        }
    }

    pub(crate) fn has_ended(&self, task_id: &str) -> bool {
        self.states(task_id).iter().any(|state| state.is_terminal())
    }

    /// Counts the agent processes that have registered so far.
    pub(crate) fn agents(&self) -> usize {
        self.hellos.iter().map(|hello| &hello.session_id).collect::<BTreeSet<_>>().len()
    }

    /// Returns the states of a task in the order first reported.
    pub(crate) fn states(&self, task_id: &str) -> Vec<v1::TaskState> {
        self.statuses(task_id).iter().map(v1::TaskStatus::state).collect()
    }

    /// Returns the statuses of a task without duplicates.
    pub(crate) fn statuses(&self, task_id: &str) -> Vec<v1::TaskStatus> {
        self.statuses.get(task_id).cloned().unwrap_or_default()
    }
}

impl FakeMaster {
    /// Serves on a free port, acknowledging every update.
    pub(crate) async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let received = Received { is_acknowledging: true, term: 1, ..Received::default() };
        let received = Arc::new(Mutex::new(received));
        // Disables Nagle's algorithm, which would delay small messages.
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        let shared = Arc::clone(&received);
        let service = tower::service_fn(move |request| serve(Arc::clone(&shared), request));
        tokio::spawn(tonic::transport::Server::builder().serve_with_incoming(service, incoming));
        Self { received, port }
    }

    pub(crate) fn acknowledge(&self, is_acknowledging: bool) {
        self.received.lock().expect("a lock").is_acknowledging = is_acknowledging;
    }

    /// Waits for an agent and sends it a message.
    pub(crate) async fn send(&self, message: to_agent::Message) {
        self.wait_connected(1).await;
        self.received.lock().expect("a lock").send(message);
    }

    /// Returns the index for the next directive.
    pub(crate) fn next_index(&self) -> u64 {
        let mut received = self.received.lock().expect("a lock");
        received.index += 1;
        received.index
    }

    pub(crate) async fn launch(&self, task: v1::TaskInfo) -> u64 {
        let index = self.next_index();
        self.launch_at(index, task).await;
        index
    }

    pub(crate) async fn launch_at(&self, index: u64, task: v1::TaskInfo) {
        let starts_executor = task.executor.as_ref().is_none_or(|executor| {
            let mut received = self.received.lock().expect("a lock");
            received.executors.insert(executor.executor_id.value.clone())
        });
        Box::pin(self.launch_explicit(index, task, starts_executor)).await;
    }

    /// Sends a launch with an explicit `starts_executor`.
    pub(crate) async fn launch_explicit(
        &self,
        index: u64,
        task: v1::TaskInfo,
        starts_executor: bool,
    ) {
        let (framework, starts_executor) = (Some(framework()), Some(starts_executor));
        let launch = Launch { index, framework, task: Some(task), starts_executor };
        self.send(to_agent::Message::Launch(launch.into())).await;
    }

    /// Launches tasks together on a default executor.
    pub(crate) async fn launch_group(&self, executor_id: &str, tasks: Vec<v1::TaskInfo>) {
        self.launch_group_on(default_executor(executor_id), tasks).await;
    }

    /// Launches tasks together on any executor.
    pub(crate) async fn launch_group_on(
        &self,
        executor: v1::ExecutorInfo,
        tasks: Vec<v1::TaskInfo>,
    ) {
        let starts_executor = {
            let mut received = self.received.lock().expect("a lock");
            received.executors.insert(executor.executor_id.value.clone())
        };
        let (index, framework) = (self.next_index(), Some(framework()));
        let executor = Some(executor);
        let launch = LaunchGroup { index, framework, executor, tasks, starts_executor };
        self.send(to_agent::Message::LaunchGroup(launch.into())).await;
    }

    pub(crate) async fn kill(&self, task_id: &str, grace: Option<Duration>) {
        let kill_policy = grace.map(|grace| v1::KillPolicy {
            grace_period: Some(v1::DurationInfo { nanoseconds: grace.as_nanos() as i64 }),
        });
        let (framework_id, task_id) = (FRAMEWORK.to_owned(), task_id.to_owned());
        self.send(to_agent::Message::Kill(Kill {
            framework_id,
            task_id,
            kill_policy,
            is_permanent: false,
        }))
        .await;
    }

    /// Waits until `probe` finds a value in the received messages.
    pub(crate) async fn wait_for<T>(
        &self,
        what: &str,
        mut probe: impl FnMut(&Received) -> Option<T>,
    ) -> T {
        let started = Instant::now();
        loop {
            if let Some(found) = probe(&self.received.lock().expect("a lock")) {
                return found;
            }
            assert!(started.elapsed() < DEADLINE, "no {what}: {:#?}", self.summary());
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    fn summary(&self) -> BTreeMap<String, Vec<(v1::TaskState, String)>> {
        let received = self.received.lock().expect("a lock");
        let mut tasks: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for status in received.updates.iter().filter_map(|update| update.status.as_ref()) {
            let entry = (status.state(), status.message().to_owned());
            tasks.entry(status.task_id.value.clone()).or_default().push(entry);
        }
        tasks
    }

    /// Waits until this many agent processes have registered.
    pub(crate) async fn wait_connected(&self, agents: usize) {
        self.wait_for("agent", |received| (received.agents() >= agents).then_some(())).await;
    }

    pub(crate) async fn wait_state(&self, task_id: &str, state: v1::TaskState) -> v1::TaskStatus {
        self.wait_for(&format!("{state:?} of {task_id}"), |received| {
            received.statuses(task_id).into_iter().find(|status| status.state() == state)
        })
        .await
    }
}
