//! Tests of a pod's port mappings as its tasks start and terminate. Requires root and containernetworking-plugins.

use std::io::Read;
use std::net::{TcpStream, UdpSocket};
use std::path::Path;
use std::time::Duration;

use protocol::v1;
use protocol::v1::TaskState::TaskRunning;
use serde_json::{Value, json};

use crate::support::containers::{in_container, sandbox};
use crate::support::networks::{Bridge, ISOLATION, is_available, network};
use crate::support::outcome::{launch_error, output_of, wait_terminal};
use crate::support::{
    AgentProcess, FakeMaster, connected, default_executor, free_port, poll, task,
};

/// A pod with two mapped ports. The task `stays` serves both and owns the first; `goes` owns the second.
struct Pod {
    agent: AgentProcess,
    master: FakeMaster,
    bridge: Bridge,
    executor: v1::ExecutorInfo,
    ports: [u16; 2],
    work: tempfile::TempDir,
}

/// Returns a script that listens, runs `then` with the socket `s`, and sends `name` to each client.
fn server(name: &str, port: u16, then: &str) -> String {
    let script = format!("import socket\ns = socket.create_server((\"\", {port}))\n{then}");
    format!("exec python3 -c '{script}\nwhile True: s.accept()[0].send(b\"{name}\")'")
}

fn with_port(id: &str, script: &str, port: u16) -> v1::TaskInfo {
    let mut task = task(id, script);
    task.resources.push(v1::Resource::ranges("ports", &[(port.into(), port.into())]));
    task
}

fn mapping(port: u16, protocol: &str) -> Value {
    network(
        &json!({ "port_mappings": [{ "host_port": port, "container_port": 80, "protocol": protocol }] }),
    )
}

fn executor_in(container: &Value) -> v1::ExecutorInfo {
    let container = in_container(task("x", ""), container).container;
    v1::ExecutorInfo { container, ..default_executor("pod") }
}

/// Checks that a host-network task can connect to its own port at the first attempt, so no stale mapping remains.
async fn check_reached(master: &FakeMaster, work: &Path, bridge: &Bridge, port: u16) {
    let call = format!("socket.create_connection((\"{}.1\", {port}))", bridge.subnet);
    let calls_itself = format!("c = {call}\ns.settimeout(30)\ns.accept()\nprint(\"me\")\nexit()");
    let next = with_port("next", &server("next", port, &calls_itself), port);
    assert_eq!(output_of(master, work, next).await, "me\n");
}

impl Pod {
    async fn start() -> Self {
        let work = tempfile::tempdir().expect("a temporary directory");
        let bridge = Bridge::new();
        let (master, agent) = bridge.connected(work.path()).await;
        let first = free_port();
        let ports = [first, poll("another port", || Some(free_port()).filter(|it| *it != first))];
        let mappings = ports.map(|port| json!({ "host_port": port, "container_port": 80 }));
        let executor = executor_in(&network(&json!({ "port_mappings": mappings })));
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

    /// Lets `goes` finish, which does not affect its group.
    fn finish_task(&self) {
        let sandbox = sandbox(self.work.path(), "pod");
        std::fs::write(sandbox.join("tasks/goes/end"), "").expect("written");
    }

    /// Kills the pod and another task, so that no rules remain on the host.
    async fn wait_terminal(self, other: &str) {
        for id in ["stays", other] {
            self.master.kill(id, None).await;
        }
        poll("the last address", || (self.bridge.taken() == 0).then_some(()));
    }

    /// Waits until the expected server, or none, responds on a host port.
    fn check(&self, port: u16, expected: Option<&str>) {
        let address = format!("{}.1:{port}", self.bridge.subnet).parse().expect("an address");
        poll(&format!("{expected:?} at {address}"), || {
            let stream = TcpStream::connect_timeout(&address, Duration::from_secs(1)).ok();
            let mut name = String::new();
            let response = stream.and_then(|mut stream| stream.read_to_string(&mut name).ok());
            (response.map(|_| name.as_str()) == expected).then_some(())
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_mapping_follows_the_task_that_owns_the_port() {
    if !is_available() {
        return;
    }
    let pod = Pod::start().await;
    let [kept, port] = pod.ports;
    pod.finish_task();
    wait_terminal(&pod.master, "goes").await;
    check_reached(&pod.master, pod.work.path(), &pod.bridge, port).await;
    pod.check(kept, Some("pod"));
    let again = with_port("again", "exec sleep 1000", port);
    pod.master.launch_group_on(pod.executor.clone(), vec![again]).await;
    pod.check(port, Some("pod"));
    pod.check(kept, Some("pod"));
    pod.wait_terminal("again").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_released_while_the_agent_was_down_is_unmapped() {
    if !is_available() {
        return;
    }
    let mut pod = Pod::start().await;
    let [kept, port] = pod.ports;
    pod.agent.kill();
    pod.finish_task();
    pod.agent.restart();
    pod.master.wait_connected(2).await;
    pod.check(port, None);
    pod.check(kept, Some("pod"));
    // This agent may be killed before it has checkpointed the change.
    pod.agent.restart();
    pod.master.wait_connected(3).await;
    let next = with_port("next", &server("next", 80, ""), port);
    pod.master.launch(in_container(next, &mapping(port, "tcp"))).await;
    pod.check(port, Some("next"));
    pod.check(kept, Some("pod"));
    pod.wait_terminal("next").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_mapping_update_is_completed_after_a_restart() {
    if !is_available() {
        return;
    }
    let mut pod = Pod::start().await;
    let [kept, port] = pod.ports;
    pod.agent.flags.push(pod.bridge.before_portmap("[ $CNI_COMMAND = DEL ] || exit 1"));
    pod.agent.restart();
    pod.master.wait_connected(2).await;
    pod.finish_task();
    pod.check(kept, None);
    // The unmapped port is usable although the update is incomplete.
    check_reached(&pod.master, pod.work.path(), &pod.bridge, port).await;
    // After the restart, the pod again has all the ports that it first requested.
    let before = pod.master.received.lock().expect("a lock").confirmed;
    let again = with_port("again", "exec sleep 1000", port);
    pod.master.launch_group_on(pod.executor.clone(), vec![again]).await;
    pod.master.wait_for("a confirmation", |it| (it.confirmed > before).then_some(())).await;
    pod.agent.flags.pop();
    pod.agent.restart();
    pod.check(kept, Some("pod"));
    pod.check(port, Some("pod"));
    pod.wait_terminal("again").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_keeps_its_socket_reaches_the_next_task() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (bridge, port) = (Bridge::new(), free_port());
    let (master, _agent) = bridge.connected(work.path()).await;
    let serve = |id: &str, inside: u16| {
        let bind = format!("s = socket.socket(type=socket.SOCK_DGRAM); s.bind((\"\", {inside}))");
        let response = format!("while True: s.sendto(b\"{id}\", s.recvfrom(1)[1])");
        with_port(id, &format!("exec python3 -c 'import socket; {bind}\n{response}'"), port)
    };
    let client = UdpSocket::bind("0.0.0.0:0").expect("a socket");
    client.set_read_timeout(Some(Duration::from_millis(100))).expect("set");
    let check = |expected: &str| {
        poll(expected, || {
            client.send_to(&[0], (format!("{}.1", bridge.subnet), port)).ok()?;
            let mut name = [0; 8];
            let length = client.recv(&mut name).ok()?;
            (name[..length] == *expected.as_bytes()).then_some(())
        });
    };
    let executor = executor_in(&mapping(port, "udp"));
    master.launch_group_on(executor.clone(), vec![serve("first", 80)]).await;
    master.launch_group_on(executor, vec![task("stays", "exec sleep 1000")]).await;
    master.wait_state("first", TaskRunning).await;
    check("first");
    master.kill("first", None).await;
    wait_terminal(&master, "first").await;
    master.launch(serve("next", port)).await;
    check("next");
    master.kill("stays", None).await;
    poll("the last address", || (bridge.taken() == 0).then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_cannot_join_all_its_networks_keeps_no_port() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (bridge, port) = (Bridge::new(), free_port());
    let (master, _agent) = bridge.connected(work.path()).await;
    let mut container = mapping(port, "tcp");
    container["network_infos"].as_array_mut().expect("a list").push(json!({ "name": "moon" }));
    let none = json!({ "network_infos": [{ "name": "none" }] });
    let stays = in_container(task("stays", "exec sleep 1000"), &none);
    for task in [stays, with_port("fails", "true", port)] {
        master.launch_group_on(executor_in(&container), vec![task]).await;
    }
    assert!(wait_terminal(&master, "fails").await.message().contains("cannot find network 'moon'"));
    assert_eq!(bridge.taken(), 0);
    check_reached(&master, work.path(), &bridge, port).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_stays_allocated_while_a_port_is_mapped_to_it() {
    if !is_available() {
        return;
    }
    let [work, directory] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let (bridge, port, repaired) = (Bridge::new(), free_port(), directory.path().join("mended"));
    let script = format!("[ $CNI_COMMAND = ADD ] || [ -e {} ] || exit 1", repaired.display());
    let flags = [ISOLATION, &bridge.flag(), &bridge.before_portmap(&script)];
    let (master, _agent) = connected(work.path(), &flags).await;
    let first = in_container(with_port("first", "true", port), &mapping(port, "tcp"));
    output_of(&master, work.path(), first).await;
    let address = format!("{}.2", bridge.subnet);
    let same_address = network(&json!({ "ip_addresses": [{ "ip_address": address }] }));
    let cause = launch_error(&master, in_container(task("thief", "true"), &same_address)).await;
    assert!(cause.contains(&address), "{cause}");
    std::fs::write(repaired, "").expect("written");
    check_reached(&master, work.path(), &bridge, port).await;
    poll("the last address", || (bridge.taken() == 0).then_some(()));
}
