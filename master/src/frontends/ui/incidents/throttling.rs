//! Finds the workloads that their CPU limits slowed down while checks, requests or tasks timed out.

use std::sync::Arc;

use http::request::Parts;
use platform_state::conditions::Code;
use query::incidents::Incident;
use task_samples::api::{Grouping, Query, Sample};

use super::usage::{INTERVAL_MS, read};
use crate::service::master::Master;

/// The problems in which slowness can play a part.
const CODES: [Code; 4] = [Code::HEALTH_CHECK, Code::UNHEALTHY, Code::REQUESTS, Code::FAILED];
/// The samples from this long before an incident until that long after its start are read.
const BEFORE_MS: u64 = 300_000;
const AFTER_MS: u64 = 60_000;
/// From this share of throttled periods on, it is evidence. From the second on, it is a problem of its own.
const NOTABLE: f64 = 0.25;
const SEVERE: f64 = 0.5;

fn share(samples: &[Sample]) -> f64 {
    let sum: f64 = samples.iter().filter_map(|sample| sample.throttled).sum();
    sum / samples.len().max(1) as f64
}

fn describe(samples: &[Sample]) -> String {
    format!("throttled in {:.0}% of its CPU periods", 100.0 * share(samples))
}

/// Returns the severely throttled samples around a time. A workload that was throttled all along has worked like that.
fn surge(samples: &[Sample], since: u64, start: u64) -> Option<&[Sample]> {
    let is_severe = |sample: &Sample| sample.throttled.is_some_and(|share| share >= SEVERE);
    let mut series = samples.chunk_by(|one, next| is_severe(one) && is_severe(next));
    series.find(|series| {
        let [first, .., last] = series else { return false };
        (since + INTERVAL_MS..=start + INTERVAL_MS).contains(&first.time)
            && last.time + 2 * INTERVAL_MS >= start
    })
}

/// Adds the throttling of an incident's workload as evidence. Returns the surges in its top-level group, for timelines.
pub(super) async fn find(
    master: &Arc<Master>,
    parts: &Parts,
    incident: &mut Incident,
) -> Option<Vec<Incident>> {
    if !incident.is_any(&CODES) || incident.object == "framework" {
        return None;
    }
    let start = incident.onset();
    let (since, until) = (start.saturating_sub(BEFORE_MS), start + AFTER_MS);
    let name = history::topics::path_of(&incident.name).split('/').nth(1)?.to_owned();
    let points = 2 * (BEFORE_MS + AFTER_MS) / INTERVAL_MS;
    let query = Query { name, since, until, points, by: Grouping::Workload, ..Query::default() };
    let mut found = Vec::new();
    for series in read(master, parts, &query).await?.series {
        let mut samples = series.samples;
        samples.retain(|sample| sample.measured_seconds > 0);
        if let Some(surge @ [first, .., last]) = surge(&samples, since, start) {
            found.push(Incident {
                kind: Code::THROTTLED.name.into(),
                summary: format!("was {}", describe(surge)),
                cause: Some("it needed more CPU time than its limit allows".into()),
                last: last.time + INTERVAL_MS,
                ..Incident::of_workload(&series.workload, first.time)
            });
        }
        samples.retain(|sample| sample.time + INTERVAL_MS >= start && sample.time <= incident.last);
        if series.workload == incident.name && share(&samples) >= NOTABLE {
            incident.add("cpu", [describe(&samples)]);
        }
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_and_lasting_throttling_is_a_problem() {
        let start_of = |shares: &[f64]| {
            let sample = |(step, share): (u64, &f64)| Sample {
                time: step * INTERVAL_MS,
                throttled: Some(*share),
                ..Sample::default()
            };
            let samples: Vec<Sample> = (0..).zip(shares).map(sample).collect();
            surge(&samples, 0, 35_000).map(|surge| surge[0].time)
        };
        assert_eq!(start_of(&[0.0, 0.1, 0.1, 0.6, 0.9]), Some(30_000));
        assert_eq!(start_of(&[0.9; 5]), None, "it was throttled before");
        assert_eq!(start_of(&[0.0, 0.0, 0.0, 0.9, 0.0]), None, "a burst");
        assert_eq!(start_of(&[0.0, 0.0, 0.0, 0.0, 0.0, 0.9, 0.9]), None, "it began later");
    }
}
