//! Tests against a real registry. Requires root, busybox-static, docker-registry and skopeo.

use std::path::Path;
use std::process::{Command, Stdio};

use protocol::v1::TaskState::{TaskFailed, TaskFinished};
use serde_json::{Value, json};

use crate::images::{connected, without_command};
use crate::support::busybox::{BUSYBOX, image, is_available, save};
use crate::support::containers::{in_container, output};
use crate::support::layout::SKOPEO;
use crate::support::{free_port, poll, task};

const REGISTRY: &str = "/usr/bin/docker-registry";

/// A registry process that is killed on drop.
struct Registry(std::process::Child);

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Registry {
    /// Starts a registry with storage in `files` and the given authentication settings.
    fn start(files: &Path, auth: &Value) -> (Self, String) {
        let address = format!("127.0.0.1:{}", free_port());
        let config = json!({
            "version": 0.1,
            "storage": { "filesystem": { "rootdirectory": files.join("registry") } },
            "http": { "addr": address },
            "auth": auth,
            "compatibility": { "schema1": { "enabled": true } },
        });
        std::fs::write(files.join("config.yml"), config.to_string()).expect("written");
        let registry = Command::new(REGISTRY)
            .arg("serve")
            .arg(files.join("config.yml"))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        let registry = Self(registry.expect("a registry"));
        poll("the registry", || std::net::TcpStream::connect(&address).ok());
        (registry, address)
    }
}

/// Pushes the test image as `a/tiny:1`.
fn push(files: &Path, address: &str, flags: &[&str]) {
    let archive = files.join("tiny.tar");
    save(&archive, |_| ());
    let pushed = Command::new(SKOPEO)
        .args(["copy", "--insecure-policy", "--dest-tls-verify=false"])
        .args(flags)
        .arg(format!("docker-archive:{}", archive.display()))
        .arg(format!("docker://{address}/a/tiny:1"))
        .output()
        .expect("skopeo");
    assert!(pushed.status.success(), "{}", String::from_utf8_lossy(&pushed.stderr));
}

#[tokio::test(flavor = "multi_thread")]
async fn images_come_from_registries() {
    if !is_available(&[BUSYBOX, REGISTRY, SKOPEO]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let files = tempfile::tempdir().expect("a temporary directory");
    let (_registry, address) = Registry::start(files.path(), &json!({}));
    push(files.path(), &address, &[]);
    let (master, _agent) = connected(work.path(), &format!("http://{address}")).await;
    for (id, name) in [("plain", "a/tiny:1".to_owned()), ("named", format!("{address}/a/tiny:1"))] {
        master.launch(in_container(without_command(id, &[]), &image(&name))).await;
        master.wait_state(id, TaskFinished).await;
        assert_eq!(output(work.path(), id), "from cmd\n");
    }
    master.launch(in_container(task("moon", "true"), &image("a/moon"))).await;
    let status = master.wait_state("moon", TaskFailed).await;
    assert!(status.message().contains("404"), "{}", status.message());
}

/// Old images use manifest schema 1.
#[tokio::test(flavor = "multi_thread")]
async fn schema_1_images_can_be_pulled() {
    if !is_available(&[BUSYBOX, REGISTRY, SKOPEO]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let files = tempfile::tempdir().expect("a temporary directory");
    let (_registry, address) = Registry::start(files.path(), &json!({}));
    let digest = files.path().join("digest");
    push(
        files.path(),
        &address,
        &["--format=v2s1", "--digestfile", digest.to_str().expect("text")],
    );
    let digest = std::fs::read_to_string(digest).expect("a digest");
    let (master, _agent) = connected(work.path(), &format!("http://{address}")).await;
    let exact = format!("a/tiny@{digest}");
    for (id, name) in [("by-tag", "a/tiny:1"), ("by-digest", &exact)] {
        master.launch(in_container(without_command(id, &[]), &image(name))).await;
        master.wait_state(id, TaskFinished).await;
        assert_eq!(output(work.path(), id), "from cmd\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn private_registries_require_credentials() {
    if !is_available(&[BUSYBOX, REGISTRY, SKOPEO]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let files = tempfile::tempdir().expect("a temporary directory");
    // `me` with the password `secret`
    let users = "me:$2b$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a\n";
    std::fs::write(files.path().join("users"), users).expect("written");
    let auth = json!({ "htpasswd": { "realm": "r", "path": files.path().join("users") } });
    let (_registry, address) = Registry::start(files.path(), &auth);
    push(files.path(), &address, &["--dest-creds=me:secret"]);
    let (master, _agent) = connected(work.path(), &format!("http://{address}")).await;
    master.launch(in_container(without_command("stranger", &[]), &image("a/tiny:1"))).await;
    let status = master.wait_state("stranger", TaskFailed).await;
    assert!(status.message().contains("requires authentication"), "{}", status.message());
    let logins = format!(r#"{{"auths":{{"{address}":{{"username":"me","password":"secret"}}}}}}"#);
    let data = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, logins);
    let mut known = image("a/tiny:1");
    known["mesos"]["image"]["docker"]["config"] =
        json!({ "type": "VALUE", "value": { "data": data } });
    master.launch(in_container(without_command("known", &[]), &known)).await;
    master.wait_state("known", TaskFinished).await;
    assert_eq!(output(work.path(), "known"), "from cmd\n");
}
