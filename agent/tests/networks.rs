//! Tests of CNI networks. Requires root and containernetworking-plugins.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskFinished, TaskKilled, TaskRunning};
use serde_json::json;

use crate::support;
use crate::support::containers::{in_container, output};
use crate::support::networks::{Bridge, ISOLATION, is_available, network};
use crate::support::outcome::launch_error;
use crate::support::{connected, free_port, poll, task};

fn addresses(status: &v1::TaskStatus) -> Vec<String> {
    let container = status.container_status.clone().unwrap_or_default();
    let networks = container.network_infos.into_iter();
    networks.flat_map(|network| network.ip_addresses).filter_map(|it| it.ip_address).collect()
}

/// A server on a fixed port in the container's network namespace.
const SERVE: &str = "exec python3 -m http.server 8000";

#[tokio::test(flavor = "multi_thread")]
async fn containers_have_addresses_and_ports_of_their_own() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let bridge = Bridge::new();
    let (master, mut agent) = bridge.connected(work.path()).await;
    let port = free_port();
    let ports = json!({ "port_mappings": [{ "host_port": port, "container_port": 8000 }] });
    let mut mapped = in_container(task("mapped", SERVE), &network(&ports));
    master.launch(mapped.clone()).await;
    let status = master.wait_state("mapped", TaskFailed).await;
    let cause = format!("port {port} is not among the container's resources");
    assert!(status.message().contains(&cause), "the port may belong to another task: {status:?}");
    let port_range = (u64::from(port), u64::from(port));
    mapped.resources.push(v1::Resource::ranges("ports", &[port_range]));
    mapped.task_id = "mapped-2".into();
    master.launch(mapped).await;
    let serve_itself = "exec python3 -m http.server --bind 127.0.0.1 8000";
    let mut checked = in_container(task("checked", serve_itself), &network(&json!({})));
    let check = json!({ "type": "TCP", "tcp": { "port": 8000 }, "delay_seconds": 0, "interval_seconds": 0.1 });
    let check = protocol::json::from_slice(check.to_string().as_bytes()).expect("a check");
    checked.health_check = Some(check);
    master.launch(checked).await;
    let status = master.wait_state("mapped-2", TaskRunning).await;
    let [address] = &addresses(&status)[..] else { panic!("{status:?}") };
    assert!(address.starts_with(&bridge.subnet), "{address}");
    let reach = |text: String| {
        let address: SocketAddr = text.parse().expect("an address");
        poll("a response", || TcpStream::connect_timeout(&address, Duration::from_secs(1)).ok());
    };
    reach(format!("{address}:8000"));
    reach(format!("{}.1:{port}", bridge.subnet));
    master
        .wait_for("a healthy task", |received| {
            received
                .statuses("checked")
                .iter()
                .any(|status| status.healthy == Some(true))
                .then_some(())
        })
        .await;
    assert_eq!(bridge.taken(), 2);
    let shown = support::http::get(agent.port, "/containers").json();
    let shown = shown.as_array().into_iter().flatten().find(|it| it["executor_id"] == "mapped-2");
    let shown = shown.expect("the container is listed");
    assert_eq!(shown["status"]["network_infos"][0]["ip_addresses"][0]["ip_address"], **address);
    agent.restart();
    master.wait_connected(2).await;
    for id in ["mapped-2", "checked"] {
        master.kill(id, Some(Duration::ZERO)).await;
        let status = master.wait_state(id, TaskKilled).await;
        assert!(addresses(&status)[0].starts_with(&bridge.subnet), "the address is recovered");
    }
    poll("addresses that are free", || (bridge.taken() == 0).then_some(()));
    let left = || std::fs::read_dir(work.path().join("networks")).into_iter().flatten().count();
    poll("removal of the namespaces", || (left() == 0).then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn hostnames_resolve_and_tasks_of_a_group_share_a_network() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let bridge = Bridge::new();
    let (master, _agent) = bridge.connected(work.path()).await;
    let mut named = network(&json!({}));
    named["hostname"] = json!("web-1");
    let script = "grep -qx web-1 /etc/hostname && echo x > /etc/hostname || exit; \
                  hostname; getent hosts web-1; echo $MESOS_CONTAINER_IP; ls /sys/class/net > /dev/null; \
                  cut -d: -f1 /proc/self/net/dev | tail -n +3 | tr -d ' ' | sort";
    master.launch(in_container(task("named", script), &named)).await;
    let status = master.wait_state("named", TaskFinished).await;
    let address = &addresses(&status)[0];
    let text = output(work.path(), "named");
    let words: Vec<&str> = text.split_whitespace().collect();
    assert_eq!(words, ["web-1", address, "web-1", address, "eth0", "lo"]);
    let mut executor = support::default_executor("pod");
    executor.container = in_container(task("x", ""), &named).container;
    let asks = "while ! python3 -c 'import socket; socket.create_connection((\"127.0.0.1\", 8000))'; \
                do sleep 0.1; done; [ $(hostname) = web-1 ] && getent hosts web-1";
    master.launch_group_on(executor, vec![task("serves", SERVE), task("asks", asks)]).await;
    master.wait_state("asks", TaskFinished).await;
    let serves = master.wait_state("serves", TaskRunning).await;
    assert!(addresses(&serves)[0].starts_with(&bridge.subnet));
    let none = json!({ "network_infos": [{ "name": "none" }] });
    let script = "cut -d: -f1 /proc/self/net/dev | tail -n +3 | tr -d ' '";
    master.launch(in_container(task("none", script), &none)).await;
    master.wait_state("none", TaskFinished).await;
    assert_eq!(output(work.path(), "none"), "lo\n");
    let unknown = json!({ "network_infos": [{ "name": "moon" }] });
    master.launch(in_container(task("moon", "true"), &unknown)).await;
    let status = master.wait_state("moon", TaskFailed).await;
    assert!(status.message().contains("cannot find network 'moon'"), "{}", status.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_requested_ip_address_is_assigned() {
    if !is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let bridge = Bridge::new();
    let slow = bridge.before_portmap("[ $CNI_COMMAND = ADD ] || sleep 1");
    let (master, mut agent) = connected(work.path(), &[ISOLATION, &bridge.flag(), &slow]).await;
    let address = format!("{}.77", bridge.subnet);
    let at = |id: &str, address: &str| {
        let requested =
            json!({ "ip_addresses": [{ "ip_address": address }, { "protocol": "IPv4" }] });
        in_container(task(id, "exec sleep 1000"), &network(&requested))
    };
    // Each launch arrives while the plugins are still releasing the address; the last one follows an agent restart.
    for id in ["first", "second", "third"] {
        if id == "third" {
            agent.restart();
            master.wait_connected(2).await;
        }
        master.launch(at(id, &address)).await;
        assert_eq!(addresses(&master.wait_state(id, TaskRunning).await), [&*address]);
        let cause = launch_error(&master, at(&format!("beside-{id}"), &address)).await;
        assert!(cause.contains(&address), "{cause}");
        master.kill(id, None).await;
        master.wait_state(id, TaskKilled).await;
    }
    let cause = launch_error(&master, at("nonsense", "moon")).await;
    assert!(cause.contains("moon"), "{cause}");
}

const PORTS: [&str; 3] = [
    "--isolation=network/ports",
    "--enforce_container_ports",
    "--container_ports_watch_interval=20ms",
];

/// Needs no kernel support beyond socket listing.
#[tokio::test(flavor = "multi_thread")]
async fn listening_on_an_unallocated_port_kills_the_task() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = connected(work.path(), &PORTS).await;
    let [own, unallocated] = [free_port(), free_port()].map(u64::from);
    let serve = |id: &str, port: u64| {
        let mut task = task(id, &format!("exec python3 -m http.server --bind 127.0.0.1 {port}"));
        task.resources.push(v1::Resource::ranges("ports", &[(own, own)]));
        task
    };
    master.launch(serve("honest", own)).await;
    poll("a server", || TcpStream::connect(("127.0.0.1", own as u16)).ok());
    master.launch(serve("thief", unallocated)).await;
    let status = master.wait_state("thief", TaskFailed).await;
    assert_eq!(status.reason(), v1::task_status::Reason::ContainerLimitation);
    assert!(status.message().ends_with(&format!(": {unallocated}")), "{}", status.message());
    let limitation = status.limitation.as_ref().expect("a limitation");
    assert_eq!(
        limitation.resources,
        [v1::Resource::ranges("ports", &[(unallocated, unallocated)])]
    );
    let text = master.received.lock().expect("a lock").states("honest");
    assert_eq!(text.last(), Some(&TaskRunning));
}

#[tokio::test(flavor = "multi_thread")]
async fn port_enforcement_covers_nested_containers() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, agent) = connected(work.path(), &PORTS).await;
    let [own, unallocated] = [free_port(), free_port()];
    let serve = |port| format!("exec python3 -m http.server --bind 127.0.0.1 {port}");
    let mut executor = support::default_executor("pod");
    executor.resources.push(v1::Resource::ranges("ports", &[(own.into(), own.into())]));
    master.launch_group_on(executor, vec![task("serves", &serve(own))]).await;
    let status = master.wait_state("serves", TaskRunning).await.container_status;
    let id = status.and_then(|status| status.container_id).expect("a container");
    poll("a server", || TcpStream::connect(("127.0.0.1", own)).ok());
    let path = [&*id.parent.as_ref().expect("an executor").value, &id.value, "thief"];
    let launch = json!({ "command": { "value": serve(unallocated) } });
    support::session::call(agent.port, "LAUNCH_CONTAINER", &path, launch);
    let status = master.wait_state("serves", TaskFailed).await;
    assert!(status.message().ends_with(&format!(": {unallocated}")), "{}", status.message());
}
