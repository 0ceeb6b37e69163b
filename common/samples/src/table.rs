//! Selects rows and adds them up by step: first on each agent, and then on the master.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use task_usage::names;

use crate::api::{Grouping, POINTS_MAX, Query, Sample, Series};
use crate::frame::{INTERVAL_MS, Key, PERIOD_MS, Totals};

/// The maximum number of samples in the response of an agent or a master.
const SAMPLES_MAX: usize = 40_000;
/// A shorter range is read from the samples while they exist, since only they name every brief task.
const SUMMARIZED_RANGE_MS: u64 = 3 * 3_600_000;

/// What a master requests of an agent.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Selection {
    pub name: String,
    pub since: u64,
    pub until: u64,
    pub step_ms: u64,
    pub by: Grouping,
    /// The id of the built-in scheduler's framework. Only its tasks and those of namespaces' frameworks have a workload.
    pub framework: String,
    /// Limits the rows to what a principal may view.
    pub scope: Option<Scope>,
}

/// What a principal may view.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Scope {
    /// With their creation times. Earlier rows belong to another owner of the name.
    pub namespaces: BTreeMap<String, u64>,
    pub workloads: Vec<String>,
}

impl Selection {
    /// Aligns a query's range and step with the stored frames.
    pub fn new(query: &Query) -> Self {
        let points = query.points.clamp(1, POINTS_MAX);
        let step = |since| query.until.saturating_sub(since).div_ceil(points).clamp(1, 1 << 60);
        let is_coarse = points > 1 && step(query.since) > PERIOD_MS / 2;
        let unit = if is_coarse { PERIOD_MS } else { INTERVAL_MS };
        let since = query.since / unit * unit;
        let (name, step_ms) = (names::short_name(&query.name), step(since).next_multiple_of(unit));
        Self { name, since, until: query.until, step_ms, by: query.by, ..Self::default() }
    }

    pub(crate) fn overlaps(&self, (start, end): (u64, u64)) -> bool {
        start < self.until && end > self.since
    }

    /// Returns whether the summary of a period gives the same result as its samples.
    pub(crate) fn allows_summary(&self, (start, end): (u64, u64)) -> bool {
        self.until.saturating_sub(self.since) > SUMMARIZED_RANGE_MS
            && (self.since <= start && end <= self.until)
            && self.step_of(start) == self.step_of(end.saturating_sub(1))
    }

    fn step_of(&self, time: u64) -> u64 {
        let offset = time.saturating_sub(self.since);
        self.since + offset - offset % self.step_ms.max(1)
    }

    /// Returns a selected key in the form that both its host and the ingress hosts give it.
    pub fn select(&self, mut key: Key) -> Option<Key> {
        if key.framework == self.framework {
            key.framework.clear();
        } else if !key.framework.is_empty() && !names::is_framework(&key.workload) {
            key.workload.clear();
        }
        // The containers of a pod are measured together.
        let instance = self.name.split('/').next().filter(|it| !it.is_empty());
        let is_named = self.name.is_empty()
            || instance == Some(&key.instance)
            || names::selects(&self.name, &key.workload);
        is_named.then_some(key)
    }

    /// Returns whether the principal may view a row that starts at this time.
    pub fn is_visible(&self, key: &Key, start: u64) -> bool {
        self.scope.as_ref().is_none_or(|scope| {
            let created = key.namespace().and_then(|it| scope.namespaces.get(it));
            created.is_some_and(|it| start.saturating_add(INTERVAL_MS) > *it)
                || scope.workloads.contains(&key.workload)
        })
    }
}

/// The totals of one step, and when their measurements began and ended.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Cell {
    measured: Option<(u64, u64)>,
    totals: Totals,
}

impl Cell {
    fn add(&mut self, other: &Self) {
        let both = self.measured.zip(other.measured).map(|(a, b)| (a.0.min(b.0), a.1.max(b.1)));
        self.measured = both.or(self.measured).or(other.measured);
        self.totals.add(&other.totals);
    }

    /// Divides by the time in which anything ran, so that concurrent instances add up and successive ones do not.
    fn sample(&self, time: u64) -> Sample {
        let totals = &self.totals;
        let elapsed =
            self.measured.map_or(0, |(start, end)| end.saturating_sub(start).div_ceil(1000));
        let mean = |sum: u64, seconds: u64| sum.checked_div(seconds.min(elapsed));
        let bytes = |kb: u64| kb.saturating_mul(1024);
        Sample {
            time,
            cpus: mean(totals.cpu_ms, totals.seconds).map(|it| it as f64 / 1000.0),
            cpus_per_instance: totals
                .cpu_ms
                .checked_div(totals.seconds)
                .map(|millicpus| millicpus as f64 / 1000.0),
            measured_seconds: totals.seconds,
            memory_bytes: mean(totals.memory_kb_seconds, totals.seconds).map(bytes),
            memory_peak_bytes: bytes(totals.memory_peak_kb),
            memory_limit_bytes: totals.memory_limit_mb.saturating_mul(1 << 20),
            disk_bytes: mean(totals.disk_kb_seconds, totals.disk_seconds).map(bytes),
            oom_kills: totals.oom_kills,
            requests: totals.requests,
            errors: totals.errors,
            throttled: (totals.cpu_periods > 0)
                .then(|| totals.throttled_periods as f64 / totals.cpu_periods as f64),
        }
    }
}

/// An agent's response.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Rows {
    series: Vec<(Key, BTreeMap<u64, Cell>)>,
    is_truncated: bool,
    /// Pairs of a workload, and a service whose name it has looked up.
    connections: Vec<(String, String)>,
}

impl Rows {
    /// Adds the lookups of the selected workloads: the time, the client and the service of each.
    pub fn add_connections(&mut self, selection: &Selection, lookups: Vec<(u64, String, String)>) {
        for (time, workload, service) in lookups {
            let key = selection.select(Key { workload, ..Key::default() });
            let visible = key.filter(|key| selection.is_visible(key, time));
            self.connections.extend(visible.map(|key| (key.workload, service)));
        }
    }
}

/// A key, with a hostname if equal keys of different hosts are different series.
type SeriesKey = (Key, String);

/// Totals by series and step.
#[derive(Debug, Default)]
pub struct Table {
    series: BTreeMap<SeriesKey, BTreeMap<u64, Cell>>,
    /// Where each instance was measured last, and when.
    hosts: BTreeMap<SeriesKey, (u64, String)>,
    samples: usize,
    pub is_truncated: bool,
    pub connections: BTreeSet<(String, String)>,
}

impl Table {
    /// Adds the row of a frame, if it is in the selection's range and scope.
    pub(crate) fn record(
        &mut self,
        selection: &Selection,
        times: (u64, u64),
        key: &Key,
        totals: &Totals,
    ) {
        if !selection.overlaps(times) || !selection.is_visible(key, times.0) {
            return;
        }
        let cell = Cell { measured: (totals.seconds > 0).then_some(times), totals: *totals };
        let key = match selection.by {
            Grouping::Instance => key.clone(),
            Grouping::Workload => Key { instance: String::new(), ..key.clone() },
            Grouping::Host | Grouping::Total => Key::default(),
        };
        self.add((key, String::new()), selection.step_of(times.0), &cell);
    }

    fn add(&mut self, key: SeriesKey, time: u64, cell: &Cell) {
        if let Some(known) = self.series.get_mut(&key).and_then(|it| it.get_mut(&time)) {
            known.add(cell);
        } else if self.samples < SAMPLES_MAX {
            self.series.entry(key).or_default().insert(time, *cell);
            self.samples += 1;
        } else {
            self.is_truncated = true;
        }
    }

    pub fn into_rows(self) -> Rows {
        let series = self.series.into_iter().map(|((key, _), cells)| (key, cells)).collect();
        Rows { series, is_truncated: self.is_truncated, connections: Vec::new() }
    }

    /// Adds the response of an agent.
    pub fn merge(&mut self, by: Grouping, hostname: &str, rows: Rows) {
        self.is_truncated |= rows.is_truncated;
        self.connections.extend(rows.connections);
        for (key, cells) in rows.series {
            // The executors of other frameworks can have the same id on every host.
            let is_per_host =
                by == Grouping::Host || by == Grouping::Instance && !key.framework.is_empty();
            let key = (key, if is_per_host { hostname.to_owned() } else { String::new() });
            for (time, cell) in &cells {
                self.add(key.clone(), *time, cell);
            }
            let ran = |totals: &Totals| totals.seconds > 0 || totals.oom_kills > 0;
            let is_local = |cell: &Cell| {
                by == Grouping::Host || !key.0.instance.is_empty() && ran(&cell.totals)
            };
            if let Some((time, _)) = cells.iter().rfind(|(_, cell)| is_local(cell))
                && self.series.contains_key(&key)
                && self.hosts.get(&key).is_none_or(|(known, _)| known < time)
            {
                self.hosts.insert(key, (*time, hostname.to_owned()));
            }
        }
    }

    pub fn into_series(mut self) -> Vec<Series> {
        let all = self.series.into_iter().map(|(key, cells)| Series {
            hostname: self.hosts.remove(&key).map_or_default(|(_, name)| name),
            framework_id: key.0.framework,
            framework: String::new(),
            workload: key.0.workload,
            instance: key.0.instance,
            reserved: None,
            samples: cells.iter().map(|(time, cell)| cell.sample(*time)).collect(),
        });
        all.collect()
    }
}
