//! Measures the sandbox, the writable layers and the volumes of each executor, the more rarely the longer that takes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_containers::isolators::Freshness;
use agent_containers::storage::volume_paths::VolumePath;
use agent_core::state::State;
use agent_model::sandbox_layout;
use agent_model::volume::Volume;
use rustix::time::{ClockId, clock_gettime};

use super::idle_cache::IdleCache;
use super::recorder::Recorder;
use crate::runtime::event_loop::SharedData;

/// The pause between rounds. A container is first measured in its second round, which brief tasks do not reach.
const PAUSE: Duration = Duration::from_secs(5);
const INTERVAL_MIN: Duration = Duration::from_secs(60);
const INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// How long the size of a container that has not run is kept. Others can write to its volumes.
const IDLE_INTERVAL: Duration = Duration::from_secs(290);
/// The scans of a container are spaced by this multiple of their CPU time, times the number of containers. So all scans
/// together take 0.2 % of a core, and a container with many files delays only its own.
const SCAN_SPACING: u32 = 500;

pub(super) struct DiskSampler {
    recorder: Arc<Recorder>,
    data: SharedData,
    /// When each container is due, and its last size.
    known: BTreeMap<String, (Instant, Option<u64>)>,
    idle: IdleCache<u64>,
}

/// An executor that is due.
struct Scan {
    id: String,
    containers: Vec<String>,
    directories: Vec<PathBuf>,
}

fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

impl DiskSampler {
    pub(super) fn new(recorder: Arc<Recorder>, data: SharedData) -> Self {
        Self { recorder, data, known: BTreeMap::new(), idle: IdleCache::default() }
    }

    /// Measures the executors that are due, and returns the pause until the next round.
    pub(super) fn measure(&mut self) -> Duration {
        let data = self.data.clone();
        let scans = self.plan(&data.read().state);
        self.idle.expire_after(Instant::now(), IDLE_INTERVAL);
        for Scan { id, containers, directories } in scans {
            let cpu_ns = self.recorder.meter.cpu_ns(&id);
            if let Some(bytes) = self.idle.get(&id, cpu_ns) {
                self.known.insert(id, (Instant::now() + INTERVAL_MIN, Some(bytes)));
                continue;
            }
            let began = cpu_time();
            // A walk from the start of a container would stand for its whole first interval.
            let is_first = self.known.get(&id).is_none_or(|(_, bytes)| bytes.is_none());
            let freshness = if is_first { Freshness::Current } else { Freshness::Recent };
            let Some(bytes) = self.scan(&containers, directories, freshness) else { continue };
            self.idle.insert(&id, cpu_ns, bytes);
            let spacing = SCAN_SPACING * self.known.len() as u32;
            let interval =
                (cpu_time().saturating_sub(began) * spacing).clamp(INTERVAL_MIN, INTERVAL_MAX);
            self.known.insert(id, (Instant::now() + interval, Some(bytes)));
        }
        let sizes = self.known.iter().filter_map(|(id, (_, bytes))| Some((id.clone(), (*bytes)?)));
        self.recorder.set_disk_bytes(sizes.collect());
        PAUSE
    }

    fn plan(&mut self, state: &State) -> Vec<Scan> {
        let (earlier, now) = (std::mem::take(&mut self.known), Instant::now());
        let (work_dir, mut scans) = (&self.recorder.work_dir, Vec::new());
        for (key, executor) in state.executors.iter().filter(|(_, it)| !it.has_ended) {
            let id = executor.container_id.clone();
            let known = earlier.get(&id).copied();
            self.known.insert(id.clone(), known.unwrap_or((now, None)));
            if known.is_some_and(|(due, _)| due <= now) {
                let of_tasks = state.unfinished_of(key).flat_map(|task| &task.resources);
                let volumes = executor.info.resources.iter().chain(of_tasks).filter_map(Volume::of);
                // A scan of another disk could block, or keep that disk from being unmounted.
                let local = volumes.filter(|it| it.disk.is_work_dirs());
                let sandbox = sandbox_layout::path(work_dir, state.agent_id(), key, &id);
                let directories = local.map(|it| it.directory(work_dir)).chain([sandbox]).collect();
                scans.push(Scan { id, containers: executor.running_containers(), directories });
            }
        }
        scans
    }

    /// Returns `None` if a container has not started yet.
    fn scan(
        &self,
        containers: &[String],
        mut directories: Vec<PathBuf>,
        freshness: Freshness,
    ) -> Option<u64> {
        let (work_dir, containerizer) =
            (&self.recorder.work_dir, &self.recorder.meter.containerizer);
        for id in containers {
            let footprint = containerizer.footprint(id)?;
            let is_own = |path: &PathBuf| path.starts_with(work_dir) && path != work_dir;
            directories.extend(footprint.mounts.into_iter().filter(is_own).chain(footprint.layers));
        }
        Some(containerizer.disk_usage(directories, containers, freshness, false).bytes)
    }
}
