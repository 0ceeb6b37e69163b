//! A coordinator and real nodes, which listen on several loopback addresses.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fmt::Write;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use http_body_util::{BodyExt, Full};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use images::api::Endpoint;
use images::{Agent, Coordinator, Error, Key, Node};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

const HOUR: Duration = Duration::from_secs(3600);

struct Host {
    agent: Agent,
    node: Node,
    directory: TempDir,
    _server: AbortOnDropHandle<()>,
}

impl Host {
    /// Starts the agent `id` on the host 127.0.0.`host`.
    async fn start(id: u32, host: u8) -> Self {
        let (directory, token) = (tempfile::tempdir().expect("a directory"), format!("token-{id}"));
        let node =
            Node::new(directory.path().join("pushed"), directory.path().join("partial"), None);
        let listener = TcpListener::bind(format!("127.0.0.{host}:0")).await.expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let shared = (node.clone(), token.clone());
        let server = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let shared = shared.clone();
                let service = service_fn(move |request| {
                    let (node, token) = shared.clone();
                    async move { Ok::<_, Infallible>(node.serve(request, Some(&token), || ()).await) }
                });
                tokio::spawn(
                    hyper::server::conn::http1::Builder::new()
                        .serve_connection(TokioIo::new(stream), service),
                );
            }
        });
        let endpoint = Endpoint { address, hostname: format!("agent{id}"), uses_tls: false };
        let agent = Agent { id, endpoint, token, is_leaving: false, free_mb: None };
        Self { agent, node, directory, _server: AbortOnDropHandle::new(server) }
    }

    fn path(&self, key: &Key) -> PathBuf {
        self.directory.path().join("pushed").join(key.to_string())
    }

    async fn fetch(&self, key: &Key, sources: &[images::api::Source]) -> Result<Vec<u8>, Error> {
        let destination = self.directory.path().join("fetched");
        let _ = fs::remove_file(&destination);
        self.node.fetch(key, sources, &destination).await?;
        Ok(fs::read(destination)?)
    }
}

async fn cluster(hosts: &[u8]) -> (Coordinator, Vec<Host>) {
    let mut all = Vec::new();
    for (id, host) in (1..).zip(hosts) {
        all.push(Host::start(id, *host).await);
    }
    (leader_of(&all).await, all)
}

async fn leader_of(hosts: &[Host]) -> Coordinator {
    let leader = Coordinator::new(16 << 20, None);
    leader.catch_up(agents(hosts)).await;
    leader
}

fn agents(hosts: &[Host]) -> Vec<Agent> {
    hosts.iter().map(|it| it.agent.clone()).collect()
}

fn key(namespace: &str, content: &[u8]) -> Key {
    let hash = ring::digest::digest(&ring::digest::SHA256, content);
    let digest = hash.as_ref().iter().fold("sha256:".to_owned(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("written");
        text
    });
    Key::new(namespace, &digest).expect("a key")
}

async fn upload(leader: &Coordinator, key: &Key, content: &[u8]) -> Result<(), Error> {
    let body = Full::new(content.to_vec().into()).map_err(|never| match never {}).boxed_unsync();
    leader.admit(key.clone(), content.len() as u64).await?.send(body).await
}

fn holders(hosts: &[Host], key: &Key) -> Vec<usize> {
    (0..hosts.len()).filter(|it| hosts[*it].path(key).exists()).collect()
}

/// A minute after `start`, takes all inventories, requests the deletion of every copy, and replaces the missing ones.
async fn settle(leader: &Coordinator, hosts: &[Host], wanted: &[&Key], start: Instant) {
    let now = start + Duration::from_secs(60);
    for (agent, _) in leader.census(agents(hosts), now).agents {
        leader.refresh(agent).await;
    }
    for blob in leader.census(agents(hosts), now).blobs {
        let copies = leader.copies(&[blob.key.clone()].into());
        leader.delete(copies, || wanted.iter().copied().cloned().collect(), now).await;
        if blob.is_short {
            leader.replicate(&blob.key).await;
        }
    }
}

#[tokio::test]
async fn every_blob_is_on_two_hosts_and_survives_the_loss_of_each_in_turn() {
    let (leader, mut hosts) = cluster(&[1, 1, 1, 2, 3]).await;
    let keys: Vec<Key> = (0..12).map(|it| key("shop", &[it])).collect();
    for (content, key) in (0..).zip(&keys) {
        upload(&leader, key, &[content]).await.expect("stored");
        assert_eq!((leader.status(&[key.clone()].into()), holders(&hosts, key).len()), ((1, 2), 2));
    }
    let (wanted, all): (Vec<&Key>, BTreeSet<Key>) =
        (keys.iter().collect(), keys.iter().cloned().collect());
    for remaining in [2, 1] {
        hosts.pop();
        // The leader is lost with the host.
        let leader = leader_of(&hosts).await;
        settle(&leader, &hosts, &wanted, Instant::now()).await;
        assert_eq!(leader.status(&all), (12, remaining));
        for (content, key) in (0..).zip(&keys) {
            assert!(holders(&hosts, key).len() >= 2);
            assert_eq!(hosts[0].fetch(key, &leader.sources(key, 0)).await, Ok(vec![content]));
        }
    }
}

#[tokio::test]
async fn a_drained_agent_is_replaced_before_it_leaves() {
    let ((leader, mut hosts), key) = (cluster(&[1, 2, 3, 4]).await, key("shop", b"a"));
    upload(&leader, &key, b"a").await.expect("stored");
    for index in holders(&hosts, &key) {
        hosts[index].agent.is_leaving = true;
    }
    settle(&leader, &hosts, &[&key], Instant::now()).await;
    settle(&leader, &hosts, &[&key], Instant::now()).await;
    assert_eq!(holders(&hosts, &key).len(), 3);
    assert!(hosts.iter().filter(|it| !it.agent.is_leaving).all(|it| it.path(&key).exists()));
}

#[tokio::test]
async fn a_corrupt_copy_is_not_used_and_is_replaced() {
    let ((leader, hosts), key) = (cluster(&[1, 2]).await, key("shop", b"a"));
    upload(&leader, &key, b"a").await.expect("stored");
    fs::write(hosts[0].path(&key), "b").expect("written");
    let reader = Host::start(9, 9).await;
    assert_eq!(reader.fetch(&key, &leader.sources(&key, 0)).await, Ok(b"a".to_vec()));
    while hosts[0].path(&key).exists() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    settle(&leader, &hosts, &[&key], Instant::now() + HOUR).await;
    assert_eq!(fs::read(hosts[0].path(&key)).expect("a copy"), b"a");
}

#[tokio::test]
async fn a_digest_gives_no_access_to_the_blob_of_another_namespace() {
    let ((leader, hosts), own, other) =
        (cluster(&[1, 2]).await, key("shop", b"a"), key("blog", b"a"));
    upload(&leader, &own, b"a").await.expect("stored");
    assert_eq!(
        leader.missing(&[own.clone(), other.clone()].into()).await,
        std::slice::from_ref(&other)
    );
    assert!(matches!(upload(&leader, &other, b"guess").await, Err(Error::Invalid(_))));
    assert!(matches!(upload(&leader, &own, b"replacement").await, Err(Error::Invalid(_))));
    assert!(hosts[0].fetch(&other, &[]).await.is_err() && holders(&hosts, &other).is_empty());
    let (reader, second) = (Host::start(9, 9).await, key("blog", b"b"));
    upload(&leader, &second, b"b").await.expect("stored");
    let denied = reader
        .fetch(&own, &leader.sources(&second, 0))
        .await
        .expect_err("a ticket for another blob");
    assert!(denied.to_string().contains("no ticket"), "{denied}");
    assert_eq!(reader.fetch(&own, &leader.sources(&own, 0)).await, Ok(b"a".to_vec()));
}

#[tokio::test]
async fn only_blobs_without_an_image_or_a_lease_are_deleted() {
    let (leader, hosts) = cluster(&[1, 2]).await;
    let [kept, removed, abandoned] = [b"a", b"b", b"c"].map(|it| key("shop", it));
    for (key, content) in [(&kept, b"a"), (&removed, b"b"), (&abandoned, b"c")] {
        upload(&leader, key, content).await.expect("stored");
    }
    leader.committed(&[kept.clone(), removed.clone()].into());
    let counts = || [&kept, &removed, &abandoned].map(|it| holders(&hosts, it).len());
    settle(&leader, &hosts, &[&kept], Instant::now()).await;
    assert_eq!(counts(), [2, 0, 2]);
    settle(&leader, &hosts, &[&kept], Instant::now() + HOUR * 2).await;
    assert_eq!(counts(), [2, 0, 0]);
}

#[tokio::test]
async fn uploads_are_limited_before_they_start() {
    let (leader, _hosts) = cluster(&[1]).await;
    let admit = |namespace, bytes| leader.admit(key(namespace, b"x"), bytes);
    assert!(matches!(admit("shop", u64::MAX).await, Err(Error::Limit(_))));
    let running = admit("shop", 15 << 20).await.expect("within the quota");
    upload(&leader, &key("shop", b"a"), b"a").await.expect("stored");
    assert!(matches!(admit("shop", 1).await, Err(Error::Limit(_))));
    assert!(admit("blog", 16 << 20).await.is_ok());
    drop(running);
    assert!(admit("shop", 15 << 20).await.is_ok());
    let without_agents = leader_of(&[]).await.admit(key("shop", b"a"), 1).await.map(drop);
    assert!(matches!(without_agents, Err(Error::Unavailable(_))));
}

#[tokio::test]
async fn an_agent_without_disk_space_takes_no_blob() {
    let ((leader, hosts), key) = (cluster(&[1]).await, key("shop", b"a"));
    upload(&leader, &key, b"a").await.expect("stored");
    let mut full = Host::start(9, 9).await;
    full.node = full.node.reserving(u64::MAX);
    assert!(matches!(full.fetch(&key, &leader.sources(&key, 0)).await, Err(Error::Full(_))));
    assert_eq!(holders(&hosts, &key), [0]);
}

#[test]
fn a_key_names_no_other_file() {
    let digest = key("a", b"").digest().to_owned();
    for (namespace, digest) in [
        ("..", &*digest),
        ("", &digest),
        ("a/b", &digest),
        ("a", "sha256:../b"),
        ("a", &digest[7..]),
    ] {
        assert!(Key::new(namespace, digest).is_err(), "{namespace} {digest}");
    }
    assert_eq!(images::REGISTRY, platform_state::images::REGISTRY);
    assert!(Key::new(platform_state::images::NO_NAMESPACE, &digest).is_ok());
}
