//! End-to-end tests of a TLS-only cluster: three masters, an agent and the CLI.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Output;

use crate::support::{Process, daemon, eventually, free_ports, mesolith};

/// Processes that are killed when the test ends.
struct Cluster {
    processes: Vec<Process>,
    masters: String,
    dir: tempfile::TempDir,
    /// Extra flags of the masters and the agent.
    flags: &'static [&'static str],
}

/// Writes a self-signed certificate for 127.0.0.1 and its key.
fn certificate(dir: &Path) -> [PathBuf; 2] {
    let generated =
        rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let files = ["cert.pem", "key.pem"].map(|name| dir.join(name));
    std::fs::write(&files[0], generated.cert.pem()).expect("written");
    std::fs::write(&files[1], generated.signing_key.serialize_pem()).expect("written");
    files
}

impl Cluster {
    fn start(flags: &'static [&'static str]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let [certificate, key] = certificate(dir.path());
        let [first, second, third, agent] = &free_ports::<4>();
        let masters = [first, second, third].map(|port| format!("127.0.0.1:{port}")).join(",");
        let mut cluster = Self { processes: Vec::new(), masters, dir, flags };
        for port in [first, second, third] {
            cluster.spawn("master", port, &[&certificate, &key], "--masters");
        }
        cluster.spawn("agent", agent, &[&certificate, &key], "--master");
        cluster
    }

    fn spawn(&mut self, kind: &str, port: &str, [certificate, key]: &[&PathBuf; 2], list: &str) {
        let mut command = daemon(kind, port, self.dir.path());
        command.args([list, &self.masters]);
        command.arg("--log-dir").arg(self.dir.path().join("logs"));
        command.arg("--ssl-cert-file").arg(certificate).arg("--ssl-key-file").arg(key);
        command.arg("--ssl-ca-file").arg(certificate).args(self.flags);
        self.processes.push(Process::spawn(&mut command));
    }

    /// Repeats a command until it succeeds.
    fn eventually(&self, what: &str, mut attempt: impl FnMut(&Path) -> Output) {
        let certificate = self.dir.path().join("cert.pem");
        eventually(what, || attempt(&certificate).status.success());
    }

    /// Runs a client command that trusts this certificate.
    fn run(&self, words: &[&str], trusted: &Path) -> Output {
        let mut command = mesolith(words);
        command.args(["--master", &self.masters]).arg("--ssl-ca-file").arg(trusted);
        command.output().expect("mesolith can be run")
    }
}

fn check(output: &Output, stdout: &str) {
    let printed = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && printed.contains(stdout), "{printed}\n{stderr}");
}

#[test]
fn cluster_works_with_tls_only() {
    let cluster = Cluster::start(&[]);
    let certificate = cluster.dir.path().join("cert.pem");
    cluster.eventually("masters that find one another", |certificate| {
        cluster.run(&["quorum", "show"], certificate)
    });
    let mut execute = mesolith(&["execute", "--master", &cluster.masters, "--ssl-ca-file"]);
    let executed = execute.arg(&certificate).arg("echo sealed").output();
    check(&executed.expect("mesolith can be run"), "sealed\n");
    check(&cluster.run(&["task", "list", "--all"], &certificate), "TASK_FINISHED");
    for kind in ["master", "agent"] {
        let log = cluster.dir.path().join(format!("logs/mesolith-{kind}.log"));
        assert!(std::fs::read_to_string(&log).expect("a log").contains(" INFO "), "{kind}");
    }

    // A certificate from another CA is not trusted, and plaintext is rejected.
    let elsewhere = tempfile::tempdir().expect("a directory");
    let [foreign, _] = self::certificate(elsewhere.path());
    let rejected = cluster.run(&["agent", "list"], &foreign);
    let stderr = String::from_utf8_lossy(&rejected.stderr);
    assert!(!rejected.status.success() && stderr.contains("certificate"), "{stderr}");
    let first = cluster.masters.split(',').next().expect("a master");
    let mut plain = TcpStream::connect(first).expect("connected");
    plain.write_all(b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n").expect("written");
    let mut reply = Vec::new();
    let _ = plain.read_to_end(&mut reply);
    assert!(reply.is_empty(), "{}", String::from_utf8_lossy(&reply));
}

#[test]
fn cluster_can_require_client_certificates() {
    let cluster = Cluster::start(&["--ssl-require-client-cert"]);
    let certificate = cluster.dir.path().join("cert.pem");
    let key = cluster.dir.path().join("key.pem");
    cluster.eventually("a task", |certificate| {
        let mut execute = mesolith(&["execute", "--master", &cluster.masters, "--ssl-ca-file"]);
        execute.arg(certificate).arg("--ssl-cert-file").arg(certificate);
        execute.arg("--ssl-key-file").arg(&key).arg("true");
        execute.output().expect("mesolith can be run")
    });
    let rejected = cluster.run(&["agent", "list"], &certificate);
    let stderr = String::from_utf8_lossy(&rejected.stderr);
    assert!(
        !rejected.status.success() && stderr.to_lowercase().contains("certificate"),
        "{stderr}"
    );
}
