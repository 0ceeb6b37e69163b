//! Metrics of the built-in scheduler's jobs, evictions and webhooks.

use protocol_server::metrics::{Kind, Labelled, Metrics};
use scheduler_core::State;

pub(super) fn add(metrics: &mut Metrics, state: &State) {
    let jobs = || state.jobs.values().filter(|it| !it.is_removed);
    metrics.gauge("jobs/defined", jobs().count() as f64);
    metrics.gauge("jobs/preemption_claims", state.claims.len() as f64);
    let webhooks = || state.platform.webhooks.webhooks.values();
    metrics.gauge("webhooks/pending", webhooks().map(|it| it.pending.len()).sum::<usize>() as f64);
    metrics.gauge("webhooks/failing", webhooks().filter(|it| it.failure.is_some()).count() as f64);
    for job in jobs() {
        let totals = job.totals;
        let values = [
            (Kind::Gauge, "runs_active", job.active.len() as u64),
            (Kind::Gauge, "runs_queued", job.queued_count() as u64),
            (Kind::Gauge, "failures_since_success", totals.errors_since_success),
            (Kind::Counter, "runs_succeeded", totals.successes),
            (Kind::Counter, "runs_failed", totals.errors),
            (Kind::Counter, "slots_missed", totals.missed),
            (Kind::Counter, "slots_overlapped", totals.overlaps),
        ];
        let labels = [("name", &*job.name)];
        for (kind, after, value) in values {
            metrics.labelled(
                kind,
                Labelled { before: "jobs", labels: &labels, after },
                value as f64,
            );
        }
    }
}
