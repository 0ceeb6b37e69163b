//! `--protect-reservations`: stops the heaviest users above their reservations when the host or a quota runs out.
//! It also sets the CPU weights of services, and reports what they use above their reservations.
//!
//! Each monitor sleeps for as long as the fastest consumer would need to use up what is free, so an idle host is rarely
//! checked. Disk scans have their own threads, because they can take long.

mod census;
mod disk;
mod disk_monitors;
mod disk_outcomes;
mod disk_scan;
mod excesses;
mod memory;
mod readings;
mod results;
mod seniority;
mod walks;
mod weights;
mod workloads;

use std::sync::{Arc, mpsc};

use agent_channel::Feed;
use agent_config::Flags;
use agent_containers::containerizer::mesos::MesosContainerizer;
use agent_shim::cgroups::Cgroups;

pub(crate) use self::disk::Expendable;
pub(crate) use self::disk::reserve_bytes as disk_reserve_bytes;
use self::disk_monitors::DiskMonitors;
use self::memory::MemoryMonitor;
use self::weights::WeightMonitor;
use self::workloads::Workloads;
use super::event_loop::SharedData;
use super::periodic::repeat;
use super::sandboxes::Sandboxes;

/// Starts the monitors, which run until the result is dropped.
pub(crate) fn start(
    config: &Flags,
    cgroups: Option<Arc<Cgroups>>,
    sandboxes: Sandboxes,
    copies: Arc<dyn Expendable>,
    (data, containerizer, feed): (SharedData, Arc<MesosContainerizer>, Feed),
) -> Vec<mpsc::Sender<()>> {
    if !config.eviction.is_enabled() {
        feed.report(|all| &mut all.memory_shortage, &String::new());
        feed.report(|all| &mut all.disk_shortage, &String::new());
        return Vec::new();
    }
    let workloads = Workloads::new(data, containerizer, feed);
    let mut disk = DiskMonitors::new(config, workloads.clone(), sandboxes, copies);
    let mut running = vec![repeat("evict-disk", move || disk.check())];
    if let Some(cgroups) = cgroups {
        let mut weights =
            WeightMonitor::new(cgroups.clone(), workloads.clone(), config.runtime_dir());
        running.push(repeat("cpu-weights", move || weights.check()));
        let mut memory = MemoryMonitor::new(config, cgroups, workloads);
        running.push(repeat("evict-memory", move || memory.check()));
    }
    running
}
