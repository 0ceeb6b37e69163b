//! Tests the `/events` stream.

use http_body_util::BodyExt;
use hyper::body::Incoming;
use journal::testing::{damage, files};
use serde_json::Value;

use crate::world;
use crate::world::agent::{Agent, hello};
use crate::world::scheduler::{Scheduler, info};
use crate::world::{Cluster, DEADLINE, http};

/// A subscriber of `/events`.
struct Listener {
    body: Incoming,
    text: String,
}

impl Listener {
    async fn open(address: &str, path: &str) -> Self {
        let request = http::request("GET", path, &[("accept-encoding", "gzip")], "");
        let response = http::open(address, request).await.expect("a response");
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()["content-type"], "application/x-ndjson");
        Self { body: response.into_body(), text: String::new() }
    }

    /// Returns the next event, skipping heartbeats.
    async fn next(&mut self) -> Value {
        loop {
            if let Some(end) = self.text.find('\n') {
                let event: Value = serde_json::from_str(&self.text[..end]).expect("JSON");
                self.text.drain(..=end);
                if event["event"] != "Heartbeat" {
                    return event;
                }
                continue;
            }
            let frame = tokio::time::timeout(DEADLINE, self.body.frame()).await;
            let frame = frame.expect("an event in time").expect("more").expect("a frame");
            let bytes = frame.into_data().expect("data");
            self.text.push_str(std::str::from_utf8(&bytes).expect("text"));
        }
    }

    /// Returns the events up to and including the first with this name.
    async fn until(&mut self, name: &str) -> Vec<Value> {
        let mut events = Vec::new();
        while events.last().is_none_or(|event: &Value| event["event"] != name) {
            events.push(self.next().await);
        }
        events
    }
}

fn names(events: &[Value]) -> Vec<&str> {
    events.iter().filter_map(|event| event["event"].as_str()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_master_streams_events_from_any_index() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let expected = ["FrameworkSubscribed", "AgentRegistered", "OffersMade", "AgentGone"];
    let path = format!("/events?event={}", expected.join(","));
    let mut live = Listener::open(&leader, &path).await;
    let mut scheduler = Scheduler::subscribe(&leader, info("f")).await;
    let agent = Agent::connect(&leader, hello("cpus:4;mem:1024")).await;
    scheduler.offer().await;
    let gone = serde_json::json!({"type": "MARK_AGENT_GONE",
        "mark_agent_gone": {"agent_id": {"value": agent.id}}});
    assert_eq!(world::scheduler::operator(&leader, &gone).await.status, 200);
    let received = live.until("AgentGone").await;
    assert_eq!(names(&received), expected);
    assert_eq!(received[3]["agent_id"], agent.id.as_str());
    let after = received[1]["index"].as_u64().expect("an index") + 1;

    for master in cluster.masters.iter().map(|it| it.address.clone()).collect::<Vec<_>>() {
        let mut past = Listener::open(&master, "/events?from=1").await;
        let mut all = past.until("AgentGone").await;
        assert_eq!(all[0]["event"], "LeaderElected");
        let of_elections = ["LeaderElected", "FeatureLevelRaised", "EpochStarted"];
        all.retain(|event| of_elections.iter().all(|name| event["event"] != *name));
        assert_eq!(all, received);
        let path = format!("/events?from={after}&event=AgentGone,LeaderElected");
        let mut some = Listener::open(&master, &path).await;
        assert_eq!(some.next().await, received[3]);
    }

    let follower = cluster.masters.iter().map(|it| &it.address).find(|it| **it != leader);
    let mut other = Listener::open(follower.expect("one"), "/events?event=LeaderElected").await;
    cluster.stop(&leader).await;
    let elected = other.next().await;
    assert!(elected["term"].as_u64() > received[0]["term"].as_u64(), "{elected}");
}

/// One master's segments are corrupted or deleted while it runs, and its peers have intact copies.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reading_history_repairs_corrupt_segments() {
    let small = ["--journal-segment-bytes=1000"];
    let cluster = Cluster::start_with(3, &small).await;
    let leader = cluster.leader().await;
    let master = &cluster.masters[0];
    let closed = || files(master.dir(), "history-");
    let mut frameworks = Vec::new();
    while closed().len() < 7 {
        frameworks.push(Scheduler::subscribe(&leader, info("f")).await.framework_id);
    }
    let corrupt = || {
        let closed = closed();
        closed[1..4].iter().for_each(|path| drop(damage(path)));
        std::fs::remove_file(&closed[4]).expect("removed");
    };
    corrupt();
    let path = "/events?from=0&event=FrameworkSubscribed";
    // The subscribers read concurrently.
    let mut listeners = Vec::new();
    for _ in 0..3 {
        listeners.push(Listener::open(&master.address, path).await);
    }
    for listener in &mut listeners {
        for id in &frameworks {
            assert_eq!(listener.next().await["framework_id"], id.as_str());
        }
    }
    corrupt();
    let mut stream = Scheduler::watch_after(&master.address, "1").await;
    let mut added = 0;
    while added < frameworks.len() {
        let event = stream.next().await.expect("the stream stays open");
        added += usize::from(event["type"] == "FRAMEWORK_ADDED");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_queries_are_rejected_and_subscribers_are_limited() {
    let flags = ["--max-operator-event-stream-subscribers=1"];
    let cluster = Cluster::start_with(1, &flags).await;
    let address = cluster.leader().await;
    for (path, status) in [("/events?from=x", 400), ("/events?event=X", 400)] {
        assert_eq!(http::get(&address, path).await.status, status, "{path}");
    }
    let first = Listener::open(&address, "/events").await;
    assert_eq!(http::get(&address, "/events").await.status, 503);
    drop(first);
}
