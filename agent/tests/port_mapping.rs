//! Tests of `network/port_mapping` and rate limits. Requires root and iptables.

use std::net::UdpSocket;
use std::time::Duration;

use protocol::v1;
use protocol::v1::TaskState::{TaskKilled, TaskRunning};
use serde_json::json;

use crate::support::containers::{in_container, statistics};
use crate::support::netns::{
    HOST, PEER, client, isolated, reflect_once, responder, shell, tcp, udp, with_port,
};
use crate::support::outcome::{launch_error, output_of};
use crate::support::{connected, kill_shims, networks, poll, task};

const ISOLATION: &str = "--isolation=network/port_mapping";
const RESOURCES: &str = "--resources=cpus:4;mem:4096;ephemeral_ports:[61440-63487]";
const CALL_AGENT: &str = r#"python3 -c "import http.client as h; c = h.HTTPConnection('$MESOS_AGENT_ENDPOINT', timeout=60)
c.request('GET', '/health'); print(c.getresponse().status)""#;

#[test]
fn a_container_is_reachable_only_on_its_ports() {
    isolated(async |peer| {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (master, mut agent) = connected(
            work.path(),
            &[ISOLATION, RESOURCES, &format!("--ip={HOST}"), "--allow-unauthenticated"],
        )
        .await;
        master.launch(with_port(responder("web", HOST, &[31000, 31001]), 31000)).await;
        master.wait_state("web", TaskRunning).await;
        let socket = peer.run(|| UdpSocket::bind("0.0.0.0:0")).expect("a socket");
        assert_eq!(poll("remote response", || peer.run(|| tcp(HOST, 31000))), "web");
        assert_eq!(poll("UDP response", || udp(&socket, HOST, 31000)), "web");
        assert_eq!(peer.run(|| tcp(HOST, 31001)), None);
        assert_eq!(udp(&socket, HOST, 31001), None);

        agent.restart();
        master.wait_connected(2).await;
        assert_eq!(poll("local response", || tcp(HOST, 31000)), "web");
        reflect_once(&peer, 7);
        let script = [CALL_AGENT, &client(HOST, 31000), &client(PEER, 7)].join(" && ");
        let output = output_of(&master, work.path(), task("client", &script)).await;
        let port = output.trim().strip_prefix(&format!("200\nweb\n{HOST}:")).expect(&output);
        assert!((62464..=63487).contains(&port.parse::<u16>().expect("a port")), "{port}");
        master.launch(task("second", "exec sleep 1000")).await;
        master.wait_state("second", TaskRunning).await;
        let error = launch_error(&master, task("third", "true")).await;
        assert!(error.contains("all ephemeral ports are in use"), "{error}");

        agent.kill();
        kill_shims(work.path());
        agent.restart();
        poll("cleanup after the crash", || (!shell("ip link").contains("vethmp")).then_some(()));
        assert!(!shell("iptables-save").contains("169.254."));
    });
}

#[test]
fn forwarded_ports_follow_the_tasks_of_an_executor() {
    isolated(async |_peer| {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (master, _agent) = connected(work.path(), &[ISOLATION]).await;
        assert_eq!(output_of(&master, work.path(), task("client", CALL_AGENT)).await, "200\n");
        master
            .launch_group("pod", vec![with_port(responder("web", "", &[31000, 31001]), 31000)])
            .await;
        assert_eq!(poll("response", || tcp("127.0.0.1", 31000)), "web");
        assert_eq!(tcp("127.0.0.1", 31001), None);
        master.launch_group("pod", vec![with_port(task("more", "exec sleep 1000"), 31001)]).await;
        assert_eq!(poll("response on the new port", || tcp("127.0.0.1", 31001)), "web");
        master.kill("more", Some(Duration::ZERO)).await;
        master.wait_state("more", TaskKilled).await;
        poll("removal of the port", || tcp("127.0.0.1", 31001).is_none().then_some(()));
    });
}

#[test]
fn limits_drop_excess_traffic_and_survive_a_restart() {
    isolated(async |_peer| {
        let work = tempfile::tempdir().expect("a temporary directory");
        let flags = [
            networks::ISOLATION,
            "--maximum_ingress_rate_limit=10KB",
            "--network_enable_snmp_statistics",
        ];
        let (master, mut agent) = connected(work.path(), &flags).await;
        let mut limited = in_container(
            responder("web", "", &[80]),
            &json!({ "network_infos": [{ "name": "bridge" }] }),
        );
        limited.resources.push(v1::Resource::scalar("network_bandwidth", 8.0));
        master.launch(limited).await;
        master.wait_state("web", TaskRunning).await;
        agent.restart();
        master.wait_connected(2).await;
        assert_eq!(poll("response", || tcp("172.17.0.2", 80)), "web");
        let usage = poll("dropped packets", || {
            for _ in 0..200 {
                let sender = UdpSocket::bind("0.0.0.0:0").expect("a socket");
                let _ = sender.send_to(&[0; 1400], "172.17.0.2:9");
            }
            Some(statistics(&agent, "web"))
                .filter(|it| it["net_traffic_control_statistics"][1]["drops"].as_u64() > Some(0))
        });
        assert_eq!(usage["net_tx_rate_limit"], 1_000_000);
        assert_eq!(usage["net_rx_rate_limit"], 10_240);
        assert!(
            usage["net_traffic_control_statistics"][0]["packets"].as_u64() > Some(0),
            "{usage}"
        );
        assert!(
            usage["net_snmp_statistics"]["tcp_stats"]["PassiveOpens"].as_u64() > Some(0),
            "{usage}"
        );
        let queues = shell(&format!(
            "nsenter --net=$(echo {}/networks/*/ns) tc qdisc",
            work.path().display()
        ));
        assert!(queues.contains("rate 8Mbit"), "{queues}");
    });
}
