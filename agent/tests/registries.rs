//! Tests against an emulation of Docker Hub, with separate token and blob servers and multi-platform images. Requires
//! root, busybox-static and skopeo.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::StatusCode;
use http::header::WWW_AUTHENTICATE;
use protocol::v1::command_info::Uri;
use serde_json::{Value, json};

use crate::support;
use crate::support::busybox::{BUSYBOX, image, is_available};
use crate::support::layout::{self, SKOPEO};
use crate::support::outcome::{launch_error, of_image, output_of};
use crate::support::server::{RecordedRequest, Server, redirect};
use crate::support::{AgentProcess, FakeMaster};

const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const LOGIN: &str = "me:secret";
const HOST_ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };

/// Access rules of the emulated registry.
#[derive(Debug, Clone, Copy, Default)]
struct Rules {
    /// Whether tokens require [`LOGIN`].
    is_private: bool,
    /// Whether a token is valid for only one request.
    tokens_expire: bool,
}

/// The three servers. They hold `a/tiny:1` and `a/tiny:foreign`, which exists only for other architectures.
struct Hub {
    registry: Server,
    tokens: Server,
    store: Server,
    files: tempfile::TempDir,
}

impl Hub {
    async fn start(rules: Rules) -> Self {
        let files = tempfile::tempdir().expect("a temporary directory");
        let layout = files.path().join("layout");
        let store = Server::start("127.0.0.3", move |request| part(&layout, &request.path)).await;
        Self::with_store(rules, files, store).await
    }

    async fn with_store(rules: Rules, files: tempfile::TempDir, store: Server) -> Self {
        let valid = Arc::<Mutex<Vec<String>>>::default();
        let issued = Arc::clone(&valid);
        let tokens =
            Server::start("127.0.0.2", move |request| token(rules, &issued, request)).await;
        let layout = files.path().join("layout");
        let front = Front {
            rules,
            valid,
            manifest: layout::add(&layout, Some("1"), "for this machine"),
            layout,
            tokens: tokens.address.clone(),
            store: store.address.clone(),
        };
        let registry = Server::start("127.0.0.1", move |request| front.respond(request)).await;
        Self { registry, tokens, store, files }
    }

    async fn connected(&self, work: &Path, more: &[&str]) -> (FakeMaster, AgentProcess) {
        let registry = format!("--docker_registry=http://{}", self.registry.address);
        support::connected(work, &[&["--isolation=filesystem/linux", &registry], more].concat())
            .await
    }

    /// Returns a Docker config file as `docker login` writes it.
    fn logins(&self, login: &str) -> String {
        let login = json!({ "auth": BASE64_STANDARD.encode(login) });
        json!({ "auths": { &self.registry.address: login } }).to_string()
    }
}

/// The registry API server.
struct Front {
    rules: Rules,
    /// Valid `Authorization` header values.
    valid: Arc<Mutex<Vec<String>>>,
    layout: PathBuf,
    manifest: Value,
    tokens: String,
    store: String,
}

impl Front {
    fn respond(&self, request: &RecordedRequest) -> Response {
        let mut valid = self.valid.lock().expect("tokens");
        if !request.authorization.as_ref().is_some_and(|pass| valid.contains(pass)) {
            return challenge(&self.tokens);
        }
        if self.rules.tokens_expire {
            valid.clear();
        }
        match request.path.strip_prefix("/v2/a/tiny/").and_then(|rest| rest.split_once('/')) {
            Some(("manifests", "1")) if request.accept.contains(INDEX) => {
                self.index(HOST_ARCHITECTURE)
            }
            Some(("manifests", "foreign")) => self.index("mips64le"),
            Some(("manifests", digest)) => part(&self.layout, digest),
            Some(("blobs", digest)) => {
                let location = format!("http://{}/{digest}?signature=a%2Fb", self.store);
                redirect(StatusCode::TEMPORARY_REDIRECT, &location)
            }
            _ => StatusCode::NOT_FOUND.into_response(),
        }
    }

    /// Returns an image index in which only the Linux entry for `architecture` exists.
    fn index(&self, architecture: &str) -> Response {
        let other = |architecture: &str, os: &str| {
            let platform = json!({ "architecture": architecture, "os": os });
            json!({ "digest": format!("sha256:{}", "0".repeat(64)), "platform": platform })
        };
        let mut real = self.manifest.clone();
        real["platform"] = json!({ "architecture": architecture, "os": "linux" });
        let images = [
            other("s390x", "linux"),
            other(HOST_ARCHITECTURE, "windows"),
            real,
            other("unknown", "unknown"),
        ];
        let index = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": images });
        index.to_string().into_response()
    }
}

/// Returns a bearer challenge that names the token server.
fn challenge(server: &str) -> Response {
    let realm = format!("http://{server}/token");
    let text = format!(r#"Bearer realm="{realm}",service="hub",scope="repository:a/tiny:pull""#);
    (StatusCode::UNAUTHORIZED, [(WWW_AUTHENTICATE, text)]).into_response()
}

fn token(rules: Rules, valid: &Mutex<Vec<String>>, request: &RecordedRequest) -> Response {
    if request.path != "/token?service=hub&scope=repository%3Aa%2Ftiny%3Apull" {
        return StatusCode::BAD_REQUEST.into_response();
    }
    let login = format!("Basic {}", BASE64_STANDARD.encode(LOGIN));
    if request.authorization != rules.is_private.then_some(login) {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    let token = uuid::Uuid::new_v4().to_string();
    valid.lock().expect("tokens").push(format!("Bearer {token}"));
    // Registries use either field name.
    let name = if rules.tokens_expire { "access_token" } else { "token" };
    json!({ name: token, "expires_in": 300 }).to_string().into_response()
}

fn part(layout: &Path, path: &str) -> Response {
    let digest = path.trim_start_matches('/').split('?').next().unwrap_or_default();
    layout::blob(layout, digest).ok_or(StatusCode::NOT_FOUND).into_response()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_anonymous_pull_gets_a_token_and_the_host_platform() {
    if !is_available(&[BUSYBOX, SKOPEO]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let hub = Hub::start(Rules::default()).await;
    let (master, _agent) = hub.connected(work.path(), &[]).await;
    let stdout = output_of(&master, work.path(), of_image("t", &image("a/tiny:1"))).await;
    assert_eq!(stdout, "for this machine\n");
    assert_eq!(hub.tokens.take_requests().len(), 1, "one token is enough");
    let stored = hub.store.take_requests();
    assert_eq!(stored.len(), 4, "the config and three layers: {stored:?}");
    for request in stored {
        assert!(request.path.ends_with("?signature=a%2Fb"), "{request:?}");
        assert_eq!(request.authorization, None, "the token is for the registry alone");
    }
    let cause = launch_error(&master, of_image("foreign", &image("a/tiny:foreign"))).await;
    assert!(cause.contains(&format!("no manifest for linux/{HOST_ARCHITECTURE}")), "{cause}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_that_expires_during_a_pull_is_renewed() {
    if !is_available(&[BUSYBOX, SKOPEO]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let hub = Hub::start(Rules { is_private: true, tokens_expire: true }).await;
    let logins = format!("--docker_config={}", hub.logins(LOGIN));
    let (master, _agent) = hub.connected(work.path(), &[&logins]).await;
    let stdout = output_of(&master, work.path(), of_image("t", &image("a/tiny:1"))).await;
    assert_eq!(stdout, "for this machine\n");
    assert_eq!(hub.tokens.take_requests().len(), 6, "for the list, the image and its four parts");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_docker_config_is_reread_for_each_pull() {
    if !is_available(&[BUSYBOX, SKOPEO]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let hub = Hub::start(Rules { is_private: true, ..Rules::default() }).await;
    let file = hub.files.path().join("config.json");
    let elsewhere = hub.logins(LOGIN).replace(&hub.registry.address, "r.example");
    std::fs::write(&file, &elsewhere).expect("written");
    let flag = format!("--docker_config={}", file.display());
    let (master, _agent) = hub.connected(work.path(), &[&flag]).await;
    for (id, logins) in [("elsewhere", elsewhere), ("wrong", hub.logins("me:guess"))] {
        std::fs::write(&file, logins).expect("written");
        let cause = launch_error(&master, of_image(id, &image("a/tiny:1"))).await;
        assert!(cause.contains("returned 401 Unauthorized for the token request"), "{cause}");
    }
    std::fs::write(&file, hub.logins(LOGIN)).expect("written");
    let stdout = output_of(&master, work.path(), of_image("right", &image("a/tiny:1"))).await;
    assert_eq!(stdout, "for this machine\n");
    let stored = hub.store.take_requests();
    assert!(stored.iter().all(|request| request.authorization.is_none()), "{stored:?}");
}

/// Otherwise the blob server could name any token server and collect the password.
#[tokio::test(flavor = "multi_thread")]
async fn challenges_from_the_blob_server_are_ignored() {
    if !is_available(&[BUSYBOX, SKOPEO]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let files = tempfile::tempdir().expect("a temporary directory");
    let intruder = Server::start("127.0.0.4", |_| r#"{"token":"thanks"}"#.into_response()).await;
    let address = intruder.address.clone();
    let store = Server::start("127.0.0.3", move |_| challenge(&address)).await;
    let hub = Hub::with_store(Rules { is_private: true, ..Rules::default() }, files, store).await;
    let logins = format!("--docker_config={}", hub.logins(LOGIN));
    let (master, _agent) = hub.connected(work.path(), &[&logins]).await;
    let cause = launch_error(&master, of_image("t", &image("a/tiny:1"))).await;
    let stolen = intruder.take_requests();
    assert!(stolen.is_empty(), "{stolen:?}");
    assert!(cause.contains("401") && cause.contains(&hub.store.address), "{cause}");
}

#[tokio::test(flavor = "multi_thread")]
async fn cached_layers_are_not_fetched_again() {
    if !is_available(&[BUSYBOX, SKOPEO]) {
        return;
    }
    // The config blob is always fetched. One of the three layers is hidden by an opaque whiteout, so the overlay
    // backend does not store it.
    for (backend, again) in [("overlay", 2), ("copy", 1)] {
        let work = tempfile::tempdir().expect("a temporary directory");
        let hub = Hub::start(Rules::default()).await;
        let backend = format!("--image_provisioner_backend={backend}");
        let (master, _agent) = hub.connected(work.path(), &[&backend]).await;
        let mut fresh = image("a/tiny:1");
        fresh["mesos"]["image"]["cached"] = json!(false);
        for (id, parts) in [("first", 4), ("second", again)] {
            assert_eq!(
                output_of(&master, work.path(), of_image(id, &fresh)).await,
                "for this machine\n"
            );
            assert_eq!(hub.store.take_requests().len(), parts, "{backend} {id}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn task_credentials_take_precedence_over_agent_credentials() {
    if !is_available(&[BUSYBOX, SKOPEO]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let hub = Hub::start(Rules { is_private: true, ..Rules::default() }).await;
    let logins = format!("--docker_config={}", hub.logins(LOGIN));
    let (master, _agent) = hub.connected(work.path(), &[&logins]).await;
    let with = |id, logins: String| {
        let (mut image, data) = (image("a/tiny:1"), BASE64_STANDARD.encode(logins));
        image["mesos"]["image"]["docker"]["config"] =
            json!({ "type": "VALUE", "value": { "data": data } });
        of_image(id, &image)
    };
    assert!(launch_error(&master, with("wrong", hub.logins("me:guess"))).await.contains("401"));
    let elsewhere = hub.logins("me:guess").replace(&hub.registry.address, "r.example");
    assert_eq!(
        output_of(&master, work.path(), with("other", elsewhere)).await,
        "for this machine\n"
    );
}

/// This is how Marathon users pass registry credentials.
#[tokio::test(flavor = "multi_thread")]
async fn a_docker_config_can_be_fetched_as_a_uri() {
    if !is_available(&[BUSYBOX, SKOPEO]) {
        return;
    }
    let work = tempfile::tempdir().expect("a temporary directory");
    let hub = Hub::start(Rules { is_private: true, ..Rules::default() }).await;
    let (master, _agent) = hub.connected(work.path(), &[]).await;
    let (files, logins) = (hub.files.path(), hub.logins(LOGIN));
    std::fs::set_permissions(files, PermissionsExt::from_mode(0o755)).expect("chmod");
    std::fs::write(files.join("others"), &logins).expect("written");
    let write_archive = |name: &str, kind, content: &str| {
        let mut archive =
            tar::Builder::new(std::fs::File::create(files.join(name)).expect("created"));
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(0o600);
        header.set_size(content.len() as u64);
        header.set_link_name(files.join("others")).expect("a short name");
        archive
            .append_data(&mut header, ".docker/config.json", content.as_bytes())
            .expect("archived");
    };
    write_archive("link.tar", tar::EntryType::Symlink, "");
    write_archive("docker.tar", tar::EntryType::Regular, &logins);
    let with = |id, names: [&str; 2]| {
        let mut task =
            of_image(id, &json!({ "type": "DOCKER", "docker": { "image": "a/tiny:1" } }));
        let command = task.command.as_mut().expect("a command");
        let uri = |name| Uri { value: files.join(name).display().to_string(), ..Uri::default() };
        (command.uris, command.user) = (names.map(uri).to_vec(), Some("nobody".to_owned()));
        task
    };
    let cause = launch_error(&master, with("link", ["others", "link.tar"])).await;
    assert!(cause.contains("401"), "{cause}");
    let zeros = || futures::stream::repeat_with(|| Ok::<_, std::io::Error>(vec![0; 1 << 16]));
    let endless =
        Server::start("127.0.0.1", move |_| Body::from_stream(zeros()).into_response()).await;
    let mut task = with("endless", ["others", "others"]);
    task.command.as_mut().expect("a command").uris[0].value =
        format!("http://{}/a", endless.address);
    let cause = launch_error(&master, task).await;
    assert!(cause.contains("401"), "the fetch is aborted long before the disk is full: {cause}");
    let stdout = output_of(&master, work.path(), with("own", ["others", "docker.tar"])).await;
    assert_eq!(stdout, "for this machine\n");
    let left = std::fs::read_dir(work.path().join("images/partial")).expect("a directory");
    assert_eq!(left.count(), 0);
    let old: Value = serde_json::from_str(&logins).expect("JSON");
    std::fs::write(files.join(".dockercfg"), old["auths"].to_string()).expect("written");
    let empty = tempfile::tempdir().expect("a temporary directory");
    let (master, _agent) = hub.connected(empty.path(), &[]).await;
    let stdout = output_of(&master, empty.path(), with("old", ["others", ".dockercfg"])).await;
    assert_eq!(stdout, "for this machine\n");
}
