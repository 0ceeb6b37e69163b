//! Renders `/metrics/prometheus`: base units, labels, help texts and histograms.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use super::naming::{Labels, translate};
use super::{Kind, Metrics};
use crate::http::query::decode;
use crate::http::request_log::LATENCY;

/// Creates a histogram for durations from 100 µs to 10 s.
pub(crate) fn latency_histogram() -> Histogram {
    Histogram::new([
        0.0001, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0,
    ])
}

/// A histogram of durations. Clones share their samples.
#[derive(Clone, Debug)]
pub struct Durations(Histogram);

impl Default for Durations {
    fn default() -> Self {
        Self(latency_histogram())
    }
}

impl Durations {
    /// Adds a sample.
    pub fn record(&self, duration: Duration) {
        self.0.observe(duration.as_secs_f64());
    }
}

#[derive(Debug)]
struct Family {
    kind: Kind,
    help: String,
    samples: BTreeMap<Labels, f64>,
}

#[derive(Debug, Default)]
struct Families(BTreeMap<String, Family>);

impl Collector for Families {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for (name, family) in &self.0 {
            let kind = match family.kind {
                Kind::Gauge => MetricType::Gauge,
                Kind::Counter => MetricType::Counter,
            };
            let mut series = encoder.encode_descriptor(name, &family.help, None, kind)?;
            for (labels, value) in &family.samples {
                let mut sample = series.encode_family(labels)?;
                match family.kind {
                    Kind::Gauge => sample.encode_gauge(value)?,
                    Kind::Counter => ConstCounter::new(*value).encode(sample)?,
                }
            }
        }
        Ok(())
    }
}

impl Metrics {
    /// Adds the histogram that replaces the timer `name` and its percentiles in [`Self::exposition`].
    pub fn histogram(&mut self, name: &str, durations: &Durations) {
        self.histograms.push((name.to_owned(), durations.clone()));
    }

    /// Renders all metrics under Prometheus's naming conventions.
    pub fn exposition(&self) -> String {
        let mut registry = Registry::with_prefix("mesolith");
        let help = "Time from an HTTP request to its response headers";
        registry.register("http_request_duration_seconds", help, LATENCY.clone());
        for (name, durations) in &self.histograms {
            if let Some(series) = translate(name, Kind::Gauge) {
                registry.register(series.name, series.help, durations.0.clone());
            }
        }
        registry.register_collector(Box::new(self.families()));
        let mut text = String::new();
        // Writing to a String cannot fail.
        let _ = prometheus_text::encode(&mut text, &registry);
        text
    }

    fn families(&self) -> Families {
        let (mut families, mut translations) = (Families::default(), BTreeMap::new());
        for metric in self.values.values() {
            if self.histograms.iter().any(|(timer, _)| metric.family.starts_with(timer)) {
                continue;
            }
            let cached = translations.entry(&metric.family);
            let Some(series) = cached.or_insert_with(|| translate(&metric.family, metric.kind))
            else {
                continue;
            };
            let own = metric.labels.iter().map(|(label, value)| match *label {
                "framework" => (*label, decode(value)),
                _ => (*label, value.clone()),
            });
            let family = families.0.entry(series.name.clone()).or_insert_with(|| Family {
                kind: metric.kind,
                help: format!("{}.", series.help),
                samples: BTreeMap::new(),
            });
            let labels = own.chain(series.labels.iter().cloned()).collect();
            family.samples.insert(labels, metric.value * series.scale);
        }
        families
    }
}
