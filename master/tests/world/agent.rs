//! An emulated agent.

use agent_channel::rpc::{Encoded, open_session};
use agent_channel::{FromLeader, ToLeader, codec};
use protocol::agents::{
    Hello, Launch, LaunchGroup, Pong, TaskReport, Update, Welcome, from_agent, to_agent,
};
use protocol::rpc;
use protocol::v1::{AgentInfo, TaskState, TaskStatus, agent_info, task_status};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Streaming};

use super::DEADLINE;

/// An agent with a session.
pub(crate) struct Agent {
    pub(crate) id: String,
    pub(crate) welcome: Welcome,
    sender: mpsc::Sender<Vec<u8>>,
    receiver: Streaming<FromLeader>,
    updates: u8,
}

/// Builds the first Hello of an agent with these resources.
pub(crate) fn hello(resources: &str) -> Hello {
    let capability =
        |it: agent_info::capability::Type| agent_info::Capability { r#type: Some(it as i32) };
    Hello {
        version: rpc::VERSION,
        info: Some(AgentInfo {
            hostname: "localhost".to_owned(),
            port: Some(5051),
            resources: protocol::resource::parse(resources, "*").expect("resources"),
            ..AgentInfo::default()
        }),
        agent_version: "0.1.0".to_owned(),
        capabilities: vec![
            capability(agent_info::capability::Type::MultiRole),
            capability(agent_info::capability::Type::HierarchicalRole),
            capability(agent_info::capability::Type::ReservationRefinement),
            capability(agent_info::capability::Type::ResizeVolume),
            capability(agent_info::capability::Type::AgentOperationFeedback),
            capability(agent_info::capability::Type::AgentDraining),
            capability(agent_info::capability::Type::TaskResourceLimits),
        ],
        ..Hello::default()
    }
}

impl Agent {
    /// Sends a Hello, and returns the first response.
    pub(crate) async fn try_connect(
        address: &str,
        hello: Hello,
    ) -> (mpsc::Sender<Vec<u8>>, Streaming<FromLeader>, Option<to_agent::Message>) {
        Self::try_connect_with(&rpc::ConnectOptions::default(), address, hello).await
    }

    /// Like [`Self::try_connect`], with credentials or TLS.
    pub(crate) async fn try_connect_with(
        options: &rpc::ConnectOptions,
        address: &str,
        hello: Hello,
    ) -> (mpsc::Sender<Vec<u8>>, Streaming<FromLeader>, Option<to_agent::Message>) {
        let channel = rpc::channel(address, options).expect("an address");
        let (sender, receiver) = mpsc::channel(64);
        let hello = codec::encode_to_leader(ToLeader::Base(from_agent::Message::Hello(hello)));
        sender.send(hello).await.expect("capacity");
        let request = Request::<Encoded>::new(Box::pin(ReceiverStream::new(receiver)));
        let responses = open_session(channel, request).await;
        let mut responses = responses.expect("a session").into_inner();
        let first = tokio::time::timeout(DEADLINE, responses.message()).await.expect("in time");
        let first = match first.expect("a response") {
            Some(FromLeader::Base(first)) => Some(first),
            _ => None,
        };
        (sender, responses, first)
    }

    /// Sends a Hello, and waits for the Welcome.
    pub(crate) async fn connect(address: &str, hello: Hello) -> Self {
        let (sender, receiver, first) = Self::try_connect(address, hello).await;
        let Some(to_agent::Message::Welcome(welcome)) = first else { panic!("{first:?}") };
        Self { id: welcome.agent_id.clone(), welcome, sender, receiver, updates: 0 }
    }

    pub(crate) async fn send(&self, message: from_agent::Message) {
        self.sender
            .send(codec::encode_to_leader(ToLeader::Base(message)))
            .await
            .expect("a session");
    }

    /// Returns the next directive. Responds to pings, and skips resource and drain updates.
    pub(crate) async fn next(&mut self) -> Option<to_agent::Message> {
        loop {
            match self.any().await? {
                to_agent::Message::Resources(_) | to_agent::Message::Draining(_) => {}
                other => return Some(other),
            }
        }
    }

    /// Returns the number of the next resource update that contains a reservation.
    pub(crate) async fn reserved(&mut self) -> u64 {
        loop {
            match self.any().await.expect("the stream stays open") {
                to_agent::Message::Resources(update)
                    if update.total.iter().any(|it| !it.reservations.is_empty()) =>
                {
                    return update.index;
                }
                _ => {}
            }
        }
    }

    async fn any(&mut self) -> Option<to_agent::Message> {
        loop {
            let next = tokio::time::timeout(DEADLINE, self.receiver.message()).await;
            match next.expect("a directive in time").ok()?? {
                FromLeader::Base(to_agent::Message::Ping(_)) => {
                    self.send(from_agent::Message::Pong(Pong {})).await;
                }
                FromLeader::Base(other) => return Some(other),
                FromLeader::Order(_) | FromLeader::Unknown => {}
            }
        }
    }

    /// Returns the next directive, which must be a launch.
    pub(crate) async fn launch(&mut self) -> Launch {
        match self.next().await {
            Some(to_agent::Message::Launch(launch)) => *launch,
            other => panic!("expected a launch, got {other:?}"),
        }
    }

    /// Returns the next directive, which must be a group launch.
    pub(crate) async fn launch_group(&mut self) -> LaunchGroup {
        match self.next().await {
            Some(to_agent::Message::LaunchGroup(launch)) => *launch,
            other => panic!("expected the launch of a group, got {other:?}"),
        }
    }

    /// Reports a state of a launched task.
    pub(crate) async fn report(&mut self, launch: &Launch, state: TaskState) {
        self.updates += 1;
        let task = launch.task.as_ref().expect("a task");
        let framework = launch.framework.as_ref().expect("a framework");
        let framework_id = framework.id.as_ref().expect("an id").value.clone();
        let status = TaskStatus {
            task_id: task.task_id.clone(),
            state: state as i32,
            source: Some(task_status::Source::Executor as i32),
            agent_id: Some(self.id.as_str().into()),
            executor_id: Some(task.task_id.value.as_str().into()),
            timestamp: Some(1.5),
            uuid: Some(uuid(self.updates)),
            ..TaskStatus::default()
        };
        let latest_state = status.state;
        let update = Update { framework_id, status: Some(status), latest_state };
        self.send(from_agent::Message::Update(update)).await;
    }
}

/// Builds the reregistration report of a launched task.
pub(crate) fn report(launch: &Launch, state: TaskState) -> TaskReport {
    let framework = launch.framework.as_ref().and_then(|it| it.id.clone()).expect("an id");
    TaskReport {
        framework_id: framework.value,
        task_id: launch.task.as_ref().expect("a task").task_id.value.clone(),
        executor_id: String::new(),
        state: state as i32,
    }
}

/// Builds a version 4 UUID from a number.
fn uuid(number: u8) -> Vec<u8> {
    let mut bytes = vec![number; 16];
    bytes[6] = 0x40 | number & 0x0f;
    bytes
}
