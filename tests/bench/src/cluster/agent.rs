//! An emulated agent that reports task states without running anything.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::time::UNIX_EPOCH;

use agent_channel::rpc::{Encoded, open_session};
use agent_channel::{FromLeader, ToLeader, codec};
use protocol::agents::{Acknowledge, Hello, Launch, Pong, Update, from_agent, to_agent};
use protocol::rpc;
use protocol::v1::{
    AgentInfo, ContainerStatus, NetworkInfo, TaskState, TaskStatus, network_info, task_status,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::cluster::feed;

/// Positions in an update's UUID that encode the task's sequence number and its state.
const COUNT: Range<usize> = 9..15;
const STATE: usize = 15;
/// Capacity of the send queue.
const QUEUE_MAX: usize = 1024;

/// A registered agent.
#[derive(Debug)]
pub(crate) struct Agent {
    id: String,
    sender: mpsc::Sender<Vec<u8>>,
    directives: Streaming<FromLeader>,
}

impl Agent {
    /// Connects and waits for the welcome.
    pub(crate) async fn join(channel: rpc::Channel, number: u32, resources: &str) -> Self {
        let (sender, messages) = mpsc::channel(QUEUE_MAX);
        let hello = from_agent::Message::Hello(hello(number, resources));
        sender.send(codec::encode_to_leader(ToLeader::Base(hello))).await.expect("there is room");
        let messages: Encoded = Box::pin(ReceiverStream::new(messages));
        let session = open_session(channel.clone(), rpc::session_request(messages)).await;
        let (headers, mut directives, _) = session.expect("a session").into_parts();
        let first = directives.message().await.expect("an answer");
        let Some(FromLeader::Base(to_agent::Message::Welcome(welcome))) = first else {
            panic!("{first:?} to agent {number}")
        };
        tokio::spawn(feed::open(channel, &headers).await);
        Self { id: welcome.agent_id, sender, directives }
    }

    /// Emulates tasks until the master disconnects. The first `ending` tasks finish, and later ones keep running.
    pub(crate) async fn emulate(mut self, ending: u64) {
        let mut count = 0;
        while let Ok(Some(directive)) = self.directives.message().await {
            let FromLeader::Base(directive) = directive else { continue };
            let reply = match directive {
                to_agent::Message::Ping(_) => from_agent::Message::Pong(Pong {}),
                to_agent::Message::Launch(launch) => {
                    count += 1;
                    from_agent::Message::Update(first_update(&launch, &self.id, count))
                }
                to_agent::Message::Acknowledge(acknowledged) => {
                    match advance(acknowledged, &self.id, ending) {
                        Some(end) => from_agent::Message::Update(end),
                        None => continue,
                    }
                }
                to_agent::Message::Kill(kill) => {
                    let task = (kill.framework_id, kill.task_id, self.id.as_str());
                    from_agent::Message::Update(update(
                        task,
                        TaskState::TaskKilled,
                        uuid::Uuid::new_v4().into(),
                    ))
                }
                _ => continue,
            };
            if self.sender.send(codec::encode_to_leader(ToLeader::Base(reply))).await.is_err() {
                return;
            }
        }
    }
}

fn hello(number: u32, resources: &str) -> Hello {
    Hello {
        version: rpc::VERSION,
        info: Some(AgentInfo {
            hostname: format!("agent-{number}"),
            port: Some(feed::http_port().into()),
            resources: protocol::resource::parse(resources, "*").expect("resources"),
            ..AgentInfo::default()
        }),
        agent_version: "0.1.0".to_owned(),
        ip: "127.0.0.1".to_owned(),
        tells_stops: true,
        ..Hello::default()
    }
}

fn first_update(launch: &Launch, agent: &str, count: u64) -> Update {
    let framework = launch.framework.as_ref().and_then(|it| it.id.clone()).expect("an id");
    let task = launch.task.as_ref().expect("a task").task_id.value.clone();
    let mut uuid = vec![0; 16];
    // Masters require a version 4 UUID.
    (uuid[6], uuid[8]) = (0x40, 0x80);
    uuid[COUNT].copy_from_slice(&count.to_be_bytes()[2..]);
    update((framework.value, task, agent), TaskState::TaskStarting, uuid)
}

/// Returns the update that follows an acknowledged one. Only the first `ending` tasks finish.
fn advance(acknowledged: Acknowledge, agent: &str, ending: u64) -> Option<Update> {
    let Acknowledge { framework_id, task_id, uuid } = acknowledged;
    let count = uuid[COUNT].iter().fold(0, |count, byte| count << 8 | u64::from(*byte));
    let next = match TaskState::try_from(i32::from(uuid[STATE])).ok()? {
        TaskState::TaskStarting => TaskState::TaskRunning,
        TaskState::TaskRunning if count <= ending => TaskState::TaskFinished,
        _ => return None,
    };
    Some(update((framework_id, task_id, agent), next, uuid.to_vec()))
}

fn container_status(task: &str) -> ContainerStatus {
    let [high, low] =
        [0, 1].map(|salt| BuildHasherDefault::<DefaultHasher>::default().hash_one((salt, task)));
    let address = network_info::IpAddress {
        protocol: Some(network_info::Protocol::IPv4.into()),
        ip_address: Some(format!("10.0.{}.{}", high % 256, low % 256)),
    };
    ContainerStatus {
        container_id: Some(uuid::Uuid::from_u64_pair(high, low).to_string().as_str().into()),
        network_infos: vec![NetworkInfo { ip_addresses: vec![address], ..NetworkInfo::default() }],
        executor_pid: Some(low as u32 >> 12),
        cgroup_info: None,
    }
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
        timestamp: UNIX_EPOCH.elapsed().ok().map(|time| time.as_secs_f64()),
        container_status: Some(container_status(&task)),
        uuid: Some(uuid),
        ..TaskStatus::default()
    };
    Update { framework_id, latest_state: status.state, status: Some(status) }
}
