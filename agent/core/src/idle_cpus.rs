//! Estimates the CPUs that tasks have reserved but do not use, and selects the borrowers that must return them.
//!
//! Each change of the estimate is a journal entry, so it moves in steps, and ignores a single unusual measurement. All
//! amounts are thousandths of a CPU.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

const CPU: u64 = 1000;
/// The estimate falls once this many consecutive measurements are below it.
const FALL_AFTER: usize = 2;
/// The estimate rises once this many consecutive measurements are above it.
const RISE_AFTER: usize = 3;

/// How an executor uses its CPUs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tenure {
    /// It has reserved them, and lends what it does not use.
    Owner,
    /// It is a preemptible job's task on CPUs that no other task has reserved.
    Preemptible,
    Revocable,
}

/// One executor at the time of a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub tenure: Tenure,
    pub cpus: u64,
    /// Its CPU time since its start, if that can be read.
    pub cpu_ms: Option<u64>,
}

/// What the owners did in one interval.
#[derive(Clone, Copy, Debug)]
struct Measurement {
    idle: u64,
    /// Includes the reservations of the owners that have no measurement.
    busy: u64,
}

/// The recent measurements of one agent.
#[derive(Debug)]
pub struct IdleCpus {
    total: u64,
    stale_after_ms: u64,
    measured_at_ms: u64,
    /// The latest sample of each container, and the time of its first.
    samples: BTreeMap<String, (Sample, u64)>,
    /// Newest first.
    recent: VecDeque<Measurement>,
    estimate: u64,
}

impl IdleCpus {
    /// Starts without an estimate, on an agent that offers `total` CPUs.
    pub fn new(total: u64, stale_after_ms: u64) -> Self {
        Self {
            total,
            stale_after_ms,
            measured_at_ms: 0,
            samples: BTreeMap::new(),
            recent: VecDeque::new(),
            estimate: 0,
        }
    }

    /// Adds the samples of all containers, by id, and returns the estimate.
    pub fn measure(&mut self, now_ms: u64, samples: BTreeMap<String, Sample>) -> u64 {
        let elapsed_ms = now_ms.saturating_sub(std::mem::replace(&mut self.measured_at_ms, now_ms));
        if (1..=self.stale_after_ms).contains(&elapsed_ms) || crate::planted("StaleEstimateKept") {
            self.recent.push_front(self.compare(&samples, elapsed_ms));
            self.recent.truncate(RISE_AFTER);
            self.adjust();
        } else {
            self.recent.clear();
            self.estimate = 0;
        }
        let dated = samples.into_iter().map(|(id, sample)| {
            let since_ms = self.samples.get(&id).map_or(now_ms, |(_, since_ms)| *since_ms);
            (id, (sample, since_ms))
        });
        self.samples = dated.collect();
        self.estimate
    }

    fn compare(&self, samples: &BTreeMap<String, Sample>, elapsed_ms: u64) -> Measurement {
        let (mut reserved, mut used, mut unmeasured) = (0, 0, 0);
        for (id, sample) in samples.iter().filter(|(_, sample)| sample.tenure == Tenure::Owner) {
            match self
                .samples
                .get(id)
                .and_then(|(earlier, _)| sample.cpu_ms?.checked_sub(earlier.cpu_ms?))
            {
                Some(cpu_ms) => {
                    (reserved, used) = (reserved + sample.cpus, used + cpu_ms * CPU / elapsed_ms);
                }
                None => unmeasured += sample.cpus,
            }
        }
        // A task cannot mix revocable and regular CPUs, so the rest of a partly reserved CPU would stay idle.
        let lendable = reserved.next_multiple_of(CPU).min(self.total.saturating_sub(unmeasured));
        Measurement { idle: lendable.saturating_sub(used), busy: used + unmeasured }
    }

    /// Rounds in the borrowers' favor, because they get only the cycles that the owners leave.
    fn adjust(&mut self) {
        let step = if self.total > 16 * CPU { CPU } else { CPU / 4 };
        let rounded = |idle: u64, margin: u64| (idle + margin) / step * step;
        let idle = || self.recent.iter().map(|measurement| measurement.idle);
        if self.recent.len() >= RISE_AFTER {
            self.estimate = self.estimate.max(rounded(idle().min().unwrap_or(0), step / 2));
        }
        self.estimate =
            self.estimate.min(rounded(idle().take(FALL_AFTER).max().unwrap_or(0), step * 7 / 8));
    }

    /// Returns the youngest revocable containers that have lost at least half of their CPUs to the owners.
    pub fn victims(&self) -> Vec<&str> {
        if self.recent.len() < RISE_AFTER || crate::planted("OwnerLoadIgnored") {
            return Vec::new();
        }
        let of =
            |tenure| self.samples.iter().filter(move |(_, (sample, _))| sample.tenure == tenure);
        let [revocable, preemptible] = [Tenure::Revocable, Tenure::Preemptible]
            .map(|tenure| of(tenure).map(|(_, (sample, _))| sample.cpus).sum::<u64>());
        // An estimate also falls when an owner ends, which leaves its CPUs free.
        let excess = |measurement: &Measurement| {
            let overload = (revocable + preemptible + measurement.busy).saturating_sub(self.total);
            overload.min(revocable.saturating_sub(self.estimate.max(measurement.idle)))
        };
        let mut excess = self.recent.iter().take(FALL_AFTER).map(excess).min().unwrap_or(0);
        let mut borrowers: Vec<_> = of(Tenure::Revocable).collect();
        borrowers.sort_by_key(|(_, (_, since_ms))| Reverse(*since_ms));
        let mut victims = Vec::new();
        for (id, (sample, _)) in borrowers {
            if sample.cpus > 0 && excess * 2 >= sample.cpus {
                excess = excess.saturating_sub(sample.cpus);
                victims.push(id.as_str());
            }
        }
        victims
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An agent with four CPUs and one owner, measured every second.
    struct Host {
        idle: IdleCpus,
        now_ms: u64,
        samples: BTreeMap<String, Sample>,
    }

    impl Host {
        fn lending(reserved: u64) -> Self {
            let mut host =
                Self { idle: IdleCpus::new(4000, 3000), now_ms: 0, samples: BTreeMap::new() };
            host.start("owner", Tenure::Owner, reserved);
            assert_eq!(host.run(&[0, 0, 0])[..2], [0, 0], "a new owner is observed first");
            host
        }

        fn start(&mut self, id: &str, tenure: Tenure, cpus: u64) {
            self.samples.insert(id.into(), Sample { tenure, cpus, cpu_ms: Some(0) });
            self.run(&[0]);
        }

        /// Returns the estimate after each of the owner's loads.
        fn run(&mut self, loads: &[u64]) -> Vec<u64> {
            let measure = |load: &u64| {
                self.now_ms += 1000;
                if let Some(cpu_ms) =
                    self.samples.get_mut("owner").and_then(|owner| owner.cpu_ms.as_mut())
                {
                    *cpu_ms += load;
                }
                self.idle.measure(self.now_ms, self.samples.clone())
            };
            loads.iter().map(measure).collect()
        }
    }

    #[test]
    fn reservations_are_lent_in_whole_cpus() {
        for (reserved, lent) in [(0, 0), (5, 1000), (1500, 2000), (4000, 4000)] {
            assert_eq!(Host::lending(reserved).run(&[20]), [lent]);
        }
    }

    #[test]
    fn the_estimate_ignores_a_spike_and_follows_a_load() {
        assert_eq!(
            Host::lending(4000).run(&[3000, 0, 3000, 3000, 0, 0, 0]),
            [4000, 4000, 4000, 1000, 1000, 1000, 4000]
        );
    }

    #[test]
    fn noise_around_any_load_changes_nothing() {
        for load in (0..4000).step_by(7) {
            let loads: Vec<u64> = (0..40).map(|second| load + second / 4 % 2 * 90).collect();
            let estimates = Host::lending(4000).run(&loads);
            assert!(
                estimates[8..].iter().all(|estimate| *estimate == estimates[8]),
                "{load}: {estimates:?}"
            );
        }
    }

    #[test]
    fn stale_measurements_stop_the_lending() {
        let mut host = Host::lending(4000);
        host.start("borrower", Tenure::Revocable, 4000);
        host.now_ms += 3000;
        for expected in [0, 0, 0, 4000] {
            assert_eq!((host.run(&[0])[0], host.idle.victims().len()), (expected, 0));
        }
        host.samples
            .insert("owner".into(), Sample { tenure: Tenure::Owner, cpus: 4000, cpu_ms: None });
        assert_eq!(host.run(&[0, 0]), [4000, 0]);
    }

    #[test]
    fn the_youngest_borrowers_yield_to_a_lasting_load() {
        let mut host = Host::lending(4000);
        for id in ["b", "d", "a", "c"] {
            host.start(id, Tenure::Revocable, 1000);
        }
        for (load, victims) in
            [(400, ""), (400, ""), (2000, ""), (2000, "ca"), (4000, "ca"), (4000, "cadb")]
        {
            host.run(&[load]);
            assert_eq!(host.idle.victims().concat(), victims, "at {load}");
        }
        host.samples.remove("owner");
        assert_eq!(
            (host.run(&[0, 0, 0])[2], host.idle.victims().len()),
            (0, 0),
            "its CPUs are free"
        );
    }
}
