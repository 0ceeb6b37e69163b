//! Utilization and incident counters over time.
//!
//! A running master samples its committed state. The time before it started is filled in from the
//! journal on first use. Counters are cumulative, so dropping samples loses no incident.

use std::sync::{Arc, Mutex, Once, OnceLock};

use history::batches::Next;
use history::{Moment, Past};
use serde::Serialize;
use serde_json::{Value, json};
use statemachine::State;
use statemachine::resources::{Name, Quantities};

use crate::frame::{Frame, lock};
use crate::request::{Error, Request, encode};
use crate::store::Store;
use crate::tables::tasks::is_failure;

const SAMPLES_MAX: usize = 8192;
const RETURNED_MAX: u64 = 400;
/// The backfill replays this many snapshot intervals, and samples only snapshots before them.
const REPLAYED_SNAPSHOTS: usize = 4;
const SAMPLED_SNAPSHOTS: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
struct Sample {
    index: u64,
    time: u64,
    /// CPUs, memory, disk and GPUs.
    total: [f64; 4],
    allocated: [f64; 4],
    tasks: usize,
    elected: u64,
    failed_tasks: u64,
    lost_agents: u64,
}

impl Sample {
    fn of(index: u64, state: &State) -> Self {
        let shares = state.shares();
        let scalars = |sum: &Quantities| {
            [Name::Cpus, Name::Mem, Name::Disk, Name::Gpus].map(|it| sum.get(&it).to_f64().max(0.0))
        };
        Self {
            index,
            time: state.cluster.now.0,
            total: scalars(&shares.capacity),
            allocated: scalars(&shares.used),
            tasks: state.tasks.len(),
            elected: state.cluster.elected_at.0,
            failed_tasks: state
                .ended
                .iter()
                .filter(|(key, _)| is_failure(key.0))
                .map(|(_, count)| count)
                .sum(),
            lost_agents: state.agent_counts.unreachable
                + state.agent_counts.unrecovered
                + state.agent_counts.gone,
        }
    }
}

/// Appends a sample if it differs from the last one. A full list halves its older half's resolution.
fn push(samples: &mut Vec<Sample>, past: &Past) {
    if past.state.cluster.now.0 == 0 || samples.last().is_some_and(|last| last.index >= past.index)
    {
        return;
    }
    let sample = Sample::of(past.index, &past.state);
    if samples
        .last()
        .is_none_or(|last| sample != Sample { index: sample.index, time: sample.time, ..*last })
    {
        samples.push(sample);
    }
    if samples.len() > SAMPLES_MAX {
        let recent = samples.split_off(SAMPLES_MAX / 2);
        *samples = thin(samples, SAMPLES_MAX as u64 / 4);
        samples.extend(recent);
    }
}

/// Keeps the first sample, and the last one of each of `count` equal periods.
fn thin(samples: &[Sample], count: u64) -> Vec<Sample> {
    let [first, .., last] = samples else { return samples.to_vec() };
    let step = last.time.saturating_sub(samples[1].time) / count + 1;
    let periods = samples[1..].chunk_by(|a, b| a.time / step == b.time / step);
    [first].into_iter().chain(periods.filter_map(<[_]>::last)).copied().collect()
}

#[derive(Debug)]
pub(crate) struct Timeline {
    samples: Mutex<Vec<Sample>>,
    backfill: Once,
    /// Set when the backfill has finished, with its error if it failed.
    outcome: OnceLock<Option<String>>,
}

impl Default for Timeline {
    fn default() -> Self {
        Self { samples: Mutex::default(), backfill: Once::new(), outcome: OnceLock::new() }
    }
}

impl Timeline {
    pub(crate) fn record(&self, newest: &Past) {
        push(&mut lock(&self.samples), newest);
    }

    /// Replaces the samples of pruned history with one of the oldest retained state.
    fn prune(&self, store: &Store) {
        let first = store.source.first().saturating_sub(1);
        if lock(&self.samples).first().is_none_or(|it| it.index >= first) {
            return;
        }
        let oldest = store.journal(Moment::Now).and_then(|it| it.0.oldest()).ok();
        let oldest =
            oldest.map(|it| Sample::of(it.index, &it.state)).filter(|it| it.index >= first);
        let mut samples = lock(&self.samples);
        samples.retain(|sample| sample.index > oldest.map_or(first, |it| it.index));
        samples.splice(..0, oldest);
    }

    pub(crate) fn answer(
        self: &Arc<Self>,
        store: &Arc<Store>,
        request: &Request,
    ) -> Result<String, Error> {
        let first = lock(&self.samples).first().map(|it| it.index);
        if let Some(until) = first {
            self.backfill.call_once(|| {
                let (timeline, store) = (self.clone(), store.clone());
                std::thread::spawn(move || {
                    let mut older = Vec::new();
                    let error = backfill(&store, until, &mut older).err();
                    lock(&timeline.samples).splice(..0, older);
                    timeline.outcome.get_or_init(|| error.map(|it| it.to_string()));
                });
            });
        }
        let since: u64 = request.parse("since")?.unwrap_or(0);
        let outcome = self.outcome.get();
        if outcome.is_some() {
            self.prune(store);
        }
        let samples = lock(&self.samples);
        let start = samples.partition_point(|it| it.time <= since).saturating_sub(1);
        let items = encode(&thin(&samples[start..], RETURNED_MAX))?;
        Ok(format!(
            r#"{{"complete":{},"error":{},"items":{items}}}"#,
            outcome.is_some(),
            json!(outcome)
        ))
    }
}

fn backfill(store: &Store, until: u64, samples: &mut Vec<Sample>) -> Result<(), Error> {
    let (journal, _) = store.journal(Moment::Index(until))?;
    let mut past = journal.oldest()?;
    if past.index >= until {
        return Ok(());
    }
    let mut snapshots = journal.reader.snapshot_indexes().map_err(history::JournalError::from)?;
    snapshots.retain(|index| (past.index + 1..until).contains(index));
    let step = snapshots.len() / SAMPLED_SNAPSHOTS + 1;
    if journal.is_whole()
        && let Some(entry) = journal.batches(journal.first()..=until).next()
    {
        past = journal.past(Moment::Index(entry?.0.index))?;
    }
    for index in snapshots.into_iter().rev().skip(REPLAYED_SNAPSHOTS - 1).step_by(step).rev() {
        push(samples, &past);
        past = journal.past(Moment::Index(index))?;
    }
    push(samples, &past);
    for next in journal.next_after(past.index, until) {
        match next? {
            Next::Batch(place, batch) => {
                if batch.at.0 / 1000 != past.state.cluster.now.0 / 1000 {
                    push(samples, &past);
                }
                batch.apply(&mut past.state);
                past.index = place.index;
            }
            Next::Behind(_, behind) => past = *behind,
        }
    }
    Ok(())
}

/// Renders the `summary` endpoint: one sample, with object counts.
#[expect(clippy::unnecessary_wraps, reason = "all renderers have one signature")]
pub(crate) fn summary(frame: &Frame, _: &Request) -> Result<Value, Error> {
    let state = &frame.state;
    let mut summary = json!(Sample::of(frame.index, state));
    summary["agents"] = state.agents.len().into();
    let active = state.agents.values().filter(|it| it.is_active() && it.connection.is_connected());
    summary["active_agents"] = active.count().into();
    summary["frameworks"] = state.frameworks.len().into();
    summary["offers"] = state.offers.len().into();
    Ok(summary)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_history_stays_bounded_and_keeps_both_ends() {
        let (mut samples, mut past) = (Vec::new(), Past { index: 0, state: State::default() });
        for second in 1..=30_000 {
            past.index = second;
            past.state.cluster.now.0 = second * 1000;
            past.state.agent_counts.unreachable = second;
            push(&mut samples, &past);
            assert!(samples.len() <= SAMPLES_MAX);
        }
        let returned = thin(&samples, RETURNED_MAX);
        assert!((390..=402).contains(&returned.len()), "{}", returned.len());
        assert_eq!(
            (returned[0].lost_agents, returned[returned.len() - 1].lost_agents),
            (1, 30_000)
        );
    }
}
