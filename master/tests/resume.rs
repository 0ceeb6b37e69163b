//! Tests resumable operator subscriptions.

use std::path::Path;
use std::time::Instant;

use serde_json::{Value, json};

use crate::world;
use crate::world::Cluster;
use crate::world::agent::{Agent, hello};
use crate::world::http::{request, send};
use crate::world::scheduler::{Scheduler, info};

/// Returns the next event, skipping heartbeats.
async fn next(stream: &mut Scheduler) -> Value {
    loop {
        let event = stream.next().await.expect("the stream stays open");
        if event["type"] != "HEARTBEAT" {
            return event;
        }
    }
}

/// Returns the events after SUBSCRIBED, up to and including the first of this type.
async fn until(stream: &mut Scheduler, r#type: &str) -> Vec<Value> {
    assert_eq!(next(stream).await["type"], "SUBSCRIBED");
    let mut events = Vec::new();
    while events.last().is_none_or(|event: &Value| event["type"] != r#type) {
        events.push(next(stream).await);
    }
    events
}

fn position(event: &Value) -> &str {
    event["position"].as_str().unwrap_or_else(|| panic!("no position: {event}"))
}

async fn launch_two(scheduler: &mut Scheduler) {
    let offer = scheduler.offer().await;
    let cpus = json!([{"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}}]);
    let task = |id: &str| {
        json!({"name": id, "task_id": {"value": id}, "agent_id": offer["agent_id"],
            "command": {"value": "true"}, "resources": cpus})
    };
    let launch = json!({"type": "LAUNCH", "launch": {"task_infos": [task("a"), task("b")]}});
    let accept = json!({"offer_ids": [offer["id"]], "operations": [launch]});
    scheduler.accepted(json!({"type": "ACCEPT", "accept": accept})).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_stream_has_no_gaps_or_duplicates() {
    let mut cluster = Cluster::start(3).await;
    let first = cluster.leader().await;
    let follower = cluster.masters.iter().map(|it| it.address.clone()).find(|it| *it != first);
    let mut steady = Scheduler::watch_after(&follower.expect("one"), "0").await;
    let mut plain = Scheduler::watch(&first).await;
    let mut broken = Scheduler::watch_after(&first, "0").await;

    let mut scheduler = Scheduler::subscribe(&first, info("f")).await;
    let _agent = Agent::connect(&first, hello("cpus:4;mem:1024")).await;
    launch_two(&mut scheduler).await;
    // The stream breaks between two events of one entry.
    let mut resumed = until(&mut broken, "TASK_ADDED").await;
    drop(broken);
    let v1 = until(&mut plain, "TASK_ADDED").await;

    cluster.stop(&first).await;
    let second = cluster.leader().await;
    let torn = Scheduler::subscribe(&second, info("g")).await;
    let end =
        json!({"type": "TEARDOWN", "teardown": {"framework_id": {"value": torn.framework_id}}});
    assert_eq!(world::scheduler::operator(&second, &end).await.status, 200);

    let all = until(&mut steady, "FRAMEWORK_REMOVED").await;
    for master in cluster.masters.iter().map(|it| it.address.clone()) {
        for lost in 0..all.len() - 1 {
            let mut stream = Scheduler::watch_after(&master, position(&all[lost])).await;
            assert_eq!(until(&mut stream, "FRAMEWORK_REMOVED").await, all[lost + 1..]);
        }
    }
    let last = position(resumed.last().expect("a task")).to_owned();
    assert!(last.ends_with(".1"), "{last}");
    let mut back = Scheduler::watch_after(&second, &last).await;
    resumed.extend(until(&mut back, "FRAMEWORK_REMOVED").await);
    assert_eq!(resumed, all);

    let mut stripped = all[..v1.len()].to_vec();
    for event in &mut stripped {
        event.as_object_mut().expect("an object").remove("position").expect("a position");
    }
    assert_eq!(stripped, v1, "the same as on v1's own stream");
}

/// Flags that close segments and take snapshots frequently.
const SMALL: [&str; 3] =
    ["--journal-segment-bytes=1000", "--journal-snapshot-entries=5", "--journal-snapshot-bytes=1"];

/// Commits one entry.
async fn weigh(address: &str, weight: usize) {
    let infos = json!([{"role": "a", "weight": weight}]);
    let call = json!({"type": "UPDATE_WEIGHTS", "update_weights": {"weight_infos": infos}});
    assert_eq!(world::scheduler::operator(address, &call).await.status, 200);
}

/// Returns the status codes of an operator SUBSCRIBE and of `/events` from this position.
async fn resumed(address: &str, after: &str) -> [u16; 2] {
    let headers = [("content-type", "application/json"), ("mesolith-after", after)];
    let resume = request("POST", "/api/v1", &headers, r#"{"type":"SUBSCRIBE"}"#);
    let events = request("GET", &format!("/events?from={after}"), &[], "");
    let resume = world::http::open(address, resume).await.expect("a response").status();
    let events = world::http::open(address, events).await.expect("a response").status();
    [resume, events].map(|status| status.as_u16())
}

fn has_snapshot_after(cluster: &Cluster, index: u64) -> bool {
    let dir = cluster.masters[0].dir();
    let threshold = dir.join(format!("snapshot-{index:020}"));
    let is_complete = |path: &Path| path.extension().is_some_and(|it| it == "snap");
    journal::testing::files(dir, "snapshot-").iter().any(|it| is_complete(it) && *it > threshold)
}

/// Checks that a stream from position 0 starts at the oldest retained state, and returns its position.
async fn check_oldest_position(address: &str) -> String {
    let mut stream = Scheduler::watch_after(address, "0").await;
    let begin = position(&next(&mut stream).await).to_owned();
    assert!(begin.parse::<u64>().expect("an index") > 1, "{begin}");
    let _scheduler = Scheduler::subscribe(address, info("f")).await;
    assert_eq!(next(&mut stream).await["type"], "FRAMEWORK_ADDED");
    begin
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn position_zero_is_the_oldest_retained_entry() {
    let cluster = Cluster::start_with(1, &[&SMALL[..], &["--journal-max-bytes=1"]].concat()).await;
    let address = cluster.leader().await;
    let deadline = Instant::now() + world::DEADLINE;
    let mut weight = 0;
    while weight == 0 || resumed(&address, "1").await[0] == 200 {
        weight += 1;
        weigh(&address, weight).await;
        assert!(Instant::now() < deadline, "nothing has left the history");
    }
    check_oldest_position(&address).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_segment_is_treated_as_pruned() {
    let mut cluster = Cluster::start_with(1, &SMALL).await;
    let address = cluster.leader().await;
    for weight in 1..200 {
        weigh(&address, weight).await;
        if weight == 60 {
            // Snapshots are taken in the background, and the history restarts at the first one after the gap.
            world::eventually("a snapshot", || async { has_snapshot_after(&cluster, 50) }).await;
        }
    }
    assert_eq!(resumed(&address, "1").await, [200; 2]);
    let lose = |dir: &Path| {
        let closed = journal::testing::files(dir, "history-");
        std::fs::remove_file(&closed[1]).expect("several are closed");
    };
    lose(cluster.masters[0].dir());
    check_oldest_position(&address).await;
    cluster.restart(&SMALL, |_| ()).await;
    let address = cluster.leader().await;
    assert_eq!(resumed(&address, "1").await, [404; 2]);
    let begin = check_oldest_position(&address).await;
    assert!(begin.parse::<u64>().expect("an index") < 100, "{begin}: newer entries are retained");
    let first = begin.parse::<u64>().expect("an index") + 1;
    assert_eq!(resumed(&address, &first.to_string()).await, [200; 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_and_future_positions_are_rejected() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let check = async |call: &str, after: &str, status: u16, expected: &str| {
        let headers = [
            ("content-type", "application/json"),
            ("mesolith-after", after),
            ("mesolith-wait", "0secs"),
        ];
        let body = format!(r#"{{"type":"{call}"}}"#);
        let response = send(&address, request("POST", "/api/v1", &headers, body)).await;
        assert_eq!(response.status, status, "{call} after {after}");
        assert!(response.text().contains(expected), "{}", response.text());
    };
    check("SUBSCRIBE", "soon", 400, "not a valid 'Mesolith-After' position").await;
    check("SUBSCRIBE", "1000000", 503, "waiting for index 1000000").await;
    check("GET_STATE", "1", 400, "SUBSCRIBE").await;
}
