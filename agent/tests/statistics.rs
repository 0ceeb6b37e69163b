//! Tests of disk, network and memory statistics.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use protocol::v1;
use protocol::v1::TaskState::TaskRunning;
use serde_json::{Value, json};

use crate::support;
use crate::support::containers::{in_container, statistics};
use crate::support::http::get;
use crate::support::networks::{Bridge, can_be_had, network};
use crate::support::{AgentProcess, connected, poll, task};

const MEBIBYTE: u64 = 1 << 20;

fn volume(id: &str) -> v1::Resource {
    let volume = json!({
        "name": "disk",
        "type": "SCALAR",
        "scalar": { "value": 64 },
        "reservations": [{ "type": "DYNAMIC", "role": "r" }],
        "disk": { "persistence": { "id": id }, "volume": { "container_path": id, "mode": "RW" } },
    });
    protocol::json::from_slice(volume.to_string().as_bytes()).expect("a volume")
}

#[tokio::test(flavor = "multi_thread")]
async fn each_volume_is_told_beside_the_sandbox() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let flags = ["--isolation=disk/du", "--container_disk_watch_interval=20ms"];
    let (master, mut agent) = connected(work.path(), &flags).await;
    let mut executor = support::default_executor("pod");
    executor.resources.push(volume("of-executor"));
    let mut task = task("writes", "dd if=/dev/zero of=file bs=1M count=3; exec sleep 1000");
    task.resources.extend([v1::Resource::scalar("disk", 16.0), volume("of-task")]);
    master.launch_group_on(executor, vec![task]).await;
    master.wait_state("writes", TaskRunning).await;
    for (id, megabytes) in [("of-executor", 5), ("of-task", 7)] {
        let file = work.path().join("volumes/roles/r").join(id).join("file");
        fs::write(file, vec![1; (megabytes * MEBIBYTE) as usize]).expect("written");
    }
    for start in 2..4 {
        // In whole megabytes: directories take room, too.
        let told = || {
            let told = statistics(&agent, "pod");
            let disks = told["disk_statistics"].as_array().cloned().unwrap_or_default();
            let used = disks.into_iter().map(|disk| {
                let id = disk["persistence"]["id"].as_str().unwrap_or("sandbox").to_owned();
                (id, disk["used_bytes"].as_u64().unwrap_or(0) / MEBIBYTE)
            });
            let expected = [("sandbox", 3), ("of-executor", 5), ("of-task", 7)];
            used.eq(expected.map(|(id, used)| (id.to_owned(), used))).then_some(told)
        };
        let told = poll("a look at all disks", told);
        assert_eq!(told["disk_statistics"][0]["used_bytes"], told["disk_used_bytes"]);
        assert_eq!(told["disk_statistics"][1]["limit_bytes"], 64 * MEBIBYTE);
        agent.restart();
        master.wait_connected(start).await;
    }
}

/// What two endpoints say of the one container in a network, if it is the same.
fn traffic(agent: &AgentProcess) -> Value {
    let of = |path| {
        let mut told = get(agent.port, path).json()[0]["statistics"].take();
        let told = told.as_object_mut().expect("statistics");
        told.retain(|name, _| name.starts_with("net_"));
        Value::Object(std::mem::take(told))
    };
    poll("a pause", || {
        let told = of("/containers");
        (told == of("/monitor/statistics")).then_some(told)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_container_sends_and_receives_is_told_from_its_side() {
    if !can_be_had() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let bridge = Bridge::new();
    let (master, mut agent) = bridge.connected(work.path()).await;
    let serve = "dd if=/dev/zero of=file bs=1M count=8; exec python3 -m http.server 8000";
    master.launch(in_container(task("serves", serve), &network(&json!({})))).await;
    let status = master.wait_state("serves", TaskRunning).await.container_status;
    let networks = status.expect("a container").network_infos;
    let address = networks[0].ip_addresses[0].ip_address.clone().expect("an address");
    let mut stream = poll("a server", || TcpStream::connect(format!("{address}:8000")).ok());
    stream.write_all(b"GET /file HTTP/1.0\r\n\r\n").expect("sent");
    stream.read_to_end(&mut Vec::new()).expect("read");
    for start in 2..4 {
        let told = traffic(&agent);
        let number = |name: &str| told[name].as_u64().unwrap_or_else(|| panic!("{name}: {told}"));
        assert!(number("net_tx_bytes") > 8 * MEBIBYTE, "{told}");
        assert!((1..MEBIBYTE).contains(&number("net_rx_bytes")), "{told}");
        assert!(number("net_tx_packets") > 0 && number("net_rx_packets") > 0, "{told}");
        let lost = ["net_tx_errors", "net_tx_dropped", "net_rx_errors", "net_rx_dropped"];
        assert!(lost.into_iter().all(|name| number(name) < 100), "{told}");
        agent.restart();
        master.wait_connected(start).await;
    }
    agent.flags.push("--network_cni_metrics=false".to_owned());
    agent.restart();
    master.wait_connected(4).await;
    assert_eq!(traffic(&agent), json!({}));
}

/// The kernel counts this in cgroups of v1 only.
#[tokio::test(flavor = "multi_thread")]
async fn memory_that_the_kernel_takes_back_is_pressure() {
    if !support::cgroups::can_be_had() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let is_unified = Path::new("/sys/fs/cgroup/cgroup.controllers").exists();
    let script = if is_unified {
        "exec sleep 1000"
    } else {
        // The files that it reads have no room in its memory, but need none.
        "dd if=/dev/zero of=file bs=1M count=96; while :; do cat file > /dev/null; done"
    };
    master.launch(task("reads", script)).await;
    master.wait_state("reads", TaskRunning).await;
    let levels = ["low", "medium", "critical"].map(|level| format!("mem_{level}_pressure_counter"));
    if is_unified {
        let told = statistics(&agent, "reads");
        assert!(levels.iter().all(|level| told[level].is_null()), "{told}");
        return;
    }
    for start in 2..4 {
        let told = poll("memory pressure", || {
            let told = statistics(&agent, "reads");
            told[&levels[0]].as_u64().filter(|count| *count > 0).map(|_| told)
        });
        let counts = levels.each_ref().map(|level| told[level].as_u64());
        assert!(counts[0] >= counts[1] && counts[1] >= counts[2] && counts[2].is_some(), "{told}");
        agent.restart();
        master.wait_connected(start).await;
    }
}
