//! Turns readings, exits and requests into frames, and keeps the latest figures for the metrics.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use agent_core::decide::Input;
use agent_core::state::State;
use agent_model::container_id;
use agent_model::exit::LimitedResource;
use ingress::report::InstanceCounts;
use protocol_server::metrics::{Kind, Labelled, Metrics};
use task_samples::frame::{Frame, INTERVAL_MS, Key, Totals};
use task_samples::store::{BYTES_MAX, Store, Writer};
use task_samples::table::{Rows, Selection};
use task_usage::load::{Load, Use};
use task_usage::names::uuid_of;

use super::idle_cache::IdleCache;
use super::meter::{Meter, Reading, Target, key_of};

/// The directory of the history, below the work directory.
const DIRECTORY: &str = "usage";
/// How long the metrics list an instance after its last request or its OOM kill.
const COUNTER_RETENTION_MS: u64 = 600_000;
/// A longer frame means that the host was suspended or its clock was set.
const FRAME_MS_MAX: u64 = 6 * INTERVAL_MS;

#[derive(Debug)]
pub(crate) struct Recorder {
    pub(super) meter: Meter,
    pub(super) work_dir: PathBuf,
    store: Store,
    /// Has its own lock, so that a slow disk does not hold up the event loop. The flag is set while writes fail.
    writer: Mutex<(Writer, bool)>,
    latest: Mutex<Latest>,
}

#[derive(Debug, Default)]
struct Latest {
    frame: Frame,
    load: Load,
    /// The last readings, by container.
    readings: BTreeMap<String, (Key, Reading)>,
    disk_bytes: BTreeMap<String, u64>,
    /// The requests and OOM kills since the agent started, with the time of the last one.
    counters: BTreeMap<Key, (u64, Totals)>,
    /// The containers that were OOM-killed during this frame, with the kills that are already counted.
    exits: BTreeMap<String, u64>,
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

impl Latest {
    fn count(&mut self, key: &Key, totals: &Totals) {
        self.frame.add(key, totals);
        if totals.requests > 0 || totals.oom_kills > 0 {
            let (time, sum) = self.counters.entry(key.clone()).or_default();
            *time = self.frame.start;
            sum.add(totals);
        }
    }

    fn counted_kills(&self, id: &str) -> u64 {
        let sampled = self.readings.get(id).map(|(_, reading)| reading.oom_kills);
        self.exits.get(id).copied().or(sampled).unwrap_or(0)
    }

    /// Returns what a container has used during the frame, unless it started within it.
    fn mean_use(&self, id: &str, reading: &Reading) -> Option<Use> {
        let cpu_ms = reading.cpu_ms.saturating_sub(self.readings.get(id)?.1.cpu_ms);
        let millicpus = (cpu_ms * 1000).checked_div(self.frame.end - self.frame.start)?;
        Some(Use { millicpus, memory_mb: reading.memory_bytes >> 20 })
    }

    fn add_reading(&mut self, id: &str, key: &Key, reading: &Reading) {
        let seconds = (self.frame.end - self.frame.start).div_ceil(1000);
        let earlier = self.readings.get(id).map_or_default(|(_, earlier)| *earlier);
        let oom_kills = reading.oom_kills.saturating_sub(self.counted_kills(id));
        // The victim has freed its memory before the sample.
        let spike = if oom_kills > 0 { reading.peak_bytes } else { 0 };
        let disk_bytes = self.disk_bytes.get(id);
        let totals = Totals {
            seconds,
            cpu_ms: reading.cpu_ms.saturating_sub(earlier.cpu_ms),
            cpu_periods: reading.periods.0.saturating_sub(earlier.periods.0),
            throttled_periods: reading.periods.1.saturating_sub(earlier.periods.1),
            memory_kb_seconds: (reading.memory_bytes >> 10) * seconds,
            memory_peak_kb: reading.memory_bytes.max(spike) >> 10,
            memory_limit_mb: reading.limit_bytes >> 20,
            disk_seconds: disk_bytes.map_or(0, |_| seconds),
            disk_kb_seconds: disk_bytes.map_or(0, |bytes| (bytes >> 10) * seconds),
            oom_kills,
            ..Totals::default()
        };
        self.count(key, &totals);
    }
}

impl Recorder {
    pub(crate) fn new(work_dir: PathBuf, meter: Meter) -> Self {
        let store = Store::new(&work_dir.join(DIRECTORY), BYTES_MAX);
        let writer = Mutex::new((store.writer(), false));
        Self { meter, work_dir, store, writer, latest: Mutex::default() }
    }

    fn latest(&self) -> MutexGuard<'_, Latest> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Completes the current frame, and returns the pause until the end of the next one.
    pub(super) fn sample(&self, running: Vec<Target>, idle: &mut IdleCache<Reading>) -> Duration {
        idle.expire(Instant::now());
        let now = now_ms();
        let services = running.iter().filter(|target| uuid_of(&target.executor_id).is_some());
        let services: Vec<_> = services
            .map(|target| (target.executor_id.clone(), target.container_id.clone()))
            .collect();
        let read = |it: Target| {
            self.meter.read(&it, idle).map(|reading| (it.container_id, (it.key, reading)))
        };
        let mut readings: BTreeMap<_, _> = running.into_iter().filter_map(read).collect();
        let mut latest = self.latest();
        // A timer is a little early or late.
        let end = if now.abs_diff(latest.frame.end) < 1000 { latest.frame.end } else { now };
        let mut next = Frame {
            start: end,
            end: (end + 1000).next_multiple_of(INTERVAL_MS),
            ..Frame::default()
        };
        if (1..=FRAME_MS_MAX).contains(&end.saturating_sub(latest.frame.start)) {
            latest.frame.end = end;
            let used = services.into_iter().filter_map(|(executor, id)| {
                Some((executor, latest.mean_use(&id, &readings.get(&id)?.1)?))
            });
            latest.load = Load { instances: used.collect() };
            for (id, (key, reading)) in &readings {
                latest.add_reading(id, key, reading);
            }
        } else {
            // The counters cover an unknown time, as after the agent's start, so they are only the baseline.
            latest.load = Load::default();
            next.rows = std::mem::take(&mut latest.frame.rows);
        }
        latest.counters.retain(|key, (time, _)| {
            end.saturating_sub(*time) < COUNTER_RETENTION_MS
                || readings.values().any(|it| it.0 == *key)
        });
        for (id, kills) in std::mem::take(&mut latest.exits) {
            readings.entry(id).and_modify(|(_, it)| it.oom_kills = it.oom_kills.max(kills));
        }
        latest.readings = readings;
        let due = next.end;
        let complete = std::mem::replace(&mut latest.frame, next);
        drop(latest);
        self.write(&complete);
        Duration::from_millis(due.saturating_sub(now_ms()).min(2 * INTERVAL_MS))
    }

    /// Returns what the instances of services used during the last frame.
    pub(super) fn load(&self) -> Load {
        self.latest().load.clone()
    }

    /// Stores the requests and OOM kills of the current frame, before the agent stops.
    pub(crate) fn flush(&self) {
        let frame = std::mem::take(&mut self.latest().frame);
        self.write(&frame);
    }

    fn write(&self, frame: &Frame) {
        if frame.start == 0 {
            return;
        }
        let (writer, is_failing) = &mut *self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        let result = writer.append(frame);
        if let (Err(error), false) = (&result, *is_failing) {
            tracing::warn!(%error, "cannot store usage samples; the history will have a gap");
        }
        *is_failing = result.is_err();
    }

    /// Counts the OOM kills of a container that has failed, since its cgroup is removed before the next sample.
    pub(crate) fn observe(&self, state: &State, input: &Input) {
        let Input::Exited { executor, container_id, exit } = input else { return };
        let limit_mb = match exit.limitation.as_ref().map(|it| &it.resource) {
            Some(LimitedResource::Memory { limit_mb }) => *limit_mb,
            // The host may have run out of memory.
            _ if exit.failure.is_some() => 0,
            _ => return,
        };
        let id = container_id::outermost(container_id);
        let kills = self.meter.oom_kills(id).max(u64::from(limit_mb > 0));
        if kills > 0 {
            let mut latest = self.latest();
            let totals = Totals {
                oom_kills: kills.saturating_sub(latest.counted_kills(id)),
                memory_peak_kb: limit_mb << 10,
                memory_limit_mb: limit_mb,
                ..Totals::default()
            };
            latest.count(&key_of(state, executor), &totals);
            latest.exits.insert(id.to_owned(), kills);
        }
    }

    /// Counts the requests that the proxies have reported since the last call.
    pub(crate) fn count_requests(&self, counts: InstanceCounts) {
        let mut latest = self.latest();
        for (service, instance, [requests, errors]) in counts {
            let totals = Totals { requests, errors, ..Totals::default() };
            latest.count(&Key::of_requests(&service, &instance), &totals);
        }
    }

    /// Replaces the sizes of the containers on disk.
    pub(super) fn set_disk_bytes(&self, sizes: BTreeMap<String, u64>) {
        self.latest().disk_bytes = sizes;
    }

    /// Reads the history. Blocks.
    pub(crate) fn read(&self, selection: &Selection) -> io::Result<Rows> {
        let current = self.latest().frame.clone();
        let mut rows = self.store.read(selection, &current)?.into_rows();
        rows.add_connections(selection, network::host::lookups::read(&self.work_dir));
        Ok(rows)
    }

    /// Adds the metrics of each instance.
    pub(crate) fn add_metrics(&self, metrics: &mut Metrics) {
        let mut set = |kind, key: &Key, after: &str, value: f64| {
            let workload = key.workload.trim_start_matches('/');
            let labels = [
                ("framework_id", &*key.framework),
                ("workload", workload),
                ("task", &*key.instance),
            ];
            metrics.labelled(kind, Labelled { before: "task", labels: &labels, after }, value);
        };
        let latest = self.latest();
        for (id, (key, reading)) in &latest.readings {
            set(Kind::Counter, key, "cpu_secs", reading.cpu_ms as f64 / 1000.0);
            set(Kind::Gauge, key, "memory_bytes", reading.memory_bytes as f64);
            set(Kind::Counter, key, "oom_kills", 0.0);
            if reading.limit_bytes > 0 {
                set(Kind::Gauge, key, "memory_limit_bytes", reading.limit_bytes as f64);
            }
            if let Some(bytes) = latest.disk_bytes.get(id) {
                set(Kind::Gauge, key, "disk_bytes", *bytes as f64);
            }
        }
        for (key, (_, totals)) in &latest.counters {
            if totals.requests > 0 {
                set(Kind::Counter, key, "requests", totals.requests as f64);
                set(Kind::Counter, key, "request_errors", totals.errors as f64);
            } else {
                set(Kind::Counter, key, "oom_kills", totals.oom_kills as f64);
            }
        }
    }
}
