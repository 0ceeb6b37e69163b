//! A set of metrics, exposed with Mesos's flat names or in the Prometheus text format.

pub(crate) mod exposition;
pub mod host;
mod naming;

use std::collections::BTreeMap;
use std::fmt::Write;

pub use exposition::Durations;

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A value that can rise and fall.
    Gauge,
    /// A value that only increases.
    Counter,
}

/// One sample.
#[derive(Debug)]
struct Metric {
    kind: Kind,
    value: f64,
    /// The name without its label values.
    family: String,
    labels: Vec<(&'static str, String)>,
}

/// Metrics by their flat name.
#[derive(Debug, Default)]
pub struct Metrics {
    values: BTreeMap<String, Metric>,
    histograms: Vec<(String, Durations)>,
}

/// A name with parts that vary: `before/label/label/after`.
#[derive(Clone, Copy, Debug)]
pub struct Labelled<'a> {
    /// The part before the labels.
    pub before: &'a str,
    /// Label names and values.
    pub labels: &'a [(&'static str, &'a str)],
    /// The part after the labels.
    pub after: &'a str,
}

impl Metrics {
    /// Sets a gauge.
    pub fn gauge(&mut self, name: impl Into<String>, value: f64) {
        self.plain(Kind::Gauge, name.into(), value);
    }

    /// Sets a counter.
    pub fn counter(&mut self, name: impl Into<String>, value: f64) {
        self.plain(Kind::Counter, name.into(), value);
    }

    /// Removes the metrics that name a framework or role.
    pub fn keep_unlabelled(&mut self) {
        self.values.retain(|_, metric| metric.labels.is_empty());
    }

    /// Sets all gauges to zero.
    pub fn clear_gauges(&mut self) {
        let gauges = self.values.values_mut().filter(|metric| metric.kind == Kind::Gauge);
        gauges.for_each(|metric| metric.value = 0.0);
    }

    /// Sets a metric whose name contains label values.
    pub fn labelled(&mut self, kind: Kind, name: Labelled<'_>, value: f64) {
        let values = name.labels.iter().map(|(_, value)| *value);
        let parts: Vec<&str> =
            [name.before].into_iter().chain(values).chain([name.after]).collect();
        let labels = name.labels.iter().map(|(label, value)| (*label, (*value).to_owned()));
        let metric = Metric {
            kind,
            value,
            family: format!("{}/{}", name.before, name.after),
            labels: labels.collect(),
        };
        self.values.insert(parts.join("/"), metric);
    }

    /// Returns flat names and values.
    pub fn values(&self) -> impl Iterator<Item = (&str, f64)> {
        self.values.iter().map(|(name, metric)| (name.as_str(), metric.value))
    }

    /// Renders the Prometheus text format.
    pub fn prometheus(&self) -> String {
        let mut families: BTreeMap<String, Vec<&Metric>> = BTreeMap::new();
        for metric in self.values.values() {
            families.entry(exposed(&metric.family)).or_default().push(metric);
        }
        let mut text = String::new();
        for (family, metrics) in families {
            let is_counter = metrics.iter().all(|metric| metric.kind == Kind::Counter);
            let kind = if is_counter { "counter" } else { "gauge" };
            // Writing to a String cannot fail.
            let _ = writeln!(text, "# TYPE {family} {kind}");
            for metric in metrics {
                let _ = writeln!(text, "{family}{} {}", braced(&metric.labels), metric.value);
            }
        }
        text
    }

    fn plain(&mut self, kind: Kind, name: String, value: f64) {
        let metric = Metric { kind, value, family: name.clone(), labels: Vec::new() };
        self.values.insert(name, metric);
    }
}

/// Maps `master/x` to `mesolith_master_x`, and `slave/x` to `mesolith_agent_x`.
fn exposed(name: &str) -> String {
    let (prefix, name) = name.strip_prefix("slave/").map_or(("", name), |rest| ("agent_", rest));
    let plain = |it: char| if it.is_ascii_alphanumeric() { it } else { '_' };
    format!("mesolith_{prefix}{}", name.chars().map(plain).collect::<String>())
}

/// Formats `{label="value",…}`, or an empty string without labels.
fn braced(labels: &[(&'static str, String)]) -> String {
    if labels.is_empty() {
        return String::new();
    }
    let pair = |(label, value): &(&str, String)| {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        format!("{label}=\"{value}\"")
    };
    format!("{{{}}}", labels.iter().map(pair).collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variable_parts_are_flat_name_segments_or_prometheus_labels() {
        let mut metrics = Metrics::default();
        metrics.counter("master/task_lost/source_master", 2.0);
        metrics.gauge("master/elected", 1.0);
        for (role, share) in [("a/b", 0.5), ("q\"\\", 0.25)] {
            let labels = [("role", role)];
            let (before, after) = ("allocator/mesos/roles", "shares/dominant");
            metrics.labelled(Kind::Gauge, Labelled { before, labels: &labels, after }, share);
        }
        let names: Vec<_> = metrics.values().map(|(name, _)| name).collect();
        let expected = [
            "allocator/mesos/roles/a/b/shares/dominant",
            "allocator/mesos/roles/q\"\\/shares/dominant",
            "master/elected",
            "master/task_lost/source_master",
        ];
        assert_eq!(names, expected);
        let text = "# TYPE mesolith_allocator_mesos_roles_shares_dominant gauge\n\
                    mesolith_allocator_mesos_roles_shares_dominant{role=\"a/b\"} 0.5\n\
                    mesolith_allocator_mesos_roles_shares_dominant{role=\"q\\\"\\\\\"} 0.25\n\
                    # TYPE mesolith_master_elected gauge\n\
                    mesolith_master_elected 1\n\
                    # TYPE mesolith_master_task_lost_source_master counter\n\
                    mesolith_master_task_lost_source_master 2\n";
        assert_eq!(metrics.prometheus(), text);
    }
}
