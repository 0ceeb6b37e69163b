//! Tests of the v0 executor protocol. mesos-go's driver runs in `tests/live`.

use std::fs;

use libprocess::messages::{
    Encoded, ExecutorRegistered, ExecutorReregistered, FrameworkError, KillTask, Named,
    ReconnectExecutor, RegisterExecutor, ReregisterExecutor, RunTask, ShutdownExecutor,
    StatusUpdate, StatusUpdateAcknowledgement, Update,
};
use libprocess::{Inbound, Pid, RejectionLog, frame};
use protocol::pb::{Checked, from_slice};
use protocol::v1::TaskState::{self, TaskFinished, TaskRunning, TaskStaging};
use protocol::v1::{TaskInfo, TaskStatus};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::support::executor::custom;
use crate::support::{AgentProcess, DEADLINE, FRAMEWORK, FakeMaster, connected, poll};

/// A driver in the test process, which stands in for the one in the executor's container.
struct Driver {
    pid: Pid,
    agent: Pid,
    listener: TcpListener,
    connections: Vec<TcpStream>,
}

struct Link(Inbound<TcpStream>);

impl Driver {
    async fn new(agent: &AgentProcess) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let pid = Pid::new("executor(1)", listener.local_addr().expect("bound")).expect("a pid");
        let agent = Pid::new("slave(1)", format!("127.0.0.1:{}", agent.port)).expect("a pid");
        Self { pid, agent, listener, connections: Vec::new() }
    }

    async fn send(&mut self, message: impl Into<Encoded>) {
        let mut stream = TcpStream::connect(self.agent.address()).await.expect("a connection");
        stream.write_all(&frame(&self.pid, &self.agent, &message.into())).await.expect("written");
        self.connections.push(stream);
    }

    /// Accepts the next link that carries a message, which must be an `M`.
    async fn accept<M: Named>(&self) -> Link {
        loop {
            let (stream, peer) =
                timeout(DEADLINE, self.listener.accept()).await.expect("in time").expect("a link");
            let mut inbound = Inbound::new(stream, peer.ip(), |_| true, usize::MAX);
            if let Some(first) = inbound.next(&RejectionLog::default()).await {
                assert_eq!(first.name, M::NAME);
                return Link(inbound);
            }
        }
    }

    async fn reregister(&mut self, tasks: Vec<TaskInfo>, updates: Vec<Update>) -> Link {
        let mut link = self.accept::<ReconnectExecutor>().await;
        let RegisterExecutor { framework_id, executor_id } = register();
        self.send(ReregisterExecutor { executor_id, framework_id, tasks, updates }).await;
        link.expect::<ExecutorReregistered>().await;
        link
    }
}

impl Link {
    /// Returns the next message other than a repeated `ReconnectExecutor`.
    async fn expect<M: Named + Checked + Default>(&mut self) -> M {
        loop {
            let next = timeout(DEADLINE, self.0.next(&RejectionLog::default())).await;
            let envelope = next.expect("in time").expect("an open link");
            if envelope.name != ReconnectExecutor::NAME {
                assert_eq!(envelope.name, M::NAME);
                return from_slice(&envelope.body.expect("no limit")).expect("a valid message");
            }
        }
    }
}

fn register() -> RegisterExecutor {
    RegisterExecutor { framework_id: FRAMEWORK.into(), executor_id: "e".into() }
}

fn update(state: TaskState) -> Update {
    Update {
        framework_id: FRAMEWORK.into(),
        executor_id: Some("e".into()),
        status: TaskStatus { task_id: "t".into(), state: state.into(), ..Default::default() },
        uuid: Some(uuid::Uuid::new_v4().as_bytes().to_vec()),
        ..Default::default()
    }
}

/// Launches task `t`, and waits until its executor has started to run `script`.
async fn launch(master: &FakeMaster, script: &str) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let started = directory.path().join("started");
    master.launch(custom("t", &format!("touch {}; {script}", started.display()))).await;
    poll("the executor", || started.exists().then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_executor_is_reconnected_after_a_broken_link_and_after_a_restart() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    launch(&master, "exec sleep 1000").await;
    let mut driver = Driver::new(&agent).await;
    driver.send(register()).await;
    let RunTask { task, .. } = driver.accept::<ExecutorRegistered>().await.expect().await;

    // The link above is closed. The task is listed, so it must not be launched again.
    let mut link = driver.reregister(vec![task], Vec::new()).await;
    let running = update(TaskRunning);
    driver.send(StatusUpdate { update: running.clone(), pid: None }).await;
    assert_eq!(Some(link.expect::<StatusUpdateAcknowledgement>().await.uuid), running.uuid);
    master.wait_state("t", TaskRunning).await;

    agent.kill();
    agent.restart();
    let mut link =
        driver.reregister(Vec::new(), vec![update(TaskStaging), update(TaskFinished)]).await;
    link.expect::<StatusUpdateAcknowledgement>().await;
    master.wait_state("t", TaskFinished).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_local_user_cannot_register_as_an_executor() {
    if !nix::unistd::geteuid().is_root() {
        return crate::support::skip("requires root");
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    launch(&master, "exec sleep 1000").await;
    let (mut driver, other) = (Driver::new(&agent).await, Driver::new(&agent).await);
    let own = nix::unistd::setfsuid(61_002.into());
    let socket = tokio::net::TcpSocket::new_v4();
    nix::unistd::setfsuid(own);
    let address = ([127, 0, 0, 1], agent.port).into();
    let mut stream = socket.expect("a socket").connect(address).await.expect("a connection");
    let message = frame(&other.pid, &other.agent, &register().into());
    // The agent responds to a message once it has handled the previous one.
    for _ in 0..2 {
        stream.write_all(&message).await.expect("written");
        let read = tokio::io::AsyncReadExt::read(&mut stream, &mut [0; 256]).await;
        assert_ne!(read.expect("a response"), 0);
    }
    driver.send(register()).await;
    driver.accept::<ExecutorRegistered>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_messages_do_not_disturb_a_registered_executor() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &[]).await;
    let (mut driver, mut other) = (Driver::new(&agent).await, Driver::new(&agent).await);
    other.send(register()).await;
    other.accept::<ShutdownExecutor>().await;
    launch(&master, "exec sleep 1000").await;
    driver.send(register()).await;
    let mut link = driver.accept::<ExecutorRegistered>().await;
    link.expect::<RunTask>().await;

    other.send(StatusUpdate { update: update(TaskFinished), pid: None }).await;
    other.send(Encoded { name: StatusUpdate::NAME, body: vec![0xff] }).await;
    other.send(register()).await;
    other.accept::<ShutdownExecutor>().await;
    driver
        .send(StatusUpdate { update: Update { uuid: None, ..update(TaskRunning) }, pid: None })
        .await;
    driver.accept::<FrameworkError>().await;
    master.kill("t", None).await;
    link.expect::<KillTask>().await;
    driver.send(StatusUpdate { update: update(TaskStaging), pid: None }).await;
    driver.accept::<ShutdownExecutor>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_authentication_only_the_executors_container_can_register() {
    let [work, files] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    fs::write(files.path().join("key"), "a key for tests").expect("written");
    let path = files.path().display();
    let flags = [&format!("--jwt_secret_key={path}/key"), "--authenticate_http_executors"];
    let (master, agent) = connected(work.path(), &flags).await;
    let mut driver = Driver::new(&agent).await;
    let send = format!(
        "bash -c 'exec > /dev/tcp/127.0.0.1/{}; cat {path}/request; sleep 1000'",
        agent.port
    );
    launch(&master, &format!("until [ -s {path}/request ]; do sleep 0.1; done; {send}; true"))
        .await;
    driver.send(register()).await;
    driver.accept::<ShutdownExecutor>().await;
    let request = frame(&driver.pid, &driver.agent, &register().into());
    fs::write(files.path().join("request"), request).expect("written");
    driver.accept::<ExecutorRegistered>().await;
}
