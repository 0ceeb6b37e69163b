//! Ports of the machine that lead into a pod, while the tasks come and go whose resources they are. They need root and
//! Debian's containernetworking-plugins, and say so where they are skipped.

use std::io::Read;
use std::net::TcpStream;
use std::time::Duration;

use protocol::v1;
use protocol::v1::TaskState::TaskRunning;
use serde_json::json;

use crate::support::containers::{in_container, sandbox};
use crate::support::networks::{Bridge, can_be_had, network};
use crate::support::outcome::{end, said};
use crate::support::{AgentProcess, FakeMaster, default_executor, free_port, poll, task};

/// A pod to which two ports lead. The task `stays` answers on both, and has the first; `goes` has the second.
struct Pod {
    agent: AgentProcess,
    master: FakeMaster,
    bridge: Bridge,
    executor: v1::ExecutorInfo,
    ports: [u16; 2],
    work: tempfile::TempDir,
}

/// Listens, does `then` with the socket `s`, and tells each caller its `name`.
fn server(name: &str, port: u16, then: &str) -> String {
    let script = format!("import socket\ns = socket.create_server((\"\", {port}))\n{then}");
    format!("exec python3 -c '{script}\nwhile True: s.accept()[0].send(b\"{name}\")'")
}

fn with_port(id: &str, script: &str, port: u16) -> v1::TaskInfo {
    let mut task = task(id, script);
    task.resources.push(v1::Resource::ranges("ports", &[(port.into(), port.into())]));
    task
}

impl Pod {
    async fn start() -> Self {
        let work = tempfile::tempdir().expect("a temporary directory");
        let bridge = Bridge::new();
        let (master, agent) = bridge.connected(work.path()).await;
        let first = free_port();
        let ports = [first, poll("another port", || Some(free_port()).filter(|it| *it != first))];
        let mappings = ports.map(|port| json!({ "host_port": port, "container_port": 80 }));
        let mut executor = default_executor("pod");
        let mapped = network(&json!({ "port_mappings": mappings }));
        executor.container = in_container(task("x", ""), &mapped).container;
        let stays = with_port("stays", &server("pod", 80, ""), ports[0]);
        let goes = with_port("goes", "until [ -e end ]; do sleep 0.1; done", ports[1]);
        master.launch_group_on(executor.clone(), vec![stays, goes]).await;
        master.wait_state("goes", TaskRunning).await;
        let pod = Self { agent, master, bridge, executor, ports, work };
        for port in ports {
            pod.check(port, Some("pod"));
        }
        pod
    }

    /// Has `goes` finish, which leaves its group alone.
    fn let_go(&self) {
        let sandbox = sandbox(self.work.path(), "pod");
        std::fs::write(sandbox.join("tasks/goes/end"), "").expect("written");
    }

    /// Ends the pod and another task, so that the machine keeps no rules for them.
    async fn end(self, other: &str) {
        for id in ["stays", other] {
            self.master.kill(id, None).await;
        }
        poll("the last address", || (self.bridge.taken() == 0).then_some(()));
    }

    /// Who comes to answer at a port of the machine.
    fn check(&self, port: u16, expected: Option<&str>) {
        let address = format!("{}.1:{port}", self.bridge.subnet).parse().expect("an address");
        poll(&format!("{expected:?} at {address}"), || {
            let stream = TcpStream::connect_timeout(&address, Duration::from_secs(1)).ok();
            let mut name = String::new();
            let answer = stream.and_then(|mut stream| stream.read_to_string(&mut name).ok());
            (answer.map(|_| name.as_str()) == expected).then_some(())
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_leaves_a_pod_with_its_task_and_comes_back_with_another() {
    if !can_be_had() {
        return;
    }
    let pod = Pod::start().await;
    let [kept, port] = pod.ports;
    pod.let_go();
    end(&pod.master, "goes").await;
    // It calls once, at once: who is started is not left to wait for its port.
    let call = format!("socket.create_connection((\"{}.1\", {port}))", pod.bridge.subnet);
    let calls_itself = format!("c = {call}\ns.settimeout(30)\ns.accept()\nprint(\"me\")\nexit()");
    let next = with_port("next", &server("next", port, &calls_itself), port);
    assert_eq!(said(&pod.master, pod.work.path(), next).await, "me\n");
    pod.check(kept, Some("pod"));
    let again = with_port("again", "exec sleep 1000", port);
    pod.master.launch_group_on(pod.executor.clone(), vec![again]).await;
    pod.check(port, Some("pod"));
    pod.check(kept, Some("pod"));
    pod.end("again").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_that_has_left_while_no_agent_ran_is_taken_back_by_the_next() {
    if !can_be_had() {
        return;
    }
    let mut pod = Pod::start().await;
    let [kept, port] = pod.ports;
    pod.agent.kill();
    pod.let_go();
    pod.agent.restart();
    pod.master.wait_connected(2).await;
    pod.check(port, None);
    pod.check(kept, Some("pod"));
    // This one may be killed before it has written down what it did.
    pod.agent.restart();
    pod.master.wait_connected(3).await;
    let mapped =
        network(&json!({ "port_mappings": [{ "host_port": port, "container_port": 80 }] }));
    let next = with_port("next", &server("next", 80, ""), port);
    pod.master.launch(in_container(next, &mapped)).await;
    pod.check(port, Some("next"));
    pod.check(kept, Some("pod"));
    pod.end("next").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_an_agent_has_left_half_done_the_next_one_finishes() {
    if !can_be_had() {
        return;
    }
    let mut pod = Pod::start().await;
    let [kept, port] = pod.ports;
    pod.agent.flags.push(pod.bridge.before_portmap("[ $CNI_COMMAND = DEL ] || exit 1"));
    pod.agent.restart();
    pod.master.wait_connected(2).await;
    pod.let_go();
    pod.check(kept, None);
    // The next agent finds that the pod has all that it asked for at first.
    let before = pod.master.heard.lock().expect("heard").confirmed;
    let again = with_port("again", "exec sleep 1000", port);
    pod.master.launch_group_on(pod.executor.clone(), vec![again]).await;
    pod.master.wait_for("a confirmation", |it| (it.confirmed > before).then_some(())).await;
    pod.agent.flags.pop();
    pod.agent.restart();
    pod.check(kept, Some("pod"));
    pod.check(port, Some("pod"));
    pod.end("again").await;
}
