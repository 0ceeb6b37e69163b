//! Measures what services use above their reservations, so that the leader gives it to no other work.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use agent_shim::cgroups::{Cgroups, Subsystem};
use task_usage::load::{Excesses, Use};
use task_usage::names::workload_of;

use super::readings::Readings;
use super::workloads::Workload;

const INTERVAL: Duration = Duration::from_secs(10);
/// Growth of all containers by this much is measured before the interval ends, but not more often than `INTERVAL_MIN`.
const GROWTH_BYTES: u64 = 32 << 20;
pub(super) const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// How long memory is still reported after an eviction, so that a service can restart or grow into it.
const HOLD: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct ExcessMeter {
    measured_at: Option<Instant>,
    /// The least memory that all containers have used since then.
    lowest_bytes: u64,
    /// By container.
    periods: BTreeMap<String, CpuPeriod>,
    /// The time and the excess megabytes of the latest hold for each service.
    held: BTreeMap<String, (Instant, u64)>,
}

#[derive(Clone, Copy)]
struct CpuPeriod {
    began: Instant,
    /// The container's CPU time at that moment.
    cpu_ms: u64,
    /// The mean of the period before.
    millicpus: u64,
}

impl ExcessMeter {
    pub(super) fn is_due(&mut self, cgroups: &Cgroups) -> bool {
        let used = cgroups.used_bytes(&cgroups.top(Subsystem::Memory));
        self.lowest_bytes = self.lowest_bytes.min(used);
        let interval =
            if used - self.lowest_bytes >= GROWTH_BYTES { INTERVAL_MIN } else { INTERVAL };
        self.measured_at.is_none_or(|time| time.elapsed() >= interval)
    }

    /// Keeps reporting at least this excess for a workload that is a service, and makes a measurement due.
    pub(super) fn hold(&mut self, workload: &Workload, excess_mb: u64) {
        if let Some(name) = workload_of(&workload.name).filter(|_| workload.is_protected()) {
            self.held.insert(name, (Instant::now(), excess_mb));
        }
        self.measured_at = None;
    }

    pub(super) fn measure(
        &mut self,
        cgroups: &Cgroups,
        all: &[Workload],
        readings: &Readings,
    ) -> Excesses {
        let (now, earlier, mut excesses) =
            (Instant::now(), std::mem::take(&mut self.periods), Excesses::new());
        (self.measured_at, self.lowest_bytes) =
            (Some(now), cgroups.used_bytes(&cgroups.top(Subsystem::Memory)));
        for workload in all.iter().filter(|workload| workload.is_protected()) {
            let Some(name) = workload_of(&workload.name) else { continue };
            let reading = readings.get(&workload.id);
            let cpu_ms = reading.cpu_ms;
            let mut period = earlier.get(&workload.id).copied().unwrap_or(CpuPeriod {
                began: now,
                cpu_ms,
                millicpus: 0,
            });
            let length = now.duration_since(period.began);
            if length >= INTERVAL {
                let millicpus =
                    cpu_ms.saturating_sub(period.cpu_ms) * 1000 / length.as_millis() as u64;
                period = CpuPeriod { began: now, cpu_ms, millicpus };
            }
            self.periods.insert(workload.id.clone(), period);
            let sum = excesses.entry(name).or_default();
            sum.millicpus += period.millicpus.saturating_sub(workload.reserved_millicpus());
            sum.memory_mb += reading.used_mb.saturating_sub(workload.reserved("mem"));
        }
        self.held.retain(|_, (time, _)| time.elapsed() < HOLD);
        for (name, (_, excess_mb)) in &self.held {
            let sum = excesses.entry(name.clone()).or_default();
            sum.memory_mb = sum.memory_mb.max(*excess_mb);
        }
        excesses.retain(|_, excess| *excess != Use::default());
        excesses
    }
}
