//! Tests of `--cluster-dns`, with mock name servers in a private network namespace. Requires root and iptables.

use std::fs;
use std::net::UdpSocket;
use std::path::Path;

use serde_json::json;

use crate::support::busybox::{self, BUSYBOX};
use crate::support::containers::in_container;
use crate::support::netns::{HOST, PEER, Peer, isolated, shell};
use crate::support::outcome::output_of;
use crate::support::{DEADLINE, connected, task};

const RESOLVER: &str = "169.254.53.53";
/// The master's answer, and that of the host's name server.
const ANSWERS: [[u8; 4]; 2] = [[192, 0, 2, 77], [192, 0, 2, 99]];
/// Prints what the C library resolves each name to. The addresses do not respond.
const LOOKUP: &str = "for name in web.marathon.mesos example.test; do busybox ping -c1 -W1 $name 2>&1 | busybox head -1; done";
const EXPECTED: &str = "PING web.marathon.mesos (192.0.2.77): 56 data bytes\nPING example.test (192.0.2.99): 56 data bytes\n";
/// Starts the agent with the file `$0` as its `/etc/resolv.conf`.
const WITH_RESOLV_CONF: &str =
    r#"exec unshare -m sh -ec 'mount --bind "$0" /etc/resolv.conf; exec "$@"' "$0" "$@""#;

/// Answers every A query with one address, and other queries with no records.
fn serve(socket: UdpSocket, address: [u8; 4]) {
    std::thread::spawn(move || {
        let mut query = [0; 512];
        while let Ok((length, client)) = socket.recv_from(&mut query) {
            let count = u8::from(query[length - 3] == 1);
            let header = [query[0], query[1], 0x81, 0x80, 0, 1, 0, count, 0, 0, 0, 0];
            let record = [&[0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 9, 0, 4], &address[..]].concat();
            let response = [&header, &query[12..length], &record.repeat(count.into())].concat();
            let _ = socket.send_to(&response, client);
        }
    });
}

/// Starts both name servers, and writes a `resolv.conf` for the host.
fn start_servers(peer: &Peer, host_server: &str, file: &Path) {
    serve(UdpSocket::bind("127.0.0.1:8053").expect("the master's port"), ANSWERS[0]);
    let bind = || UdpSocket::bind((host_server, 53)).expect("the host's name server");
    serve(if host_server == PEER { peer.run(bind) } else { bind() }, ANSWERS[1]);
    fs::write(file, format!("nameserver {host_server}\n")).expect("written");
}

#[test]
fn cluster_names_and_other_names_resolve_in_every_kind_of_container() {
    if !busybox::is_available(&[BUSYBOX, "/etc/resolv.conf"]) {
        return;
    }
    isolated(async |peer| {
        let [work, files] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
        busybox::save_with(&json!({}), &files.path().join("tiny:1.tar"));
        let resolv_conf = files.path().join("resolv.conf");
        // Containers on the bridge cannot reach this server themselves.
        start_servers(&peer, "127.0.0.53", &resolv_conf);
        let registry = format!("--docker_registry={}", files.path().display());
        let flags = ["--cluster-dns=8053", "--containerizers=docker,mesos", &registry];
        let (master, mut agent) = connected(work.path(), &flags).await;
        agent.restart_by(WITH_RESOLV_CONF, &resolv_conf);
        master.wait_connected(2).await;
        assert_eq!(output_of(&master, work.path(), task("plain", LOOKUP)).await, EXPECTED);
        let image = json!({ "image": { "type": "DOCKER", "docker": { "name": "tiny:1" } } });
        let bridge = json!([{ "name": "bridge" }]);
        let docker = |network| json!({ "type": "DOCKER", "docker": { "image": "tiny:1", "network": network } });
        for (id, container) in [
            ("bridge", json!({ "network_infos": bridge })),
            ("image", json!({ "mesos": image })),
            ("image-bridge", json!({ "mesos": image, "network_infos": bridge })),
            ("docker-host", docker("HOST")),
            ("docker-bridge", docker("BRIDGE")),
        ] {
            let output =
                output_of(&master, work.path(), in_container(task(id, LOOKUP), &container)).await;
            assert_eq!(output, EXPECTED, "{id}");
        }
        let mut container = docker("BRIDGE");
        container["docker"]["parameters"] = json!([{ "key": "dns", "value": PEER }]);
        let explicit = in_container(task("explicit", "busybox cat /etc/resolv.conf"), &container);
        assert_eq!(output_of(&master, work.path(), explicit).await, format!("nameserver {PEER}\n"));
        assert_eq!(fs::read_to_string(resolv_conf).expect("read"), "nameserver 127.0.0.53\n");
    });
}

#[test]
fn the_resolver_skips_dead_masters_and_refuses_other_hosts() {
    if !busybox::is_available(&[BUSYBOX, "/etc/resolv.conf"]) {
        return;
    }
    isolated(async |peer| {
        let [work, files] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
        let resolv_conf = files.path().join("resolv.conf");
        start_servers(&peer, PEER, &resolv_conf);
        shell(&format!("ip route add default via {PEER}"));
        let _silent = UdpSocket::bind("127.0.0.1:8054").expect("a port");
        let flag = "--cluster-dns=127.0.0.1:8054,127.0.0.1:8055,127.0.0.1:8053";
        let (master, mut agent) = connected(work.path(), &[flag]).await;
        agent.restart_by(WITH_RESOLV_CONF, &resolv_conf);
        master.wait_connected(2).await;
        let script = format!("{LOOKUP}; cat /etc/resolv.conf");
        let output = output_of(&master, work.path(), task("plain", &script)).await;
        assert_eq!(output, format!("{EXPECTED}nameserver {RESOLVER}\n"));

        let code = peer.run(|| {
            shell(&format!("ip route add {RESOLVER} via {HOST}"));
            let (socket, mut response) = (UdpSocket::bind((PEER, 0)).expect("a socket"), [0; 512]);
            socket.set_read_timeout(Some(DEADLINE)).expect("a timeout");
            socket
                .send_to(b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x05mesos\0\0\x01\0\x01", (RESOLVER, 53))
                .expect("sent");
            socket.recv(&mut response).expect("a response");
            response[3] & 0xf
        });
        assert_eq!(code, 5, "REFUSED");
    });
}
