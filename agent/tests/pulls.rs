//! Tests of image pulls and fetches from unreliable or unusual servers.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use http::{HeaderValue, StatusCode};
use serde_json::json;
use tokio::sync::Barrier;

use crate::support::busybox::{BUSYBOX, image, is_available};
use crate::support::connected;
use crate::support::layout::{self, SKOPEO};
use crate::support::netns::shell;
use crate::support::outcome::{launch_error, of_image, output_of, with_uri};
use crate::support::server::{RecordedRequest, Server, redirect};

const ISOLATION: &str = "--isolation=filesystem/linux";

/// Starts a server whose handler also receives the number of requests for the path so far.
async fn counting(
    handler: impl Fn(&RecordedRequest, u32) -> Response + Send + Sync + 'static,
) -> Server {
    let counts = Mutex::new(HashMap::<String, u32>::new());
    Server::start("127.0.0.1", move |request| {
        let count = *counts
            .lock()
            .expect("counts")
            .entry(request.path.clone())
            .and_modify(|it| *it += 1)
            .or_insert(1);
        handler(request, count)
    })
    .await
}

/// Sends the first bytes of a body and then closes the connection.
fn interrupted(start: &[u8]) -> Response {
    let error = stream::once(async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        Err(std::io::Error::other("interrupted"))
    });
    Body::from_stream(stream::iter([Ok(start.to_vec())]).chain(error)).into_response()
}

/// Creates an image, and returns its manifest digest and a function that looks up request paths.
fn repository(directory: &Path) -> (String, impl Fn(&RecordedRequest) -> Vec<u8> + use<>) {
    let directory = directory.join("layout");
    let digest = layout::add(&directory, Some("1"), "pulled")["digest"]
        .as_str()
        .expect("a digest")
        .to_owned();
    (digest.clone(), move |request: &RecordedRequest| {
        let name = request.path.rsplit('/').next().filter(|it| *it != "1").unwrap_or(&digest);
        layout::blob(&directory, name).unwrap_or_default()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn pulls_are_retried_resumed_parallel_and_revalidated() {
    if !is_available(&[BUSYBOX, SKOPEO]) {
        return;
    }
    let [work, files] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let ((digest, content), all_layers) = (repository(files.path()), Arc::new(Barrier::new(3)));
    let server = counting(move |request, count| {
        let (body, all_layers) = (content(request), Arc::clone(&all_layers));
        match count {
            _ if request.path.ends_with("limited") => {
                let errors = json!({ "errors": [{ "message": "pull limit reached" }] }).to_string();
                (StatusCode::TOO_MANY_REQUESTS, [("retry-after", "3600")], errors).into_response()
            }
            _ if body.is_empty() => StatusCode::FORBIDDEN.into_response(),
            1 if body[0] == b'{' => StatusCode::SERVICE_UNAVAILABLE.into_response(),
            _ if body[0] == b'{' => {
                ([("docker-content-digest", digest.clone())], body).into_response()
            }
            1 => redirect(StatusCode::FOUND, "/expired?signature=x"),
            2 => interrupted(&body[..9]),
            _ if request.range.as_deref() != Some("bytes=9-") => {
                StatusCode::BAD_REQUEST.into_response()
            }
            _ => {
                let rest = stream::once(async move {
                    all_layers.wait().await;
                    std::io::Result::Ok(body[9..].to_vec())
                });
                (StatusCode::PARTIAL_CONTENT, Body::from_stream(rest)).into_response()
            }
        }
    })
    .await;
    let (master, _agent) = connected(work.path(), &[ISOLATION]).await;
    let mut fresh = image(&format!("{}/tiny:1", server.address));
    fresh["mesos"]["image"]["cached"] = json!(false);
    for id in ["first", "second"] {
        server.take_requests();
        assert_eq!(output_of(&master, work.path(), of_image(id, &fresh)).await, "pulled\n");
    }
    assert_eq!(
        server.take_requests().into_iter().map(|it| it.method).collect::<Vec<_>>(),
        ["HEAD"]
    );
    let error = launch_error(
        &master,
        of_image("limited", &image(&format!("{}/tiny:limited", server.address))),
    )
    .await;
    assert!(error.contains("429") && error.contains("pull limit reached"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_credential_helper_unlocks_a_nested_index() {
    if !is_available(&[BUSYBOX, SKOPEO]) {
        return;
    }
    let [work, files] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let (digest, content) = repository(files.path());
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let entry = |digest: &str, variant: &str| {
        let platform = json!({ "os": "linux", "architecture": architecture, "variant": variant });
        json!({ "digest": digest, "platform": platform })
    };
    let inner = json!({ "manifests": [{ "digest": "sha256:0" }, entry("sha256:0", "v4"), entry(&digest, "")] }).to_string();
    let inner_digest =
        format!("sha256:{}", &shell(&format!("printf %s '{inner}' | sha256sum"))[..64]);
    let server = Server::start("127.0.0.1", move |request| {
        match (request.path.as_str(), request.authorization.as_deref()) {
            ("/token?a=b&scope=repository%3Atiny%3Apull", Some("Basic YTpi")) => {
                r#"{"token":"t"}"#.into_response()
            }
            ("/v2/tiny/manifests/1", Some("Bearer t")) => {
                json!({ "manifests": [{ "digest": inner_digest }] }).to_string().into_response()
            }
            (path, Some("Bearer t")) if path.ends_with(&inner_digest) => {
                inner.clone().into_response()
            }
            (_, Some("Bearer t")) => content(request).into_response(),
            _ => (StatusCode::UNAUTHORIZED, [("www-authenticate", r#"Bearer realm="/token?a=b""#)])
                .into_response(),
        }
    })
    .await;
    let helper = format!(
        r#"[ "$1 $(cat)" = "get {}" ] && echo {{\"Username\":\"a\"\,\"Secret\":\"b\"}}"#,
        server.address
    );
    let program = files.path().join("docker-credential-test");
    shell(&format!("printf '#!/bin/sh\\n%s' '{helper}' > {0}; chmod +x {0}", program.display()));
    let config =
        format!("--docker_config={}", json!({ "credHelpers": { &server.address: "test" } }));
    let (master, mut agent) = connected(work.path(), &[ISOLATION, &config]).await;
    let name = image(&format!("{}/tiny:1", server.address));
    let error = launch_error(&master, of_image("missing", &name)).await;
    assert!(error.contains("docker-credential-test"), "{error}");
    agent.restart_by(r#"export PATH="$0:$PATH"; exec "$@""#, files.path());
    master.wait_connected(2).await;
    assert_eq!(output_of(&master, work.path(), of_image("found", &name)).await, "pulled\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn fetches_are_retried_and_keep_credentials_private() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let server = counting(|request, count| match (request.path.split_once('?'), count) {
        _ if request.authorization.as_deref() != Some("Basic dG9rZW46") => {
            StatusCode::UNAUTHORIZED.into_response()
        }
        (Some((_, host)), _) => {
            let location =
                HeaderValue::from_bytes(format!("http://{host}/é").as_bytes()).expect("a header");
            (StatusCode::FOUND, [("location", location)]).into_response()
        }
        (_, 1) => StatusCode::TOO_MANY_REQUESTS.into_response(),
        (_, 2) => interrupted(b"a longer first attempt"),
        _ => request.path.clone().into_response(),
    })
    .await;
    let (master, _agent) = connected(work.path(), &[]).await;
    let uri = format!("http://token@{0}/file?{0}", server.address);
    assert_eq!(
        output_of(&master, work.path(), with_uri("token", "cat file", &uri)).await,
        "/%C3%A9"
    );
    let uri = format!("http://me:secret@{}/file?key=secret", server.address);
    let error = launch_error(&master, with_uri("wrong", "true", &uri)).await;
    assert!(error.contains("401") && !error.contains("secret"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn official_images_come_from_the_first_working_mirror() {
    if !is_available(&[BUSYBOX, SKOPEO]) {
        return;
    }
    let files = tempfile::tempdir().expect("a temporary directory");
    let (_, content) = repository(files.path());
    let broken = Server::start("127.0.0.1", |_| StatusCode::NOT_FOUND.into_response()).await;
    let mirror = Server::start("127.0.0.1", move |request| {
        let is_official = request.path.starts_with("/v2/library/tiny/");
        if is_official {
            content(request).into_response()
        } else {
            StatusCode::NOT_FOUND.into_response()
        }
    })
    .await;
    let (first, second) = (&broken.address, &mirror.address);
    for flag in [
        format!("--docker_registry_mirrors=http://{first},http://{second}"),
        format!("--docker_registry=http://{second}"),
    ] {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (master, _agent) = connected(work.path(), &[ISOLATION, &flag]).await;
        assert_eq!(
            output_of(&master, work.path(), of_image("t", &image("tiny:1"))).await,
            "pulled\n"
        );
    }
    assert_eq!(broken.take_requests().len(), 1);
}

/// The registry hides one image from anonymous clients, limits their rate for another, and challenges only at `/v2/`.
#[tokio::test(flavor = "multi_thread")]
async fn a_docker_task_pulls_with_its_own_login_despite_a_registry_directory() {
    if !is_available(&[BUSYBOX, SKOPEO]) {
        return;
    }
    let [work, files] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let (_, content) = repository(files.path());
    let server = Server::start("127.0.0.1", move |request| {
        match (request.path.as_str(), request.authorization.as_deref()) {
            (_, Some("Basic YTpi")) => content(request).into_response(),
            ("/v2/", _) => {
                (StatusCode::UNAUTHORIZED, [("www-authenticate", "Basic realm=r")]).into_response()
            }
            (path, _) if path.starts_with("/v2/limited/") => {
                StatusCode::TOO_MANY_REQUESTS.into_response()
            }
            _ => StatusCode::NOT_FOUND.into_response(),
        }
    })
    .await;
    let (master, _agent) = connected(work.path(), &[ISOLATION, "--docker_registry=/none"]).await;
    let with_config = |id: &str, config: serde_json::Value| {
        let name = format!("{}/{id}:1", server.address);
        let container = json!({ "type": "DOCKER", "docker": { "image": name } });
        let file = files.path().join(".dockercfg");
        std::fs::write(&file, config.to_string()).expect("written");
        let mut task = of_image(id, &container);
        let uri = protocol::v1::command_info::Uri {
            value: file.display().to_string(),
            ..Default::default()
        };
        task.command.as_mut().expect("a command").uris = vec![uri];
        task
    };
    let error =
        launch_error(&master, with_config("helper", json!({ "credsStore": "vault" }))).await;
    assert!(error.contains("helpers in a task's Docker config are ignored"), "{error}");
    for id in ["hidden", "limited"] {
        server.take_requests();
        let login = with_config(id, json!({ server.address.clone(): { "auth": "YTpi" } }));
        assert_eq!(output_of(&master, work.path(), login).await, "pulled\n");
        let anonymous = server
            .take_requests()
            .into_iter()
            .filter(|it| it.authorization.is_none() && it.path != "/v2/");
        assert_eq!(anonymous.count(), 1, "{id}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_on_loopback_is_not_proxied() {
    if !is_available(&[BUSYBOX, SKOPEO]) {
        return;
    }
    let [work, files] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let (_, content) = repository(files.path());
    let server = Server::start("127.0.0.1", move |request| content(request).into_response()).await;
    let proxy = Server::start("127.0.0.1", |_| StatusCode::FORBIDDEN.into_response()).await;
    let (master, mut agent) = connected(work.path(), &[ISOLATION]).await;
    let script = r#"unset no_proxy NO_PROXY; export http_proxy="http://$0" HTTP_PROXY="http://$0"; exec "$@""#;
    agent.restart_by(script, Path::new(&proxy.address));
    master.wait_connected(2).await;
    let name = image(&format!("{}/tiny:1", server.address));
    assert_eq!(output_of(&master, work.path(), of_image("t", &name)).await, "pulled\n");
    assert_eq!(proxy.take_requests().len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn unused_images_make_way_for_a_pull() {
    if !is_available(&[BUSYBOX]) {
        return;
    }
    let (disk, images) =
        (crate::support::disk::Disk::mount("size=40m"), tempfile::tempdir().expect("a directory"));
    let work = disk.0.path().join("agent");
    // This backend shares no layers between images.
    let registry = format!("--docker_registry={}", images.path().display());
    let (master, _agent) =
        connected(&work, &[ISOLATION, &registry, "--image_provisioner_backend=bind"]).await;
    let image_bytes = std::fs::metadata(BUSYBOX).expect("busybox").len();
    let free = nix::sys::statvfs::statvfs(&work)
        .map(|it| it.blocks_available() * it.fragment_size())
        .expect("a disk");
    for version in 0..=free / image_bytes {
        crate::support::busybox::save_deep(
            &images.path().join(format!("tiny:{version}.tar")),
            version as usize,
        );
        let task = of_image(&version.to_string(), &image(&format!("tiny:{version}")));
        assert_eq!(output_of(&master, &work, task).await, "from cmd\n");
    }
}
