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
use crate::support::networks::{Bridge, is_available, network};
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
async fn disk_usage_is_reported_per_volume() {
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
        // Compares whole megabytes, because directories also use space.
        let usage = || {
            let usage = statistics(&agent, "pod");
            let disks = usage["disk_statistics"].as_array().cloned().unwrap_or_default();
            let used = disks.into_iter().map(|disk| {
                let id = disk["persistence"]["id"].as_str().unwrap_or("sandbox").to_owned();
                (id, disk["used_bytes"].as_u64().unwrap_or(0) / MEBIBYTE)
            });
            let expected = [("sandbox", 3), ("of-executor", 5), ("of-task", 7)];
            used.eq(expected.map(|(id, used)| (id.to_owned(), used))).then_some(usage)
        };
        let usage = poll("a scan of all disks", usage);
        assert_eq!(usage["disk_statistics"][0]["used_bytes"], usage["disk_used_bytes"]);
        assert_eq!(usage["disk_statistics"][1]["limit_bytes"], 64 * MEBIBYTE);
        agent.restart();
        master.wait_connected(start).await;
    }
}

/// Returns the network statistics of the only container, once both endpoints agree.
fn traffic(agent: &AgentProcess) -> Value {
    let of = |path| {
        let mut usage = get(agent.port, path).json()[0]["statistics"].take();
        let usage = usage.as_object_mut().expect("statistics");
        usage.retain(|name, _| name.starts_with("net_"));
        Value::Object(std::mem::take(usage))
    };
    poll("a pause", || {
        let usage = of("/containers");
        (usage == of("/monitor/statistics")).then_some(usage)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn network_statistics_are_from_the_container_side() {
    if !is_available() {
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
        let usage = traffic(&agent);
        let number = |name: &str| usage[name].as_u64().unwrap_or_else(|| panic!("{name}: {usage}"));
        assert!(number("net_tx_bytes") > 8 * MEBIBYTE, "{usage}");
        assert!((1..MEBIBYTE).contains(&number("net_rx_bytes")), "{usage}");
        assert!(number("net_tx_packets") > 0 && number("net_rx_packets") > 0, "{usage}");
        let lost = ["net_tx_errors", "net_tx_dropped", "net_rx_errors", "net_rx_dropped"];
        assert!(lost.into_iter().all(|name| number(name) < 100), "{usage}");
        agent.restart();
        master.wait_connected(start).await;
    }
    agent.flags.push("--network_cni_metrics=false".to_owned());
    agent.restart();
    master.wait_connected(4).await;
    assert_eq!(traffic(&agent), json!({}));
}

/// The kernel has these counters only in cgroups v1.
#[tokio::test(flavor = "multi_thread")]
async fn reclaim_is_reported_as_memory_pressure() {
    if !support::cgroups::is_available() {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let (master, mut agent) = connected(work.path(), &[]).await;
    let is_unified = Path::new("/sys/fs/cgroup/cgroup.controllers").exists();
    let script = if is_unified {
        "exec sleep 1000"
    } else {
        // The file exceeds the memory limit, but its page cache can be reclaimed.
        "dd if=/dev/zero of=file bs=1M count=96; while :; do cat file > /dev/null; done"
    };
    master.launch(task("reads", script)).await;
    master.wait_state("reads", TaskRunning).await;
    let levels = ["low", "medium", "critical"].map(|level| format!("mem_{level}_pressure_counter"));
    if is_unified {
        let usage = statistics(&agent, "reads");
        assert!(levels.iter().all(|level| usage[level].is_null()), "{usage}");
        return;
    }
    for start in 2..4 {
        let usage = poll("memory pressure", || {
            let usage = statistics(&agent, "reads");
            usage[&levels[0]].as_u64().filter(|count| *count > 0).map(|_| usage)
        });
        let counts = levels.each_ref().map(|level| usage[level].as_u64());
        assert!(counts[0] >= counts[1] && counts[1] >= counts[2] && counts[2].is_some(), "{usage}");
        agent.restart();
        master.wait_connected(start).await;
    }
}
