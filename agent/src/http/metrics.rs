//! Renders metrics under their Mesos names and in the Prometheus format.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use agent_containers::containerizer::ContainerizerCounters;
use agent_model::allocation::scalar;
use protocol::v1::{self, TaskState};
use protocol_server::metrics::{Metrics, host};
use serde_json::{Value, json};

use super::Api;
use super::access::Caller;
use super::classic::used;
use super::reply::{self, Reply};
use crate::runtime::event_loop::AgentData;
use crate::runtime::gc;

/// Collects all metrics.
pub(super) fn all(api: &Api) -> Metrics {
    let mut metrics = Metrics::default();
    {
        let data = api.data.read();
        resources(&data, &mut metrics);
        tasks(&data, &mut metrics);
        executors(&data, &mut metrics);
        counts(&data, &mut metrics);
    }
    let usage = gc::disk_usage(&api.config.work_dir);
    let age = gc::allowed_age(api.config.gc.gc_delay, api.config.gc.gc_disk_headroom, usage);
    metrics.gauge("slave/executor_directory_max_allowed_age_secs", age.as_secs_f64());
    metrics.gauge("slave/healthy", f64::from(u8::from(api.fault.borrow().is_none())));
    metrics.gauge("slave/recovery_time_secs", api.recovery_time.as_secs_f64());
    metrics.gauge("slave/uptime_secs", super::now() - api.start_time);
    sandboxes(&api.sandboxes, &mut metrics);
    containerizer(&api.containerizer.counts(), &mut metrics);
    host::add(&mut metrics);
    api.access.security.add_metrics(&mut metrics);
    api.access.modules.all.add_metrics(&mut metrics);
    metrics
}

/// Also collects the metrics of each instance, if the caller may view all containers.
pub(super) fn with_tasks(api: &Api, caller: &Caller) -> Metrics {
    let mut metrics = all(api);
    if let (Some(recorder), Ok(())) = (&api.usage, caller.check_usage()) {
        recorder.add_metrics(&mut metrics);
    }
    metrics
}

fn sandboxes(counts: &gc::Counts, metrics: &mut Metrics) {
    metrics.gauge("gc/path_removals_pending", counts.pending.load(Ordering::Relaxed) as f64);
    let counts = [("succeeded", &counts.succeeded), ("failed", &counts.failed)];
    for (name, count) in counts {
        metrics.counter(format!("gc/path_removals_{name}"), count.load(Ordering::Relaxed) as f64);
    }
}

fn containerizer(counts: &ContainerizerCounters, metrics: &mut Metrics) {
    let fetcher = &counts.fetcher;
    metrics.gauge("containerizer/fetcher/cache_size_total_bytes", fetcher.cache_bytes as f64);
    metrics.gauge("containerizer/fetcher/cache_size_used_bytes", fetcher.cache_used_bytes as f64);
    let counts = [
        ("fetcher/task_fetches_succeeded", fetcher.succeeded),
        ("fetcher/task_fetches_failed", fetcher.failed),
        ("mesos/container_destroy_errors", counts.destroy_errors),
    ];
    for (name, count) in counts {
        metrics.counter(format!("containerizer/{name}"), count as f64);
    }
}

fn resources(data: &AgentData, metrics: &mut Metrics) {
    let total = data.state.info.as_ref().map_or_default(|info| info.resources.clone());
    let used = used(data);
    let (revocable, non_revocable): (Vec<v1::Resource>, Vec<v1::Resource>) =
        used.into_iter().partition(|resource| resource.revocable.is_some());
    for name in ["cpus", "gpus", "mem", "disk"] {
        for (infix, total, used) in
            [("", &total, &non_revocable), ("_revocable", &data.live.estimate, &revocable)]
        {
            let (all, used) = (scalar(total, name), scalar(used, name));
            let share = if all > 0.0 { used / all } else { 0.0 };
            metrics.gauge(format!("slave/{name}{infix}_total"), all);
            metrics.gauge(format!("slave/{name}{infix}_used"), used);
            metrics.gauge(format!("slave/{name}{infix}_percent"), share);
        }
    }
}

fn tasks(data: &AgentData, metrics: &mut Metrics) {
    let now = [
        ("staging", TaskState::TaskStaging),
        ("starting", TaskState::TaskStarting),
        ("running", TaskState::TaskRunning),
        ("killing", TaskState::TaskKilling),
    ];
    for (name, state) in now {
        let count = data.state.tasks.values().filter(|task| task.state() == state).count();
        metrics.gauge(format!("slave/tasks_{name}"), count as f64);
    }
    let terminal = [
        ("finished", TaskState::TaskFinished),
        ("failed", TaskState::TaskFailed),
        ("killed", TaskState::TaskKilled),
        ("lost", TaskState::TaskLost),
        ("gone", TaskState::TaskGone),
    ];
    for (name, state) in terminal {
        let count = data.live.counts.ended.get(&state).copied().unwrap_or(0);
        metrics.counter(format!("slave/tasks_{name}"), count as f64);
    }
}

fn executors(data: &AgentData, metrics: &mut Metrics) {
    let mut count = BTreeMap::from([("registering", 0), ("running", 0), ("terminating", 0)]);
    for (key, executor) in data.state.executors.iter().filter(|(_, it)| !it.has_ended) {
        let has_subscribed = data.live.executors.get(key).is_some_and(|live| live.has_subscribed);
        let runs = |container_id: &String| {
            let live = data.live.containers.get(container_id);
            live.is_some_and(|live| live.process.is_some())
        };
        let is_own = !executor.is_custom();
        let is_ready = has_subscribed || (is_own && executor.running_containers().iter().any(runs));
        let phase = match (executor.is_shut_down, is_ready) {
            (true, _) => "terminating",
            (false, true) => "running",
            (false, false) => "registering",
        };
        *count.entry(phase).or_default() += 1;
    }
    for (phase, count) in count {
        metrics.gauge(format!("slave/executors_{phase}"), f64::from(count));
    }
    metrics.gauge("slave/frameworks_active", data.state.frameworks.len() as f64);
}

fn counts(data: &AgentData, metrics: &mut Metrics) {
    let counts = &data.live.counts;
    let totals = [
        ("slave/executors_terminated", counts.executors_terminated),
        ("slave/executors_preempted", counts.executors_preempted),
        ("slave/valid_status_updates", counts.valid_status_updates),
        ("slave/invalid_status_updates", counts.invalid_status_updates),
        ("slave/valid_framework_messages", counts.valid_framework_messages),
        ("slave/invalid_framework_messages", counts.invalid_framework_messages),
        ("slave/container_launch_errors", counts.container_launch_errors),
        ("slave/recovery_errors", counts.recovery_errors),
    ];
    metrics.gauge("slave/registered", f64::from(u8::from(data.live.is_connected)));
    for (name, value) in totals {
        metrics.counter(name, value as f64);
    }
}

pub(super) fn snapshot(api: &Api) -> Value {
    json!(all(api).values().collect::<BTreeMap<_, _>>())
}

/// Renders the Prometheus text format, in which `slave/tasks_running` is `mesolith_agent_tasks_running`.
pub(super) fn prometheus(api: &Api, caller: &Caller) -> Reply {
    reply::metrics(with_tasks(api, caller).prometheus())
}
