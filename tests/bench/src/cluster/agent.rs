//! An emulated agent that reports task states without running anything.

use std::ops::Range;

use protocol::agents::{
    Acknowledge, FromAgent, Hello, Launch, Pong, ToAgent, Update, from_agent, to_agent,
};
use protocol::rpc;
use protocol::v1::{AgentInfo, TaskState, TaskStatus, task_status};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// Places in a uuid: which of the agent's tasks it is of, and what state it stands for.
const COUNT: Range<usize> = 9..15;
const STATE: usize = 15;
/// Messages that wait to be sent.
const WAITING_MAX: usize = 1024;

/// An agent that has joined.
#[derive(Debug)]
pub(crate) struct Agent {
    id: String,
    say: mpsc::Sender<FromAgent>,
    directives: Streaming<ToAgent>,
}

impl Agent {
    /// Connects, and returns once it is welcome.
    pub(crate) async fn join(address: &str, number: u16, resources: &str) -> Self {
        let mut client = rpc::agents_client(
            rpc::channel(address, &rpc::ConnectOptions::default()).expect("an address"),
        );
        let (say, messages) = mpsc::channel(WAITING_MAX);
        let hello = from_agent::Message::Hello(hello(number, resources));
        say.send(FromAgent { message: Some(hello) }).await.expect("there is room");
        let session = client.session(ReceiverStream::new(messages)).await;
        let mut directives = session.expect("a session").into_inner();
        let first = directives.message().await.expect("an answer").and_then(|it| it.message);
        let Some(to_agent::Message::Welcome(welcome)) = first else {
            panic!("{first:?} to agent {number}")
        };
        Self { id: welcome.agent_id, say, directives }
    }

    /// Runs tasks until its master is gone. So many of them end, and the later ones run on.
    pub(crate) async fn play(mut self, ending: u64) {
        let mut count = 0;
        while let Ok(Some(directive)) = self.directives.message().await {
            let answer = match directive.message {
                Some(to_agent::Message::Ping(_)) => from_agent::Message::Pong(Pong {}),
                Some(to_agent::Message::Launch(launch)) => {
                    count += 1;
                    from_agent::Message::Update(begins(&launch, &self.id, count))
                }
                Some(to_agent::Message::Acknowledge(heard)) => {
                    match ends(heard, &self.id, ending) {
                        Some(end) => from_agent::Message::Update(end),
                        None => continue,
                    }
                }
                _ => continue,
            };
            if self.say.send(FromAgent { message: Some(answer) }).await.is_err() {
                return;
            }
        }
    }
}

fn hello(number: u16, resources: &str) -> Hello {
    Hello {
        version: rpc::VERSION,
        info: Some(AgentInfo {
            hostname: format!("agent-{number}"),
            port: Some(i32::from(number)),
            resources: protocol::resource::parse(resources, "*").expect("resources"),
            ..AgentInfo::default()
        }),
        agent_version: "0.1.0".to_owned(),
        tells_stops: true,
        ..Hello::default()
    }
}

fn begins(launch: &Launch, agent: &str, count: u64) -> Update {
    let framework = launch.framework.as_ref().and_then(|it| it.id.clone()).expect("an id");
    let task = launch.task.as_ref().expect("a task").task_id.value.clone();
    let mut uuid = vec![0; 16];
    // version 4, as masters demand
    (uuid[6], uuid[8]) = (0x40, 0x80);
    uuid[COUNT].copy_from_slice(&count.to_be_bytes()[2..]);
    update((framework.value, task, agent), TaskState::TaskRunning, uuid)
}

/// A task whose start has been heard of is over, if it is one of those that end.
fn ends(heard: Acknowledge, agent: &str, ending: u64) -> Option<Update> {
    let was_start = heard.uuid.get(STATE) == Some(&(TaskState::TaskRunning as u8));
    let count = heard.uuid[COUNT].iter().fold(0, |count, byte| count << 8 | u64::from(*byte));
    let names = (heard.framework_id, heard.task_id, agent);
    let ends = was_start && count <= ending;
    ends.then(|| update(names, TaskState::TaskFinished, heard.uuid.to_vec()))
}

fn update(
    (framework_id, task, agent): (String, String, &str),
    state: TaskState,
    mut uuid: Vec<u8>,
) -> Update {
    uuid[STATE] = state as u8;
    let status = TaskStatus {
        executor_id: Some(task.as_str().into()),
        task_id: task.as_str().into(),
        state: state as i32,
        source: Some(task_status::Source::Executor as i32),
        agent_id: Some(agent.into()),
        timestamp: Some(1.0),
        uuid: Some(uuid),
        ..TaskStatus::default()
    };
    Update { framework_id, latest_state: status.state, status: Some(status) }
}
