//! Tests agent timeouts, unregistration and launch delivery.

use protocol::agents::{ExecutorExited, FrameworkStopped, Hello, Unregister, from_agent, to_agent};
use serde_json::{Value, json};

use crate::world;
use crate::world::agent::{Agent, hello};
use crate::world::scheduler::{Scheduler, info};
use crate::world::{Cluster, eventually};

async fn gauge(address: &str, name: &str) -> Option<f64> {
    world::http::get(address, "/metrics/snapshot").await.json()[name].as_f64()
}

/// Only the ping timeouts apply, not the ten minutes of `--agent-reregister-timeout`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_that_misses_its_pings_is_unreachable() {
    let flags = ["--agent_ping_timeout=1secs", "--max_agent_ping_timeouts=2"];
    let cluster = Cluster::start_with(1, &flags).await;
    let address = cluster.leader().await;
    // The agent never reads its stream.
    let _agent = Agent::connect(&address, hello("cpus:4;mem:1024")).await;
    eventually("an unreachable agent", || async {
        gauge(&address, "master/slaves_unreachable").await == Some(1.0)
    })
    .await;
}

/// The default `--agent-reregister-timeout` of ten minutes is longer than this test waits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_whose_connection_closes_is_unreachable_after_the_ping_timeouts() {
    let flags = ["--agent_ping_timeout=1secs", "--max_agent_ping_timeouts=2"];
    let cluster = Cluster::start_with(1, &flags).await;
    let address = cluster.leader().await;
    drop(Agent::connect(&address, hello("cpus:4;mem:1024")).await);
    eventually("an unreachable agent", || async {
        gauge(&address, "master/slaves_unreachable").await == Some(1.0)
    })
    .await;
}

/// The timeout is the total over all pings that may be missed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_welcome_carries_the_total_ping_timeout() {
    for (flags, expected_ms) in [
        (&[][..], 75_000),
        (&["--agent_ping_timeout=3secs", "--max_agent_ping_timeouts=7"], 21_000),
    ] {
        let cluster = Cluster::start_with(1, flags).await;
        let address = cluster.leader().await;
        let agent = Agent::connect(&address, hello("cpus:4;mem:1024")).await;
        assert_eq!(agent.welcome.ping_timeout_ms, expected_ms, "{flags:?}");
    }
}

/// Only agents that the cluster has removed are shut down.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_agent_receives_the_reason_and_may_retry() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let other = Hello { cluster_id: "elsewhere".to_owned(), ..hello("cpus:1") };
    let (_, _, first) = Agent::try_connect(&address, other).await;
    let Some(to_agent::Message::Refused(refused)) = first else { panic!("{first:?}") };
    assert!(!refused.shutdown, "{refused:?}");
    assert!(refused.reason.contains("belongs to cluster elsewhere"), "{refused:?}");
    let agents = world::http::get(&address, "/slaves").await.json();
    assert_eq!(agents["slaves"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_offer_url_uses_the_scheme_of_the_agent() {
    for (speaks_tls, expected) in [(false, "http"), (true, "https")] {
        let cluster = Cluster::start(1).await;
        let address = cluster.leader().await;
        let hello = Hello { speaks_tls, ..hello("cpus:4;mem:1024") };
        let _agent = Agent::connect(&address, hello).await;
        let mut scheduler = Scheduler::subscribe(&address, info("a")).await;
        assert_eq!(scheduler.offer().await["url"]["scheme"], expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unregistering_agent_is_acknowledged_and_removed() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let mut agent = Agent::connect(&address, hello("cpus:4;mem:1024")).await;
    agent.send(from_agent::Message::Unregister(Unregister {})).await;
    let response = agent.next().await;
    assert!(matches!(response, Some(to_agent::Message::Unregistered(_))), "{response:?}");
    assert!(agent.next().await.is_none(), "the stream ends");
    let agents = world::http::get(&address, "/slaves").await.json();
    assert_eq!(agents["slaves"], json!([]));
}

/// Launches `task` on the executor `e` from the next offer.
async fn launch_on_executor(scheduler: &mut Scheduler, task: &str) {
    let offer = scheduler.offer().await;
    let scalar = |name: &str, value: f64| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    let resources: Value = json!([scalar("cpus", 0.5), scalar("mem", 64.0)]);
    let executor = json!({
        "executor_id": {"value": "e"},
        "command": {"value": "true"},
        "resources": resources,
    });
    let task = json!({
        "task_id": {"value": task}, "name": task, "agent_id": offer["agent_id"],
        "resources": resources, "executor": executor,
    });
    let launch = json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
    let accept = json!({
        "offer_ids": [offer["id"]], "operations": [launch], "filters": {"refuse_seconds": 0.0},
    });
    scheduler.accepted(json!({"type": "ACCEPT", "accept": accept})).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_launch_indicates_whether_it_starts_its_executor() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let mut scheduler = Scheduler::subscribe(&address, info("first")).await;
    let mut agent = Agent::connect(&address, hello("cpus:8;mem:4096")).await;
    let mut framework_id = String::new();
    for (task, starts) in [("first", true), ("second", false)] {
        launch_on_executor(&mut scheduler, task).await;
        let launch = agent.launch().await;
        assert_eq!(launch.starts_executor, Some(starts), "{task}");
        framework_id = launch.framework.and_then(|it| it.id).expect("an id").value;
    }
    let exited = ExecutorExited { framework_id, executor_id: "e".to_owned(), status: 9 };
    agent.send(from_agent::Message::ExecutorExited(exited)).await;
    scheduler.expect("FAILURE").await;
    launch_on_executor(&mut scheduler, "third").await;
    assert_eq!(agent.launch().await.starts_executor, Some(true), "it has terminated");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_framework_holds_its_resources_until_the_agent_reports_it_stopped() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let mut scheduler = Scheduler::subscribe(&address, info("first")).await;
    let hello = Hello { tells_stops: true, ..hello("cpus:8;mem:4096") };
    let mut agent = Agent::connect(&address, hello).await;
    launch_on_executor(&mut scheduler, "t").await;
    agent.launch().await;
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    let framework_id = loop {
        match agent.next().await {
            Some(to_agent::Message::ShutdownFramework(shutdown)) => break shutdown.framework_id,
            Some(_) => {}
            None => panic!("the stream ends"),
        }
    };
    assert_eq!(gauge(&address, "master/cpus_used").await, Some(1.0));
    agent.send(from_agent::Message::FrameworkStopped(FrameworkStopped { framework_id })).await;
    eventually("nothing in use", || async {
        gauge(&address, "master/cpus_used").await == Some(0.0)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_registration_gets_the_same_agent_id() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let of = |process: &str| Hello { session_id: process.to_owned(), ..hello("cpus:1") };
    let mut first = Agent::connect(&address, of("p")).await;
    assert_eq!(Agent::connect(&address, of("p")).await.id, first.id);
    assert_eq!(first.next().await, None, "the displaced stream ends");
    assert_ne!(Agent::connect(&address, of("q")).await.id, first.id);
}
