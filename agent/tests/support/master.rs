//! A fake master that accepts any agent, records its messages and sends directives from the test.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use protocol::agents::agents_server::Agents;
use protocol::agents::{
    Acknowledge, FromAgent, Hello, Kill, Launch, LaunchGroup, ToAgent, Unregistered, Update,
    Welcome, from_agent, to_agent,
};
use protocol::{rpc, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};

use super::{DEADLINE, FRAMEWORK, default_executor, framework};

/// Everything the agent said, and the way to it.
#[derive(Debug, Default)]
pub(crate) struct Heard {
    pub(crate) hellos: Vec<Hello>,
    /// Updates as they came, repetitions included.
    pub(crate) updates: Vec<Update>,
    /// When each of them came.
    pub(crate) times: Vec<Instant>,
    /// The same by task, without repetitions.
    statuses: BTreeMap<String, Vec<v1::TaskStatus>>,
    pub(crate) messages: Vec<from_agent::Message>,
    pub(crate) confirmed: u64,
    to_agent: Option<mpsc::Sender<Result<ToAgent, Status>>>,
    is_acknowledging: bool,
    /// All that the agent was told, or would have been if it had been there.
    said: Vec<to_agent::Message>,
    index: u64,
    /// Custom executors that were launched and have not ended, by id.
    executors: BTreeSet<String>,
    pub(crate) term: u64,
}

/// A master that takes any agent in, and does what the test says.
#[derive(Debug, Clone)]
pub(crate) struct FakeMaster {
    pub(crate) heard: Arc<Mutex<Heard>>,
    pub(crate) port: u16,
}

struct Service(Arc<Mutex<Heard>>);

type Outbound = Pin<Box<dyn futures::Stream<Item = Result<ToAgent, Status>> + Send>>;

#[tonic::async_trait]
impl Agents for Service {
    type SessionStream = Outbound;

    async fn session(
        &self,
        request: Request<Streaming<FromAgent>>,
    ) -> Result<Response<Outbound>, Status> {
        let (sender, receiver) = mpsc::channel(100_000);
        let heard = Arc::clone(&self.0);
        let mut inbound = request.into_inner();
        tokio::spawn(async move {
            while let Ok(Some(FromAgent { message: Some(message) })) = inbound.message().await {
                // Answered before anybody else can speak on this stream: the first message to an
                // agent must be its welcome.
                let mut heard = heard.lock().expect("heard");
                for answer in heard.take(message, &sender) {
                    let _ = sender.try_send(Ok(ToAgent { message: Some(answer) }));
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }
}

impl Heard {
    fn take(
        &mut self,
        message: from_agent::Message,
        sender: &mpsc::Sender<Result<ToAgent, Status>>,
    ) -> Vec<to_agent::Message> {
        match message {
            from_agent::Message::Hello(hello) => {
                self.to_agent = Some(sender.clone());
                let owed = self.owed(hello.last_launch_index);
                self.hellos.push(hello);
                let welcome = to_agent::Message::Welcome(Welcome {
                    cluster_id: "cluster".to_owned(),
                    agent_id: "cluster-S0".to_owned(),
                    term: self.term,
                    ping_interval_ms: 10_000,
                    // Nobody pings: the stream is held for as long as it lives.
                    ping_timeout_ms: 3_600_000,
                    masters: Vec::new(),
                    hostname: "fake.example".to_owned(),
                });
                [vec![welcome], owed].concat()
            }
            from_agent::Message::Update(update) => {
                self.updates.push(update.clone());
                self.times.push(Instant::now());
                if let Some(status) = &update.status {
                    let known = self.statuses.entry(status.task_id.value.clone()).or_default();
                    if known.iter().all(|known| known.uuid != status.uuid) {
                        known.push(status.clone());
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
                self.said.clear();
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

    /// What a leader repeats when an agent is back: launches and volumes that it had not made durable, and kills of tasks
    /// that have not ended. Streams break on a slow machine, too.
    fn owed(&self, last_launch_index: u64) -> Vec<to_agent::Message> {
        let is_owed = |message: &&to_agent::Message| match message {
            to_agent::Message::Launch(launch) => launch.index > last_launch_index,
            to_agent::Message::LaunchGroup(launch) => launch.index > last_launch_index,
            to_agent::Message::Resources(resources) => resources.index > last_launch_index,
            to_agent::Message::Kill(kill) => !self.has_ended(&kill.task_id),
            _ => false,
        };
        self.said.iter().filter(is_owed).cloned().collect()
    }

    /// Has the next agent be a new one, to which nothing is repeated.
    pub(crate) fn forget(&mut self) {
        self.said.clear();
    }

    /// Says something to the agent, or to the next one if it is a launch or a kill and nobody is there to hear it.
    pub(crate) fn say(&mut self, message: to_agent::Message) {
        self.said.push(message.clone());
        if let Some(sender) = &self.to_agent {
            let _ = sender.try_send(Ok(ToAgent { message: Some(message) }));
        }
    }

    pub(crate) fn has_ended(&self, task_id: &str) -> bool {
        self.states(task_id).iter().any(|state| state.is_terminal())
    }

    /// Agents that have come so far, whatever became of their streams.
    pub(crate) fn agents(&self) -> usize {
        self.hellos.iter().map(|hello| &hello.session_id).collect::<BTreeSet<_>>().len()
    }

    /// States of a task in the order in which they were first told.
    pub(crate) fn states(&self, task_id: &str) -> Vec<v1::TaskState> {
        self.statuses(task_id).iter().map(v1::TaskStatus::state).collect()
    }

    /// Updates of a task without repetitions.
    pub(crate) fn statuses(&self, task_id: &str) -> Vec<v1::TaskStatus> {
        self.statuses.get(task_id).cloned().unwrap_or_default()
    }
}

impl FakeMaster {
    /// Serves on a free port, acknowledging every update.
    pub(crate) async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let heard = Heard { is_acknowledging: true, term: 1, ..Heard::default() };
        let heard = Arc::new(Mutex::new(heard));
        // Small messages must not wait for one another.
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        let service = rpc::agents_server(Service(Arc::clone(&heard)));
        tokio::spawn(
            tonic::transport::Server::builder().add_service(service).serve_with_incoming(incoming),
        );
        Self { heard, port }
    }

    pub(crate) fn acknowledge(&self, is_acknowledging: bool) {
        self.heard.lock().expect("heard").is_acknowledging = is_acknowledging;
    }

    /// Says something once there is an agent.
    pub(crate) async fn say(&self, message: to_agent::Message) {
        self.wait_connected(1).await;
        self.heard.lock().expect("heard").say(message);
    }

    /// The index for the next directive.
    pub(crate) fn next_index(&self) -> u64 {
        let mut heard = self.heard.lock().expect("heard");
        heard.index += 1;
        heard.index
    }

    pub(crate) async fn launch(&self, task: v1::TaskInfo) -> u64 {
        let index = self.next_index();
        self.launch_at(index, task).await;
        index
    }

    pub(crate) async fn launch_at(&self, index: u64, task: v1::TaskInfo) {
        let starts_executor = task.executor.as_ref().is_none_or(|executor| {
            let mut heard = self.heard.lock().expect("heard");
            heard.executors.insert(executor.executor_id.value.clone())
        });
        Box::pin(self.launch_saying(index, task, starts_executor)).await;
    }

    /// A launch that says of its executor what the test wants it to.
    pub(crate) async fn launch_saying(
        &self,
        index: u64,
        task: v1::TaskInfo,
        starts_executor: bool,
    ) {
        let (framework, starts_executor) = (Some(framework()), Some(starts_executor));
        let launch = Launch { index, framework, task: Some(task), starts_executor };
        self.say(to_agent::Message::Launch(launch.into())).await;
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
            let mut heard = self.heard.lock().expect("heard");
            heard.executors.insert(executor.executor_id.value.clone())
        };
        let (index, framework) = (self.next_index(), Some(framework()));
        let executor = Some(executor);
        let launch = LaunchGroup { index, framework, executor, tasks, starts_executor };
        self.say(to_agent::Message::LaunchGroup(launch.into())).await;
    }

    pub(crate) async fn kill(&self, task_id: &str, grace: Option<Duration>) {
        let kill_policy = grace.map(|grace| v1::KillPolicy {
            grace_period: Some(v1::DurationInfo { nanoseconds: grace.as_nanos() as i64 }),
        });
        let (framework_id, task_id) = (FRAMEWORK.to_owned(), task_id.to_owned());
        self.say(to_agent::Message::Kill(Kill { framework_id, task_id, kill_policy })).await;
    }

    /// Waits until something was heard, and gives back what the test looks for.
    pub(crate) async fn wait_for<T>(
        &self,
        what: &str,
        mut look: impl FnMut(&Heard) -> Option<T>,
    ) -> T {
        let started = Instant::now();
        loop {
            if let Some(found) = look(&self.heard.lock().expect("heard")) {
                return found;
            }
            assert!(started.elapsed() < DEADLINE, "no {what}: {:#?}", self.summary());
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    fn summary(&self) -> BTreeMap<String, Vec<(v1::TaskState, String)>> {
        let heard = self.heard.lock().expect("heard");
        let mut tasks: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for status in heard.updates.iter().filter_map(|update| update.status.as_ref()) {
            let told = (status.state(), status.message().to_owned());
            tasks.entry(status.task_id.value.clone()).or_default().push(told);
        }
        tasks
    }

    /// Waits until this many agents have come, one after another.
    pub(crate) async fn wait_connected(&self, agents: usize) {
        self.wait_for("agent", |heard| (heard.agents() >= agents).then_some(())).await;
    }

    pub(crate) async fn wait_state(&self, task_id: &str, state: v1::TaskState) -> v1::TaskStatus {
        self.wait_for(&format!("{state:?} of {task_id}"), |heard| {
            heard.statuses(task_id).into_iter().find(|status| status.state() == state)
        })
        .await
    }
}
