//! The random sorter: weighted random order instead of DRF.

use super::shuffle::next;

/// Orders nodes by random arrival times. The earliest comes first, and draws a later time after each offer. Intervals
/// are exponentially distributed with a rate equal to the weight (a Poisson process). They are memoryless, so each node
/// comes first with a probability proportional to its weight, regardless of earlier draws.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sampler {
    seed: u64,
}

impl Sampler {
    /// Creates a sampler from a seed.
    pub(super) fn new(seed: u64) -> Self {
        Self { seed }
    }

    /// Derives an independent sampler for each number.
    pub(super) fn apart(self, number: usize) -> Self {
        let mut state = self.seed ^ number as u64;
        Self { seed: next(&mut state) }
    }

    /// Returns a node's next arrival time after `last`. Times are the bits of an `f64`.
    pub(super) fn next_arrival(self, node: usize, last: u64, weight: f64) -> u64 {
        let mut state = self.apart(node).seed ^ last;
        // Uniform in (0, 1].
        let uniform = ((next(&mut state) >> 11) + 1) as f64 / (1_u64 << 53) as f64;
        (f64::from_bits(last) - uniform.ln() / weight).to_bits()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selection_frequency_is_proportional_to_weight() {
        let (sampler, weights) = (Sampler::new(7), [1.0, 2.0, 3.0]);
        let mut arrivals = [0, 1, 2].map(|node| sampler.next_arrival(node, 0, weights[node]));
        let (mut firsts, mut again, mut before) = ([0; 3], 0, None);
        for _ in 0..6000 {
            let first = (0..3).min_by_key(|node| arrivals[*node]).expect("three");
            arrivals[first] = sampler.next_arrival(first, arrivals[first], weights[first]);
            firsts[first] += 1;
            again += u32::from(before == Some(first));
            before = Some(first);
        }
        let is_near = |found: u32, expected: u32| found.abs_diff(expected) < 200;
        assert!(is_near(firsts[0], 1000) && is_near(firsts[1], 2000), "{firsts:?}");
        // The same node comes first twice in a row with probability 1/36 + 4/36 + 9/36.
        assert!(is_near(again, 2333), "{again}");
    }
}
