//! Collects the master's metrics, which are listed in `docs/reference/observability/metrics.md`. Those derived from
//! replicated state survive failover; the others are per process.

mod backups;
mod cluster;
mod conditions;
mod frameworks;
mod host;
mod ingress;
mod jobs;
mod roles;
mod services;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use protocol_server::metrics::{Kind, Labelled, Metrics};
use statemachine::Time;

use crate::auth::Permissions;

use crate::config::clock;
use crate::quorum::leadership::LeaderStatus;
use crate::service::builtin::Snapshot;
use crate::service::master::Master;

/// Collects all metrics. Only the leader reports cluster gauges, so that values can be summed across masters; counters
/// do not decrease on failover. A principal with a filtered view receives the totals, but no per-framework or per-role
/// metrics.
pub(crate) fn snapshot(master: &Master, permissions: &Permissions) -> Metrics {
    let state = &master.committed.load().state;
    let mut metrics = Metrics::default();
    cluster::add(&mut metrics, state);
    master.counters.meter.operations.add_to(&mut metrics, state);
    roles::add(&mut metrics, state, &master.config.settings());
    if master.config.publish_per_framework_metrics {
        frameworks::add(&mut metrics, state, &master.counters);
    }
    add_unhealthy_agents(&mut metrics, master, state);
    add_takeover(&mut metrics, master);
    let builtin = Snapshot::latest(master);
    services::add(&mut metrics, &builtin);
    ingress::add(&mut metrics, master, &builtin);
    backups::add(&mut metrics, master, &builtin);
    jobs::add(&mut metrics, &builtin.machines.scheduler);
    let leads = matches!(master.leadership.now(), LeaderStatus::Leading(_));
    if leads {
        conditions::add(&mut metrics, master, &builtin);
    } else {
        metrics.clear_gauges();
    }
    let uptime_ms = clock::wall().since_ms(master.started);
    metrics.gauge("master/uptime_secs", uptime_ms as f64 / 1000.0);
    metrics.gauge("master/elected", f64::from(u8::from(leads)));
    let operators = master.streams.operators() as f64;
    metrics.gauge("master/operator_event_stream_subscribers", operators);
    metrics.gauge("master/event_queue_messages", master.inbox.waiting() as f64);
    master.counters.add_to(&mut metrics);
    metrics.gauge("master/request_memory_bytes", master.budget.bytes() as f64);
    metrics.counter("master/request_memory_evictions", master.budget.evictions() as f64);
    add_journal(&mut metrics, master);
    add_clock(&mut metrics, master, state.cluster.now);
    protocol_server::metrics::host::add(&mut metrics);
    master.access.security.add_metrics(&mut metrics);
    master.modules.add_metrics(&mut metrics);
    if !permissions.can_view_all_metrics() {
        metrics.keep_unlabelled();
    }
    metrics
}

fn add_unhealthy_agents(metrics: &mut Metrics, master: &Master, state: &statemachine::State) {
    let unhealthy = master.agent_faults.list(state);
    metrics.gauge("master/slaves_unhealthy", unhealthy.len() as f64);
    for agent in &unhealthy {
        let labels = [
            ("agent_id", &*agent.agent_id),
            ("hostname", &*agent.hostname),
            ("cause", &*agent.cause),
        ];
        metrics.labelled(
            Kind::Gauge,
            Labelled { before: "master/agent", labels: &labels, after: "unhealthy" },
            1.0,
        );
    }
}

fn add_takeover(metrics: &mut Metrics, master: &Master) {
    let status = crate::service::takeover::status(master);
    let conflicting = if status.has_conflict { status.other_masters.len() } else { 0 };
    metrics.gauge("master/conflicting_masters", conflicting as f64);
    metrics.gauge("master/zookeeper_unavailable", f64::from(status.zookeeper == "unavailable"));
    metrics.gauge("master/standby", f64::from(status.state == "standby"));
}

fn add_journal(metrics: &mut Metrics, master: &Master) {
    let status = master.journal.status();
    let mut count = |name: &str, value: u64| metrics.gauge(format!("journal/{name}"), value as f64);
    count("term", status.term);
    count("last_index", status.last_index);
    count("committed_index", status.committed);
    count("applied_index", status.applied);
    count("members", status.members.len() as u64);
    count("stopped", u64::from(status.stopped.is_some()));
    let queued = status.last_index.saturating_sub(status.committed);
    metrics.gauge("registrar/queued_operations", queued as f64);
    metrics.gauge("registrar/log/recovered", 1.0);
    metrics.gauge("registrar/log/ensemble_size", status.members.len() as f64);
    let bytes = host::directory_bytes(&master.config.work_dir);
    metrics.gauge("registrar/registry_size_bytes", bytes as f64);
}

/// Adds the errors of this master's clock and of the journal's time. Both are 0 until the cluster's time is known.
fn add_clock(metrics: &mut Metrics, master: &Master, journal: Time) {
    let journal = UNIX_EPOCH + Duration::from_millis(journal.0);
    let cluster = master.journal.clock().now(journal);
    let ahead_secs = |time: SystemTime| match cluster.map(|cluster| time.duration_since(cluster)) {
        Some(Ok(ahead)) => ahead.as_secs_f64(),
        Some(Err(behind)) => -behind.duration().as_secs_f64(),
        None => 0.0,
    };
    metrics.gauge("journal/clock_skew_secs", ahead_secs(SystemTime::now()));
    metrics.gauge("journal/time_ahead_secs", ahead_secs(journal).max(0.0));
}
