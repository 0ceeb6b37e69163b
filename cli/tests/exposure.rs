//! Tests whom the servers without authentication serve. Acting as another user requires root.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use nix::unistd::{Uid, geteuid, setfsuid};

use crate::support::{DEADLINE, Process, client, daemon, eventually, free_ports, mesolith, text};

const SUDOER: u32 = 61_001;
const STRANGER: u32 = 61_002;
const FLAG: &str = "--allow-unauthenticated";

/// Sends a request from a socket that belongs to `uid`, and returns the response. It is empty if there is none.
fn send(uid: u32, address: &str, line: &str, headers: &str) -> String {
    // This affects only the calling thread.
    let own = setfsuid(Uid::from_raw(uid));
    let connected = TcpStream::connect(address);
    setfsuid(own);
    let mut response = Vec::new();
    if let Ok(mut stream) = connected {
        let request = format!("{line} HTTP/1.1\r\n{headers}Connection: close\r\n\r\n");
        stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
        let _ = stream.write_all(request.as_bytes());
        let is_v0 = line.contains("/mesos.");
        let _ = stream.take(if is_v0 { 12 } else { u64::MAX }).read_to_end(&mut response);
    }
    text(&response)
}

fn status(uid: u32, address: &str, line: &str, headers: &str) -> u16 {
    send(uid, address, line, headers).get(9..12).and_then(|it| it.parse().ok()).unwrap_or_default()
}

/// Checks that a server admits only its own users and pages.
fn check_restricted(address: &str, path: &str) {
    let (line, host) = (format!("GET {path}"), "Host: localhost\r\n");
    eventually("the server responds", || status(0, address, &line, host) == 200);
    for page in [
        "Host: page.test\r\nAccept-Language: en\r\n",
        "Host: localhost\r\nSec-Fetch-Site: cross-site\r\n",
        "Host: localhost\r\nReferer: http://page.test/\r\n",
    ] {
        assert_eq!(status(0, address, &format!("{line}?jsonp=f"), page), 403, "{page}");
    }
    if geteuid().is_root() {
        assert_eq!(status(SUDOER, address, &line, host), 200);
        let response = send(STRANGER, address, &line, host);
        assert!(response.starts_with("HTTP/1.1 403") && response.contains(FLAG), "{response}");
    }
}

/// Starts a local cluster as `sudo` would, and returns the addresses of its master and agent.
fn local(dir: &Path, flags: &[&str]) -> (Process, [String; 2]) {
    let ports = free_ports();
    let mut command = mesolith(&["local", "--port", &ports[0], "--agent-port", &ports[1]]);
    command.args(flags).arg("--work-dir").arg(dir).env("SUDO_UID", SUDOER.to_string());
    (Process::spawn(&mut command), ports.map(|port| format!("127.0.0.1:{port}")))
}

#[test]
fn a_local_cluster_and_its_journal_serve_only_the_user_who_started_them() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (cluster, [master, agent]) = local(dir.path(), &[]);
    check_restricted(&master, "/state");
    check_restricted(&agent, "/state");
    let (v0, from) = ("POST /master/mesos.internal.X", "Libprocess-From: a@127.0.0.1:1\r\n");
    assert_eq!(status(0, &master, v0, from), 202);
    assert_eq!(status(0, &master, v0, &format!("{from}Origin: http://page.test\r\n")), 400);
    if geteuid().is_root() {
        assert_eq!(send(STRANGER, &master, v0, from), "");
        for path in ["quorum.Quorum/Append", "quorum.Quorum/Change", "agents.Agents/Session"] {
            let response = send(STRANGER, &master, &format!("POST /mesolith.{path}"), "");
            assert!(response.contains("Grpc-Status: 7"), "{response}");
        }
        assert_eq!(status(STRANGER, &master, "GET /backup", ""), 403);
        for address in [&master, &agent] {
            assert_eq!(status(STRANGER, address, "GET /health", ""), 200);
        }
    }
    let backup = dir.path().join("backup").display().to_string();
    client(&["backup", "create", &backup], &master).expect("a backup");
    drop(cluster);

    let address = format!("127.0.0.1:{}", free_ports::<1>()[0]);
    let mut ui = mesolith(&["replay", "ui", &backup, "--listen", &address]);
    let _ui = Process::spawn(ui.env("SUDO_UID", SUDOER.to_string()));
    check_restricted(&address, "/ui/api/status");
    let wide = mesolith(&["replay", "ui", &backup, "--listen", "192.0.2.1:0"]).output();
    assert!(text(&wide.expect("mesolith can be run").stderr).contains(FLAG));
}

#[test]
fn the_flag_admits_other_users_but_no_foreign_scripts() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (_cluster, addresses) = local(dir.path(), &[FLAG]);
    for address in &addresses {
        eventually("the daemon responds", || status(STRANGER, address, "GET /state", "") == 200);
        let script = "GET /state?jsonp=f";
        assert!(send(0, address, script, "").contains("Cross-Origin-Resource-Policy: same-site"));
        assert!(!send(0, address, "GET /health", "").contains("Cross-Origin"), "the UI probes it");
        assert_eq!(status(0, address, script, "Sec-Fetch-Site: cross-site\r\n"), 403);
    }
}

#[test]
fn the_default_address_is_loopback() {
    let (dir, ports) = (tempfile::tempdir().expect("a temporary directory"), free_ports::<2>());
    let master = format!("--master=127.0.0.1:{}", ports[0]);
    let mut daemons = Vec::new();
    for (words, port) in [&["master"][..], &["agent", &master]].into_iter().zip(&ports) {
        let mut command = mesolith(words);
        command.args(["--port", port, "--work-dir"]).arg(dir.path().join(port));
        daemons.push(Process::spawn(&mut command));
        let flags = || send(0, &format!("127.0.0.1:{port}"), "GET /flags", "");
        eventually("the daemon responds", || flags().contains(r#""ip":"127.0.0.1""#));
        // A listener on all addresses would accept this.
        TcpStream::connect(format!("127.0.0.2:{port}")).expect_err("refused");
    }
}

#[test]
fn a_master_does_not_silently_leave_its_recorded_address() {
    let (dir, [port]) = (tempfile::tempdir().expect("a temporary directory"), free_ports());
    let mut open = daemon("master", &port, dir.path());
    let open = Process::spawn(open.args([FLAG, "--hostname=node.test"]));
    let address = format!("127.0.0.1:{port}");
    eventually("the master leads", || status(0, &address, "GET /state", "") == 200);
    drop(open);
    let mut upgraded = mesolith(&["master", "--port", &port, "--work-dir"]);
    let output = upgraded.arg(dir.path().join(format!("master-{port}"))).output();
    let error = text(&output.expect("mesolith can be run").stderr);
    assert!(error.contains(&format!("node.test:{port} in the journal's quorum")), "{error}");
}

#[test]
fn check_names_the_flag() {
    let run = |command: &mut Command| {
        let output = command.output().expect("mesolith can be run");
        (output.status.success(), text(&output.stderr).contains(FLAG))
    };
    for (line, is_valid) in [
        ("master", true),
        ("master --ip=127.0.0.1", true),
        ("master --ip=0.0.0.0", false),
        ("master --advertise-ip=192.0.2.1", false),
        ("master --zk=zk://192.0.2.1/mesos", false),
        ("agent --master=localhost:5050", true),
        ("agent --master=localhost:5050 --ip=::", false),
        ("agent --master=192.0.2.1:5050", false),
    ] {
        let mut command = mesolith(&line.split(' ').collect::<Vec<_>>());
        command.args(["--check", "--work-dir=unused"]);
        assert_eq!(run(&mut command), (is_valid, true), "{line}");
        command.env("MESOLITH_ALLOW_UNAUTHENTICATED", "true");
        assert_eq!(run(&mut command), (true, false), "{line}");
    }
}
