//! Recommends a reservation from the history of a workload.

use crate::api::{Reservation, Sample};

const MEASURED_SECONDS_MIN: u64 = 30;
const MARGIN: f64 = 1.15;
/// An instance that was OOM-killed needs more than it could show.
const OOM_MARGIN: f64 = 1.5;
/// CPU time is shared, so the rarest peaks need no reservation.
const CPU_PERCENTILE: usize = 95;
const MEMORY_STEP: u64 = 16 << 20;

/// Returns what one instance should reserve, unless too little was measured.
pub fn recommend(samples: &[Sample]) -> Option<Reservation> {
    let seconds = samples.iter().map(|sample| sample.measured_seconds).fold(0, u64::saturating_add);
    let mut cpus: Vec<f64> = samples.iter().filter_map(|sample| sample.cpus_per_instance).collect();
    cpus.sort_by(f64::total_cmp);
    let busy = cpus.get((cpus.len() * CPU_PERCENTILE).div_ceil(100).checked_sub(1)?)?;
    let needed = |sample: &Sample| {
        (sample.memory_peak_bytes as f64 * if sample.oom_kills > 0 { OOM_MARGIN } else { MARGIN })
            as u64
    };
    let memory_bytes =
        samples.iter().map(needed).max()?.max(1).checked_next_multiple_of(MEMORY_STEP)?;
    let cpus = (busy * MARGIN * 100.0).ceil().max(1.0) / 100.0;
    (seconds >= MEASURED_SECONDS_MIN).then_some(Reservation { instances: 1, cpus, memory_bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_covers_every_peak_and_cpus_all_but_the_rarest() {
        let sample = |cpus, megabytes: u64| Sample {
            cpus_per_instance: Some(cpus),
            measured_seconds: 10,
            memory_peak_bytes: megabytes << 20,
            ..Sample::default()
        };
        let of = |samples: &[Sample]| {
            recommend(samples).map(|found| (found.cpus, found.memory_bytes >> 20))
        };
        let mut samples = vec![sample(0.5, 100); 20];
        assert_eq!([of(&[]), of(&samples[..2]), of(&samples)], [None, None, Some((0.58, 128))]);
        samples[7] = sample(4.0, 200);
        assert_eq!(of(&samples), Some((0.58, 240)));
        samples[7].oom_kills = 1;
        assert_eq!(of(&samples), Some((0.58, 304)));
        assert_eq!(of(&[sample(0.0, 0); 3]), Some((0.01, 16)));
    }
}
