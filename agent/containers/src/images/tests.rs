//! Pulls from a registry on loopback.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::Mutex;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;

use super::*;
use crate::download::digest_text;

/// Returns a store whose local registry directory does not exist.
pub(super) fn images(work_dir: &Path) -> Images {
    let flags = ImageFlags {
        docker_registry: "/nowhere".to_owned(),
        docker_config: None,
        docker_certs_dir: "/nowhere".into(),
        docker_insecure_registries: Vec::new(),
        image_gc_config: None,
        image_provisioner_backend: None,
    };
    let web = HttpClient::new(None, Duration::from_secs(60)).expect("certificates");
    Images::new(work_dir, flags, web).expect("created")
}

#[tokio::test]
async fn an_unresponsive_registry_does_not_block_other_pulls() {
    let work = tempfile::tempdir().expect("a temporary directory");
    let mut images = images(work.path());
    images.flags.docker_registry = "registry".to_owned();
    let registry = TcpListener::bind("127.0.0.1:0").expect("a port");
    let silent = format!("{}/image", registry.local_addr().expect("an address"));
    let get = |name| {
        images.get(
            ImageRequest {
                name,
                may_be_cached: true,
                logins: None,
                is_for_docker: false,
                owner: None,
            },
            "container",
        )
    };
    tokio::select! {
        biased;
        image = get(&silent) => panic!("{image:?}"),
        image = get("127.0.0.1:1/image") => {
            let why = image.expect_err("the port is closed").to_string();
            assert!(why.contains("cannot connect to the registry"), "{why}");
        }
    }
}

/// What a [`Registry`] does now.
#[derive(Default)]
struct Rules {
    /// The only password that it accepts.
    password: &'static str,
    is_limited: bool,
    /// Whether it lacks the layer that its image names.
    lacks_layer: bool,
    requests: usize,
}

/// Serves one private image under every name.
struct Registry {
    address: String,
    rules: Arc<Mutex<Rules>>,
}

impl Registry {
    fn start(password: &'static str) -> Self {
        let digest =
            |bytes: &[u8]| digest_text(&ring::digest::digest(&ring::digest::SHA256, bytes));
        let layer = vec![0; 1024];
        let config = json!({"rootfs": {"diff_ids": [digest(&layer)]}}).to_string().into_bytes();
        let part = |bytes: &[u8]| json!({"digest": digest(bytes), "size": bytes.len()});
        let manifest =
            json!({"config": part(&config), "layers": [part(&layer)]}).to_string().into_bytes();
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let rules = Arc::new(Mutex::new(Rules { password, ..Rules::default() }));
        let shared = Arc::clone(&rules);
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: String = lines.take_while(|it| !it.is_empty()).collect();
                let mut rules = shared.lock().expect("a lock");
                rules.requests += 1;
                let (status, body): (_, &[u8]) = if rules.is_limited {
                    ("429 X\r\nRetry-After: 3600", b"")
                } else if rules.lacks_layer && head.contains(&digest(&layer)) {
                    ("404 X", b"")
                } else if head.contains(&BASE64_STANDARD.encode(format!("me:{}", rules.password))) {
                    let blob = [&config, &layer].into_iter().find(|it| head.contains(&digest(it)));
                    ("200 X", blob.unwrap_or(&manifest))
                } else {
                    ("401 X\r\nWWW-Authenticate: Basic realm=\"r\"", b"")
                };
                let head = format!(
                    "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
                    body.len()
                );
                let _ = stream.write_all(&[head.as_bytes(), body].concat());
            }
        });
        Self { address, rules }
    }

    fn rules(&self) -> std::sync::MutexGuard<'_, Rules> {
        self.rules.lock().expect("a lock")
    }

    fn login(&self, password: &str) -> Vec<u8> {
        json!({"auths": {&self.address: {"username": "me", "password": password}}})
            .to_string()
            .into_bytes()
    }

    fn store(&self, work_dir: &Path) -> Images {
        let mut images = images(work_dir);
        images.flags.docker_registry = format!("http://{}", self.address);
        images
    }

    async fn get(
        &self,
        images: &Images,
        name: &str,
        owner: Option<&str>,
        password: &str,
    ) -> Result<Image, ImageError> {
        let login = self.login(password);
        let logins = (!password.is_empty()).then_some(&login[..]);
        let request =
            ImageRequest { name, may_be_cached: true, logins, is_for_docker: true, owner };
        images.get(request, "container").await
    }
}

#[tokio::test]
async fn a_stored_image_outlasts_its_login_only_for_its_owner() {
    let (work, registry) = (tempfile::tempdir().expect("a directory"), Registry::start("first"));
    let images = registry.store(work.path());
    let image = registry.get(&images, "a/app", Some("shop"), "first").await.expect("pulled");
    // A launch need not name an owner.
    registry.get(&images, "a/old", None, "first").await.expect("pulled");
    *registry.rules() = Rules { password: "nobody has it", ..Rules::default() };
    let pinned = format!("a/app@{}", image.manifest_digest.as_deref().expect("a digest"));
    for (name, password) in
        [("a/app", "second"), (&*pinned, "second"), ("a/old", "first"), ("a/old", "second")]
    {
        let found = registry.get(&images, name, Some("shop"), password).await.expect(name);
        assert_eq!(found.manifest_digest, image.manifest_digest);
    }
    assert_eq!(registry.rules().requests, 0);
    for (owner, password) in [(Some("blog"), "second"), (None, "second"), (None, "")] {
        for name in ["a/app", &*pinned] {
            let result = registry.get(&images, name, owner, password).await;
            assert!(matches!(result, Err(ImageError::Closed(_))), "{owner:?}: {result:?}");
        }
    }
}

#[tokio::test]
async fn a_digest_gives_no_access_to_a_layer_that_another_login_has_pulled() {
    let (work, registry) = (tempfile::tempdir().expect("a directory"), Registry::start("shop's"));
    let images = registry.store(work.path());
    let image = registry.get(&images, "shop/app", Some("shop"), "shop's").await.expect("pulled");
    *registry.rules() = Rules { password: "blog's", lacks_layer: true, ..Rules::default() };
    let error =
        registry.get(&images, "blog/app", Some("blog"), "blog's").await.expect_err("absent");
    assert!(error.to_string().contains("404"), "{error}");
    let next = registry.get(&images, "shop/app:2", Some("shop"), "blog's").await.expect("stored");
    assert_eq!(next.layers, image.layers);
}

#[tokio::test]
async fn an_expired_login_yields_to_that_of_the_agent() {
    let (work, registry) = (tempfile::tempdir().expect("a directory"), Registry::start("agent"));
    let (mut images, file) = (registry.store(work.path()), work.path().join("config.json"));
    fs::write(&file, registry.login("agent")).expect("written");
    images.flags.docker_config = Some(agent_config::images::DockerConfig::File(file));
    registry.get(&images, "a/app", Some("shop"), "expired").await.expect("pulled");
    registry.get(&images, "a/public", None, "").await.expect("pulled");
    registry.rules().requests = 0;
    registry.get(&images, "a/public", Some("shop"), "added later").await.expect("stored");
    assert_eq!(registry.rules().requests, 0);
}

#[tokio::test]
async fn retry_after_pauses_later_pulls_with_the_same_login() {
    let (work, registry) = (tempfile::tempdir().expect("a directory"), Registry::start("valid"));
    let images = registry.store(work.path());
    registry.rules().is_limited = true;
    registry.get(&images, "a/app:1", Some("shop"), "limited").await.expect_err("a limit");
    *registry.rules() = Rules { password: "valid", ..Rules::default() };
    for name in ["a/app:1", "a/app:2"] {
        let error =
            registry.get(&images, name, Some("shop"), "limited").await.expect_err("a pause");
        assert!(error.to_string().contains("asked for no requests until"), "{error}");
    }
    assert_eq!(registry.rules().requests, 0);
    registry.get(&images, "a/app:1", Some("blog"), "valid").await.expect("another login");
}

/// Serves an image with two layers. Sends `upper` for its upper layer, but only once the store in `work_dir` has extracted the lower one.
fn serve_layers(work_dir: &Path, upper: &'static [u8]) -> String {
    let digest = |bytes: &[u8]| digest_text(&ring::digest::digest(&ring::digest::SHA256, bytes));
    let ids = [digest(&[0; 1024]), digest(&[0; 2048])];
    let config = json!({"rootfs": {"diff_ids": ids}}).to_string();
    let parts = ids.clone().map(|it| json!({"digest": it, "size": 1}));
    let config_id = digest(config.as_bytes());
    let manifest = json!({"config": {"digest": config_id, "size": 1}, "layers": parts}).to_string();
    let (partial, lower) =
        (work_dir.join(IMAGES).join(PARTIAL), layer::name(&ids[0]).expect("a name"));
    let respond = Arc::new(move |head: String| -> Vec<u8> {
        if head.contains(&ids[1]) {
            let pulls = || fs::read_dir(&partial).into_iter().flatten().flatten();
            while !pulls().any(|it| it.path().join(&lower).exists()) {
                thread::sleep(Duration::from_millis(5));
            }
            upper.to_vec()
        } else if head.contains(&ids[0]) {
            vec![0; 1024]
        } else {
            if head.contains(&config_id) { &config } else { &manifest }.clone().into_bytes()
        }
    });
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = format!("http://{}", listener.local_addr().expect("an address"));
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let respond = Arc::clone(&respond);
            thread::spawn(move || {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let body = respond(lines.take_while(|it| !it.is_empty()).collect());
                let head = format!(
                    "HTTP/1.1 200 X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
                    body.len()
                );
                let _ = stream.write_all(&[head.as_bytes(), &body].concat());
            });
        }
    });
    address
}

#[tokio::test]
async fn a_layer_is_extracted_while_others_download_and_stored_only_if_all_are_intact() {
    for (upper, is_intact) in [(&[0; 2048][..], true), (&[0; 3072][..], false)] {
        let work = tempfile::tempdir().expect("a directory");
        let mut images = images(work.path());
        images.flags.docker_registry = serve_layers(work.path(), upper);
        let request = ImageRequest {
            name: "a/app",
            may_be_cached: true,
            logins: None,
            is_for_docker: true,
            owner: None,
        };
        let result = images.get(request, "container").await;
        let count = |directory: PathBuf| fs::read_dir(directory).expect("read").count();
        assert_eq!(
            (result.is_ok(), count(images.layers()) > 0),
            (is_intact, is_intact),
            "{result:?}"
        );
        assert!(is_intact || matches!(result, Err(ImageError::Layer { .. })), "{result:?}");
        assert_eq!(count(images.directory.join(PARTIAL)), 0);
    }
}
