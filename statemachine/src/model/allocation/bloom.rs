//! A 128-bit Bloom filter of frameworks, which avoids most lookups in the exact list.

use crate::types::id::FrameworkId;

/// A set of frameworks, hashed by the low bits of their ids.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FrameworkBloom(u128);

impl FrameworkBloom {
    /// Matches every framework.
    pub(crate) const ALL: Self = Self(u128::MAX);

    pub(crate) fn add(&mut self, framework: FrameworkId) {
        self.0 |= Self::bit(framework);
    }

    /// Returns false only if the framework was not added.
    pub(super) fn may_have(self, framework: FrameworkId) -> bool {
        self.0 & Self::bit(framework) != 0
    }

    fn bit(framework: FrameworkId) -> u128 {
        1 << (framework.0 % u128::BITS)
    }
}

impl FromIterator<FrameworkId> for FrameworkBloom {
    fn from_iter<I: IntoIterator<Item = FrameworkId>>(frameworks: I) -> Self {
        let mut bloom = Self::default();
        frameworks.into_iter().for_each(|framework| bloom.add(framework));
        bloom
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(added: &[u32], queried: u32, expected: bool) {
        let bloom: FrameworkBloom = added.iter().copied().map(FrameworkId).collect();
        assert_eq!(bloom.may_have(FrameworkId(queried)), expected, "{queried} among {added:?}");
    }

    #[test]
    fn added_frameworks_always_match() {
        check(&[], 0, false);
        check(&[0, 127, 129], 0, true);
        check(&[0, 127, 129], 127, true);
        check(&[0, 127, 129], 129, true);
        check(&[0, 127, 129], 1, true);
        check(&[0, 127, 129], 2, false);
        assert!(FrameworkBloom::ALL.may_have(FrameworkId(7)));
    }
}
