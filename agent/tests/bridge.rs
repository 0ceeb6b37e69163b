//! Tests of the default bridge, container DNS and Mesos-era CNI configurations. Requires root and iptables.

use std::fs;
use std::net::UdpSocket;
use std::time::Duration;

use protocol::v1;
use protocol::v1::TaskState::TaskRunning;
use serde_json::{Value, json};

use crate::support::busybox::{self, BUSYBOX};
use crate::support::containers::in_container;
use crate::support::netns::{
    HOST, PEER, client, isolated, reflect_once, responder, shell, tcp, udp, with_port,
};
use crate::support::networks::{ISOLATION, is_available};
use crate::support::outcome::{launch_error, output_of};
use crate::support::{connected, poll, task};

fn on(name: &str, task: v1::TaskInfo) -> v1::TaskInfo {
    in_container(task, &json!({ "network_infos": [{ "name": name }] }))
}

fn web(id: &str, network: &str, container_port: u32) -> v1::TaskInfo {
    let mappings = ["tcp", "udp"]
        .map(|it| json!({ "host_port": 31000, "container_port": container_port, "protocol": it }));
    let container = json!({ "network_infos": [{ "name": network, "port_mappings": mappings }] });
    in_container(with_port(responder(id, "", &[80]), 31000), &container)
}

fn address(status: v1::TaskStatus) -> String {
    status.container_status.expect("a status").network_infos[0].ip_addresses[0]
        .ip_address()
        .to_owned()
}

#[test]
fn the_default_bridge_maps_ports_without_plugins() {
    isolated(async |peer| {
        let work = tempfile::tempdir().expect("a temporary directory");
        shell("ip route add 172.17.3.0/24 dev uplink");
        let (master, mut agent) =
            connected(work.path(), &[ISOLATION, "--network_cni_plugins_dir=/none"]).await;
        let socket = peer.run(|| UdpSocket::bind("0.0.0.0:0")).expect("a socket");
        master.launch(web("web", "bridge", 80)).await;
        assert_eq!(address(master.wait_state("web", TaskRunning).await), "172.18.0.2");
        for host in [HOST, "127.0.0.1"] {
            assert_eq!(poll("local response", || tcp(host, 31000)), "web");
        }
        assert_eq!(poll("remote response", || peer.run(|| tcp(HOST, 31000))), "web");
        assert_eq!(poll("UDP response", || udp(&socket, HOST, 31000)), "web");
        peer.run(|| shell(&format!("ip route add default via {HOST}")));
        assert_eq!(peer.run(|| tcp("172.18.0.2", 80)), None, "only mapped ports are exposed");

        reflect_once(&peer, 7);
        let script = [client("172.18.0.2", 80), client(HOST, 31000), client(PEER, 7)].join(" && ");
        let output = output_of(&master, work.path(), on("bridge", task("client", &script))).await;
        assert!(output.starts_with(&format!("web\nweb\n{HOST}:")), "{output}");

        agent.restart();
        master.wait_connected(2).await;
        assert_eq!(poll("response after the restart", || tcp(HOST, 31000)), "web");
        master.kill("web", Some(Duration::ZERO)).await;
        let error = launch_error(&master, web("invalid", "bridge", 70_000)).await;
        assert!(error.contains("port 70000 is not between"), "{error}");
        socket.send_to(b"?", (HOST, 31000)).expect("a datagram to the unmapped port");
        master.launch(web("next", "bridge", 80)).await;
        poll("UDP response of the successor", || {
            udp(&socket, HOST, 31000).filter(|it| it == "next")
        });
        master.kill("next", Some(Duration::ZERO)).await;
        poll("cleanup", || (!shell("ip link").contains("vethmb")).then_some(()));
        assert!(!shell("iptables-save").contains("--dport 31000"));
    });
}

#[test]
fn a_loopback_resolver_is_replaced_or_forwarded() {
    isolated(async |_peer| {
        let [work, files] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
        let (master, mut agent) = connected(work.path(), &[ISOLATION]).await;
        fs::write(files.path().join("stub"), "nameserver 127.0.0.53\nsearch test\n")
            .expect("written");
        let script = r#"exec unshare -m sh -ec 'file=$(readlink -m /etc/resolv.conf); mount -t tmpfs none /run
            mkdir -p /run/systemd/resolve "${file%/*}"; [ -e "$file" ] || touch "$file"; mount --bind "$0/stub" "$file"
            ln -s "$0/upstream" /run/systemd/resolve/resolv.conf; exec "$@"' "$0" "$@""#;
        agent.restart_by(script, files.path());
        master.wait_connected(2).await;
        let server = UdpSocket::bind("127.0.0.53:53").expect("a name server");
        std::thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((length, client)) = server.recv_from(&mut query) {
                let record = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 9, 0, 4, 192, 0, 2, 99];
                let header = [query[0], query[1], 0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0];
                let response = [&header, &query[12..length], &record].concat();
                // Like systemd-resolved.
                if client.ip().is_loopback() {
                    let _ = server.send_to(&response, client);
                }
            }
        });
        let lookup =
            task("lookup", r#"python3 -c 'import socket; print(socket.gethostbyname("db"))'"#);
        assert_eq!(output_of(&master, work.path(), on("bridge", lookup)).await, "192.0.2.99\n");
        fs::write(files.path().join("upstream"), format!("nameserver {PEER}\n")).expect("written");
        let output =
            output_of(&master, work.path(), on("bridge", task("file", "cat /etc/resolv.conf")))
                .await;
        assert_eq!(output, format!("nameserver {PEER}\nsearch test\n"));
    });
}

#[test]
fn docker_containers_get_writable_files_and_the_default_dns() {
    if !busybox::is_available(&[BUSYBOX]) {
        return;
    }
    isolated(async |_peer| {
        let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
        busybox::save_with(&json!({}), &images.path().join("tiny:1.tar"));
        let dns =
            json!({ "docker": [{ "network_mode": "BRIDGE", "dns": { "nameservers": [PEER] } }] });
        let (dns, registry) = (
            format!("--default_container_dns={dns}"),
            format!("--docker_registry={}", images.path().display()),
        );
        let (master, _agent) = connected(work.path(), &[ISOLATION, &dns, &registry]).await;
        for mode in ["BRIDGE", "HOST"] {
            let script = ": >> /etc/hosts && : >> /etc/resolv.conf && busybox cat /etc/resolv.conf";
            let container =
                json!({ "type": "DOCKER", "docker": { "image": "tiny:1", "network": mode } });
            let output =
                output_of(&master, work.path(), in_container(task(mode, script), &container)).await;
            assert_eq!(output.contains(PEER), mode == "BRIDGE", "{output}");
        }
    });
}

#[test]
fn a_rate_limit_removes_the_default_raw_socket_capability() {
    if !busybox::is_available(&[BUSYBOX]) {
        return;
    }
    isolated(async |_peer| {
        let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
        busybox::save_with(&json!({}), &images.path().join("tiny:1.tar"));
        let registry = format!("--docker_registry={}", images.path().display());
        let flags =
            ["--containerizers=docker,mesos", "--egress_rate_per_cpu=1MB", registry.as_str()];
        let (master, _agent) = connected(work.path(), &flags).await;
        for (id, mode, added, expected) in [
            ("limited", "BRIDGE", "CHOWN", false),
            ("added", "BRIDGE", "NET_RAW", true),
            ("host", "HOST", "CHOWN", true),
        ] {
            let parameters = json!([{ "key": "cap-add", "value": added }]);
            let docker = json!({ "image": "tiny:1", "network": mode, "parameters": parameters });
            let container = json!({ "type": "DOCKER", "docker": docker });
            let probe = in_container(task(id, "busybox grep CapBnd /proc/self/status"), &container);
            let output = output_of(&master, work.path(), probe).await;
            let bits = u64::from_str_radix(output.trim_start_matches("CapBnd:").trim(), 16);
            assert_eq!(bits.expect("a bit set") & (1 << 13) != 0, expected, "{id}");
        }
    });
}

#[test]
fn an_invalid_bridge_definition_fails_the_task() {
    isolated(async |_peer| {
        let [work, files] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
        let flag = format!("--network_cni_config_dir={}", files.path().display());
        let (master, _agent) = connected(work.path(), &[ISOLATION, &flag]).await;
        let file = files.path().join("10-bridge.conf");
        for (id, text) in [("comma", r#"{ "name": "bridge", "type": "bridge", }"#), ("empty", "")] {
            fs::write(&file, text).expect("written");
            let error = launch_error(&master, on("bridge", task(id, "true"))).await;
            assert!(error.contains("10-bridge.conf"), "{error}");
        }
        fs::write(&file, r#"{ "name": "other", "type": "bridge", }"#).expect("written");
        assert_eq!(
            output_of(&master, work.path(), on("bridge", task("other", "echo ok"))).await,
            "ok\n"
        );
    });
}

#[test]
fn a_mesos_port_mapper_configuration_works_and_del_is_retried() {
    if !is_available() {
        return;
    }
    isolated(async |peer| {
        let [work, files] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
        let directory = files.path().display();
        let plugin = r#"#!/bin/sh
            if [ $CNI_COMMAND = DEL ] && mkdir $0.failed; then echo {\"code\":11}; exit 1; fi
            if [ $CNI_COMMAND = DEL ] && mkdir $0.again; then echo {\"code\":999}; exit 1; fi
            exec /usr/lib/cni/bridge"#;
        shell(&format!(
            "iptables -P FORWARD ACCEPT; cd {directory}; echo '{plugin}' > busy; chmod +x busy"
        ));
        let ipam = json!({ "type": "host-local", "subnet": "10.9.0.0/24", "dataDir": files.path(), "routes": [{ "dst": "0.0.0.0/0" }] });
        let config: Value = json!({
            "name": "old", "type": "mesos-cni-port-mapper", "chain": "MESOS", "excludeDevices": ["old0"],
            "delegate": { "type": "busy", "bridge": "old0", "isGateway": true, "ipam": ipam },
        });
        fs::write(files.path().join("network"), config.to_string()).expect("written");
        let flags = [
            format!("--network_cni_config_dir={directory}"),
            format!("--network_cni_plugins_dir={directory}:/usr/lib/cni"),
        ];
        let (master, _agent) = connected(work.path(), &[ISOLATION, &flags[0], &flags[1]]).await;
        master.launch(web("web", "old", 80)).await;
        assert_eq!(address(master.wait_state("web", TaskRunning).await), "10.9.0.2");
        assert_eq!(poll("response", || peer.run(|| tcp(HOST, 31000))), "web");
        master.kill("web", Some(Duration::ZERO)).await;
        poll("release of the address", || {
            (!files.path().join("old/10.9.0.2").exists()).then_some(())
        });
        assert!(files.path().join("busy.again").exists());
    });
}

#[test]
fn a_port_of_a_host_service_is_not_taken_over() {
    isolated(async |_peer| {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (master, _agent) = connected(work.path(), &[ISOLATION]).await;
        let _service = std::net::TcpListener::bind("0.0.0.0:31000").expect("bound");
        let error = launch_error(&master, web("web", "bridge", 80)).await;
        assert!(error.contains("port 31000 is in use"), "{error}");
    });
}

#[test]
fn mapped_ports_survive_a_firewall_reload() {
    isolated(async |peer| {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (master, mut agent) = connected(work.path(), &[ISOLATION]).await;
        master.launch(web("web", "bridge", 80)).await;
        poll("a response", || peer.run(|| tcp(HOST, 31000)));
        let reload = || {
            shell(
                "for table in raw filter nat; do iptables -t $table -F; iptables -t $table -X; done",
            )
        };
        reload();
        assert_eq!(poll("restored rules", || peer.run(|| tcp(HOST, 31000))), "web");
        // The table `raw` keeps a jump of the same name.
        shell("iptables -t nat -F PREROUTING");
        assert_eq!(poll("a restored jump", || peer.run(|| tcp(HOST, 31000))), "web");
        agent.kill();
        reload();
        agent.restart();
        assert_eq!(poll("rules restored at startup", || peer.run(|| tcp(HOST, 31000))), "web");
        assert!(shell("iptables-save").contains("-j MASQUERADE"));
    });
}

#[test]
fn a_port_can_be_published_on_one_address() {
    if !busybox::is_available(&[BUSYBOX]) {
        return;
    }
    isolated(async |peer| {
        let [work, images] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
        busybox::save(&images.path().join("tiny:1.tar"), |_| ());
        let registry = format!("--docker_registry={}", images.path().display());
        let (master, _agent) = connected(work.path(), &[ISOLATION, &registry]).await;
        let parameters = json!([{ "key": "publish", "value": "127.0.0.1:31000:80" }]);
        let container = json!({ "type": "DOCKER", "docker": { "image": "tiny:1", "network": "BRIDGE", "parameters": parameters } });
        let server = task("web", "while :; do busybox nc -l -p 80 -e busybox echo -n web; done");
        master.launch(in_container(with_port(server, 31000), &container)).await;
        assert_eq!(poll("a local response", || tcp("127.0.0.1", 31000)), "web");
        assert_eq!(peer.run(|| tcp(HOST, 31000)), None);
    });
}
