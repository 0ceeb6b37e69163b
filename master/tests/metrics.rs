//! Tests that metrics match their documentation and survive failover.

use std::collections::BTreeMap;

use protocol::v1::TaskState;
use serde_json::json;

use crate::world::agent::{Agent, hello};
use crate::world::http::get;
use crate::world::scheduler::{Scheduler, info, operator};
use crate::world::{Cluster, eventually};

/// The main Mesos metrics with fixed names.
const NAMES: &str = "
    master/uptime_secs master/elected
    master/cpus_total master/cpus_used master/cpus_percent
    master/mem_total master/mem_used master/mem_percent
    master/disk_total master/disk_used master/disk_percent
    master/gpus_total master/gpus_used master/gpus_percent
    system/cpus_total system/load_1min system/load_5min system/load_15min
    system/mem_total_bytes system/mem_free_bytes
    master/slaves_active master/slaves_inactive master/slaves_connected
    master/slaves_disconnected master/slaves_unreachable
    master/slave_registrations master/slave_reregistrations master/slave_removals
    master/slave_removals/reason_unhealthy master/slave_removals/reason_unregistered
    master/slave_removals/reason_registered master/recovery_slave_removals
    master/slave_unreachable_scheduled master/slave_unreachable_completed
    master/slave_unreachable_canceled master/slave_shutdowns_scheduled
    master/slave_shutdowns_completed master/slave_shutdowns_canceled
    master/frameworks_active master/frameworks_inactive
    master/frameworks_connected master/frameworks_disconnected
    master/outstanding_offers
    master/tasks_staging master/tasks_starting master/tasks_running master/tasks_killing
    master/tasks_unreachable master/tasks_finished master/tasks_failed master/tasks_killed
    master/tasks_lost master/tasks_error master/tasks_dropped master/tasks_gone
    master/tasks_gone_by_operator
    master/messages_register_framework master/messages_reregister_framework
    master/messages_unregister_framework master/messages_deactivate_framework
    master/messages_kill_task master/messages_status_update_acknowledgement
    master/messages_operation_status_update_acknowledgement master/messages_resource_request
    master/messages_launch_tasks master/messages_decline_offers master/messages_revive_offers
    master/messages_suppress_offers master/messages_reconcile_operations
    master/messages_reconcile_tasks master/messages_framework_to_executor
    master/messages_executor_to_framework master/messages_register_slave
    master/messages_reregister_slave master/messages_unregister_slave
    master/messages_status_update master/messages_operation_status_update
    master/messages_exited_executor master/messages_update_slave master/messages_authenticate
    master/valid_framework_to_executor_messages master/invalid_framework_to_executor_messages
    master/valid_executor_to_framework_messages master/invalid_executor_to_framework_messages
    master/valid_status_updates master/invalid_status_updates
    master/valid_status_update_acknowledgements master/invalid_status_update_acknowledgements
    master/valid_operation_status_updates master/invalid_operation_status_updates
    master/valid_operation_status_update_acknowledgements
    master/invalid_operation_status_update_acknowledgements
    master/dropped_messages master/event_queue_messages master/event_queue_dispatches
    master/event_queue_http_requests master/operator_event_stream_subscribers
    registrar/state_fetch_ms registrar/state_store_ms registrar/state_store_ms/count
    registrar/state_store_ms/min registrar/state_store_ms/max registrar/state_store_ms/p50
    registrar/state_store_ms/p90 registrar/state_store_ms/p95 registrar/state_store_ms/p99
    registrar/state_store_ms/p999 registrar/state_store_ms/p9999
    registrar/registry_size_bytes registrar/queued_operations registrar/log/recovered registrar/log/ensemble_size
    allocator/event_queue_dispatches allocator/mesos/event_queue_dispatches
    allocator/mesos/allocation_runs allocator/mesos/allocation_run_ms
    allocator/mesos/allocation_run_ms/p99 allocator/mesos/allocation_run_latency_ms
    allocator/mesos/allocation_run_latency_ms/p99
    allocator/mesos/resources/cpus/total allocator/mesos/resources/cpus/offered_or_allocated
    allocator/mesos/resources/mem/total allocator/mesos/resources/mem/offered_or_allocated
    allocator/mesos/resources/disk/total allocator/mesos/resources/disk/offered_or_allocated
    allocator/mesos/roles/test/shares/dominant allocator/mesos/offer_filters/roles/test/active
    allocator/mesos/quota/roles/test/resources/cpus/guarantee
    allocator/mesos/quota/roles/test/resources/cpus/limit
    allocator/mesos/quota/roles/test/resources/cpus/consumed
    allocator/mesos/quota/roles/test/resources/cpus/offered_or_allocated
    master/task_finished/source_executor
";

/// The per-framework metrics.
const FRAMEWORK_NAMES: &str = "
    subscribed calls calls/accept calls/subscribe events events/offers events/subscribed
    events/heartbeat offers/sent offers/accepted offers/declined offers/rescinded
    tasks/active/task_running tasks/active/task_staging tasks/terminal/task_finished
    operations operations/launch operations/reserve roles/test/suppressed
";

/// A documented metric, and whether it is a replicated counter.
struct Documented {
    name: &'static str,
    is_replicated: bool,
}

/// Returns all metrics in the documentation's table.
fn documented() -> Vec<Documented> {
    let rows = include_str!("../../docs/reference/observability/metrics.md")
        .lines()
        .take_while(|row| *row != "## Agent metrics");
    let cells = rows.filter_map(|row| row.strip_prefix("| `"));
    cells
        .map(|row| {
            let (name, rest) = row.split_once("` |").expect("a name");
            let is_replicated = rest.starts_with(" counter |") && rest.ends_with("| cluster |");
            Documented { name, is_replicated }
        })
        .collect()
}

/// Matches a name against a documented pattern, where `<…>` is one path segment, or several for a role.
fn matches_pattern(pattern: &str, name: &str) -> bool {
    match (pattern.split_once('<'), name) {
        (None, name) => pattern == name,
        (Some((before, rest)), name) => {
            let Some((hole, after)) = rest.split_once('>') else { return false };
            let Some(name) = name.strip_prefix(before) else { return false };
            let ends = name.match_indices('/').map(|(end, _)| end).chain([name.len()]);
            let allowed = ends.take(if hole == "role" { usize::MAX } else { 1 });
            let mut rests = allowed.filter_map(|end| name.get(end..));
            rests.any(|rest| matches_pattern(after, rest))
        }
    }
}

async fn snapshot(address: &str) -> BTreeMap<String, f64> {
    let object = get(address, "/metrics/snapshot").await.json();
    let numbers = object.as_object().expect("an object").iter();
    numbers.map(|(name, value)| (name.clone(), value.as_f64().expect("a number"))).collect()
}

/// Runs one task to completion.
async fn run_one(address: &str) -> (Scheduler, Agent) {
    let limit = json!({"cpus": {"value": 100.0}});
    let config = json!({"role": "test", "guarantees": {"cpus": {"value": 1.0}}, "limits": limit});
    let update = json!({"type": "UPDATE_QUOTA",
        "update_quota": {"force": true, "quota_configs": [config]}});
    assert_eq!(operator(address, &update).await.status, 200);
    let mut scheduler = Scheduler::subscribe(address, info("a b")).await;
    let mut agent = Agent::connect(address, hello("cpus:4;mem:1024;disk:64")).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "t1").await;
    let launch = agent.launch().await;
    agent.report(&launch, TaskState::TaskFinished).await;
    let status = scheduler.update().await;
    scheduler.acknowledge(&status).await;
    (scheduler, agent)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_have_mesos_names_and_are_documented() {
    let cluster = Cluster::start(1).await;
    let address = cluster.leader().await;
    let (scheduler, _agent) = Box::pin(run_one(&address)).await;
    let found = snapshot(&address).await;
    let of = |name: &str| format!("master/frameworks/a%20b/{}/{name}", scheduler.framework_id);
    let of_framework = FRAMEWORK_NAMES.split_whitespace().map(of);
    for name in NAMES.split_whitespace().map(str::to_owned).chain(of_framework) {
        assert!(found.contains_key(&name), "{name} is missing");
    }
    for (name, value) in [("calls/accept", 1.0), ("operations/launch", 1.0), ("calls", 3.0)] {
        assert_eq!(found.get(&of(name)), Some(&value), "{name}");
    }
    let documented = documented();
    let timed = |name: &str| {
        let (timer, part) = name.rsplit_once('/').unwrap_or_default();
        ["count", "min", "max"].contains(&part) || part.starts_with('p') && timer.ends_with("_ms")
    };
    for name in found.keys().filter(|name| !timed(name)) {
        assert!(
            documented.iter().any(|it| matches_pattern(it.name, name)),
            "{name} is not in docs/reference/observability/metrics.md"
        );
    }
    // These exist only for a task outcome that has occurred, a problem, a route or backups.
    let is_conditional = |name: &str| {
        ["master/task_", "master/agent/", "ingress/", "backups/", "conditions/"]
            .iter()
            .any(|it| name.starts_with(it))
    };
    for it in documented.iter().filter(|it| !is_conditional(it.name)) {
        assert!(
            found.keys().any(|name| matches_pattern(it.name, name)),
            "{} is not there",
            it.name
        );
    }
    let call = json!({"type": "GET_METRICS", "get_metrics": {}});
    let listed = operator(&address, &call).await.json();
    let listed = listed["get_metrics"]["metrics"].as_array().expect("a list").clone();
    let name = |it: &serde_json::Value| it["name"].as_str().map(str::to_owned);
    assert_eq!(
        listed.iter().filter_map(name).collect::<Vec<_>>(),
        found.into_keys().collect::<Vec<_>>()
    );
    let text = get(&address, "/metrics").await.text();
    let id = &scheduler.framework_id;
    let labels = format!("{{framework=\"a%20b\",framework_id=\"{id}\"}}");
    let line = format!("\nmesolith_master_frameworks_tasks_terminal_task_finished{labels} 1\n");
    assert!(text.contains(&line), "{text}");
    assert!(text.contains("# TYPE mesolith_master_tasks_finished counter\n"), "{text}");
}

/// Dashboards sum gauges over all masters, so only one may report them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_leader_reports_cluster_gauges() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (_scheduler, _agent) = Box::pin(run_one(&leader)).await;
    for master in &cluster.masters {
        let address = &master.address;
        eventually("a master has followed", || async move {
            snapshot(address).await["master/tasks_finished"] > 0.0
        })
        .await;
        let found = snapshot(address).await;
        for name in ["master/elected", "master/slaves_active", "master/cpus_total"] {
            assert_eq!(found[name] > 0.0, *address == leader, "{name} of {address}");
        }
        assert!(found["system/cpus_total"] > 0.0, "every machine has its own");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicated_counters_survive_failover() {
    let mut cluster = Cluster::start(3).await;
    let first = cluster.leader().await;
    let (scheduler, _agent) = Box::pin(run_one(&first)).await;
    let before = snapshot(&first).await;
    cluster.stop(&first).await;
    let after = snapshot(&cluster.leader().await).await;
    let replicated: Vec<_> = documented().into_iter().filter(|it| it.is_replicated).collect();
    let mut compared = 0;
    for (name, value) in &before {
        if replicated.iter().any(|it| matches_pattern(it.name, name)) {
            assert!(after.get(name).is_some_and(|now| now >= value), "{name} went back");
            compared += 1;
        }
    }
    assert!(compared > 30, "only {compared} counters");
    let of = format!("master/frameworks/a%20b/{}/offers/sent", scheduler.framework_id);
    for name in ["master/tasks_finished", "master/slave_registrations", &of] {
        assert!(after[name] > 0.0, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operations_are_counted_by_type_and_state() {
    use protocol::agents::{Confirm, from_agent};
    let cluster = Cluster::start(1).await;
    let address = &cluster.leader().await;
    let mut scheduler = Scheduler::subscribe(address, info("reserving")).await;
    let mut agent = Agent::connect(address, hello("cpus:4;mem:1024")).await;
    let offer = scheduler.offer().await;
    let reserve = |id: &str, cpus: f64| {
        json!({"type": "RESERVE", "id": {"value": id}, "reserve": {"resources": [{
            "name": "cpus", "type": "SCALAR", "scalar": {"value": cpus},
            "reservations": [{"type": "DYNAMIC", "role": "test"}]}]}})
    };
    let operations = [reserve("fits", 1.0), reserve("too-large", 9.0)];
    let accept = json!({"offer_ids": [offer["id"]], "operations": operations});
    scheduler.accepted(json!({"type": "ACCEPT", "accept": accept})).await;
    let counts = || async move {
        let all = snapshot(address).await;
        assert_eq!(all.keys().filter(|name| name.starts_with("master/operations/")).count(), 81);
        ["reserve/pending", "reserve/finished", "error", "total", "create/total"]
            .map(|name| all[&format!("master/operations/{name}")] as u64)
    };
    let index = agent.reserved().await;
    eventually("a pending operation", || async { counts().await == [1, 0, 1, 2, 0] }).await;
    agent.send(from_agent::Message::Confirm(Confirm { index })).await;
    eventually("a finished operation", || async { counts().await == [0, 1, 1, 2, 0] }).await;
}
