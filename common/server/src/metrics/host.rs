//! CPU, load and memory of the host.

use std::collections::BTreeMap;
use std::fs::read_to_string;

use super::Metrics;

/// Adds the `system/*` metrics.
pub fn add(metrics: &mut Metrics) {
    for (name, value) in statistics() {
        metrics.gauge(format!("system/{}", name.trim_start_matches("avg_")), value);
    }
}

/// Returns the body of `/system/stats.json`. Values that cannot be read are omitted.
pub fn statistics() -> BTreeMap<&'static str, f64> {
    let cpus = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let mut values = BTreeMap::from([("cpus_total", cpus as f64)]);
    let loads = read_to_string("/proc/loadavg").unwrap_or_default();
    let loads = loads.split(' ').filter_map(|load| load.parse::<f64>().ok());
    values.extend(["avg_load_1min", "avg_load_5min", "avg_load_15min"].into_iter().zip(loads));
    let memory = read_to_string("/proc/meminfo").unwrap_or_default();
    for (key, name) in [("MemTotal:", "mem_total_bytes"), ("MemFree:", "mem_free_bytes")] {
        let line = memory.lines().find_map(|line| line.strip_prefix(key));
        let kilobytes = line.and_then(|line| line.split_whitespace().next()?.parse::<f64>().ok());
        values.extend(kilobytes.map(|kilobytes| (name, kilobytes * 1024.0)));
    }
    values
}
