//! Tests per-principal rate limits.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::world::Cluster;
use crate::world::agent::{Agent, hello};
use crate::world::scheduler::{Scheduler, info};

fn revive() -> Value {
    json!({"type": "REVIVE"})
}

async fn of_principal(address: &str, principal: &str) -> Scheduler {
    let mut info = info("paced");
    info["principal"] = json!(principal);
    Scheduler::subscribe(address, info).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_beyond_the_queue_get_429_with_retry_after() {
    let limits = r#"--rate_limits={"limits":[{"principal":"slow","qps":0.001,"capacity":0}]}"#;
    let cluster = Cluster::start_with(1, &[limits]).await;
    let leader = cluster.leader().await;
    let slow = of_principal(&leader, "slow").await;
    let mut another = of_principal(&leader, "slow").await;
    slow.accepted(revive()).await;
    for scheduler in [&slow, &another] {
        let refused = scheduler.call(revive()).await;
        assert_eq!(refused.status, 429, "{}", refused.text());
        let retry_after: u64 =
            refused.header("retry-after").expect("when").parse().expect("seconds");
        assert!((900..=1000).contains(&retry_after), "{retry_after}");
        assert!(refused.text().contains("'slow'"), "{}", refused.text());
    }
    let unlimited = of_principal(&leader, "other").await;
    for _ in 0..10 {
        unlimited.accepted(revive()).await;
    }
    // A rate-limited scheduler stays subscribed.
    drop((slow, unlimited));
    let _agent = Agent::connect(&leader, hello("cpus:4;mem:1024")).await;
    another.offer().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_above_the_rate_are_delayed() {
    let limits = r#"--rate_limits={"aggregate_default_qps":20,"aggregate_default_capacity":100}"#;
    let cluster = Cluster::start_with(1, &[limits]).await;
    let leader = cluster.leader().await;
    let (one, other) = (of_principal(&leader, "a").await, of_principal(&leader, "b").await);
    let began = Instant::now();
    for _ in 0..3 {
        tokio::join!(one.accepted(revive()), other.accepted(revive()));
    }
    assert!(began.elapsed() >= Duration::from_millis(250), "six calls at 20 in a second");
}
