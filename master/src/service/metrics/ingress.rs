//! Metrics of the ingress's traffic, certificates and proxies.

use std::time::Instant;

use ingress::report::LATENCY_BOUNDS_US;
use protocol_server::metrics::{Kind, Labelled, Metrics};
use scheduler_core::ingress::routes;

use crate::service::builtin::Snapshot;
use crate::service::ingress::overview;
use crate::service::master::Master;

const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

pub(super) fn add(metrics: &mut Metrics, master: &Master, snapshot: &Snapshot) {
    let (scheduler, state) =
        (&snapshot.machines.scheduler, &snapshot.machines.scheduler.platform.ingress);
    if state.hosts.is_empty() {
        return;
    }
    let mut set = |kind, labels: &[(&'static str, &str)], after: &str, value: f64| {
        metrics.labelled(kind, Labelled { before: "ingress", labels, after }, value);
    };
    for service in scheduler.services.values().filter(|it| !routes(it).is_empty()) {
        let traffic = master.ingress.lock().statistics.total(service.id.as_str());
        let name = ("service", service.id.as_str().trim_start_matches('/'));
        for (class, count) in CLASSES.into_iter().zip(traffic.responses) {
            set(Kind::Counter, &[name, ("status", class)], "requests", count as f64);
        }
        set(Kind::Counter, &[name], "latency_secs", traffic.latency_sum_us as f64 / 1e6);
        let failing = master.ingress.lock().statistics.failing(service.id.as_str(), Instant::now());
        set(Kind::Gauge, &[name], "requests_failing", f64::from(u8::from(failing.is_some())));
        let bounds = LATENCY_BOUNDS_US.map(|it| (it as f64 / 1e6).to_string());
        let mut sum = 0.0;
        for (bound, count) in
            bounds.iter().map(String::as_str).chain(["+Inf"]).zip(traffic.latencies)
        {
            sum += count as f64;
            set(Kind::Counter, &[name, ("le", bound)], "requests_within", sum);
        }
    }
    for host in controllers::ingress::routed(scheduler).into_keys() {
        let expiry = state.served(host).map_or(0, |(_, it)| it.expires_at.0 / 1000);
        set(Kind::Gauge, &[("host", host)], "certificate_expiry_secs", expiry as f64);
        let failures = state.failures.get(host).map_or(0, |it| it.count);
        set(Kind::Gauge, &[("host", host)], "certificate_failures", f64::from(failures));
    }
    for proxy in overview::proxies(master, snapshot) {
        let labels = [("hostname", proxy.hostname.as_str())];
        set(Kind::Gauge, &labels, "connections", proxy.connections as f64);
        set(Kind::Gauge, &labels, "problems", proxy.problems.len() as f64);
    }
}
