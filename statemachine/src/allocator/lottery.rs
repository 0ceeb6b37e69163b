//! The random sorter: weighted random order instead of DRF.

use super::shuffle::next;

/// Each who may come first has a moment; the earliest comes first, and when it has been given something it draws a later one.
/// From one moment to the next it waits at random, half as long if it weighs twice as much. So everybody comes first with a
/// chance that is its weight among all, whoever did before: such waits have no memory (a Poisson process).
#[derive(Clone, Copy, Debug)]
pub(super) struct Lottery {
    seed: u64,
}

impl Lottery {
    /// One in which this seed decides.
    pub(super) fn new(seed: u64) -> Self {
        Self { seed }
    }

    /// Another, which has nothing to do with this one, for each number.
    pub(super) fn apart(self, number: usize) -> Self {
        let mut state = self.seed ^ number as u64;
        Self { seed: next(&mut state) }
    }

    /// The next moment of somebody, after the last, of which the bits are known.
    pub(super) fn moment(self, who: usize, last: u64, weight: f64) -> u64 {
        let mut state = self.apart(who).seed ^ last;
        // between 0, which it never is, and 1
        let chance = ((next(&mut state) >> 11) + 1) as f64 / (1_u64 << 53) as f64;
        (f64::from_bits(last) - chance.ln() / weight).to_bits()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_weighs_twice_as_much_comes_first_twice_as_often() {
        let (lottery, weights) = (Lottery::new(7), [1.0, 2.0, 3.0]);
        let mut moments = [0, 1, 2].map(|who| lottery.moment(who, 0, weights[who]));
        let (mut firsts, mut again, mut before) = ([0; 3], 0, None);
        for _ in 0..6000 {
            let first = (0..3).min_by_key(|who| moments[*who]).expect("three");
            moments[first] = lottery.moment(first, moments[first], weights[first]);
            firsts[first] += 1;
            again += u32::from(before == Some(first));
            before = Some(first);
        }
        let is_near = |found: u32, expected: u32| found.abs_diff(expected) < 200;
        assert!(is_near(firsts[0], 1000) && is_near(firsts[1], 2000), "{firsts:?}");
        // 1/36 + 4/36 + 9/36 of the time
        assert!(is_near(again, 2333), "{again}");
    }
}
