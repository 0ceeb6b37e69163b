//! Schedules the walks of directory trees, so that a tree with many files delays only its own measurement.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Work that is not urgent is spaced by this multiple of its duration.
pub(super) const SPACING: u32 = 20;

/// The latest walk of each tree that one monitor measures.
#[derive(Debug, Default)]
pub(super) struct Walks {
    latest: BTreeMap<PathBuf, Walk>,
    /// The number of the current scan.
    scan: u64,
    /// The free space of the disk when that scan began.
    free_mb: u64,
    /// Whether that scan may reuse no walk of an earlier one.
    pub(super) is_exact: bool,
    /// The time that its walks have taken.
    pub(super) spent: Duration,
}

#[derive(Debug)]
struct Walk {
    bytes: u64,
    ended_at: Instant,
    duration: Duration,
    pause: Duration,
    free_mb: u64,
    /// The scans that walked it and that used it last.
    walked_in: u64,
    used_in: u64,
}

impl Walks {
    pub(super) fn begin_scan(&mut self, free_mb: u64) {
        self.scan += 1;
        (self.free_mb, self.is_exact, self.spent) = (free_mb, false, Duration::ZERO);
    }

    /// Returns the bytes of a tree, from `walk` if the tree is due.
    pub(super) fn measure(&mut self, tree: &Path, walk: impl FnOnce() -> u64) -> u64 {
        if let Some(last) = self.latest.get_mut(tree)
            && (last.walked_in == self.scan
                || !self.is_exact && last.ended_at.elapsed() < last.pause)
        {
            last.used_in = self.scan;
            return last.bytes;
        }
        let began = Instant::now();
        let (bytes, ended_at) = (walk(), Instant::now());
        let (duration, pause, free_mb) = (ended_at - began, Duration::ZERO, self.free_mb);
        self.spent += duration;
        let (walked_in, used_in) = (self.scan, self.scan);
        let walk = Walk { bytes, ended_at, duration, pause, free_mb, walked_in, used_in };
        self.latest.insert(tree.to_owned(), walk);
        bytes
    }

    /// Drops the trees that are gone, and schedules the others. Returns whether the disk has changed since any tree's walk.
    ///
    /// The n-th slowest tree gets an n-th of the slowest one's share of the time. So a hundred trees take a quarter of a core at most,
    /// and the number of slower trees delays a tree, but not their size.
    pub(super) fn end_scan(&mut self) -> bool {
        self.latest.retain(|_, walk| walk.used_in == self.scan);
        let mut all: Vec<&mut Walk> = self.latest.values_mut().collect();
        all.sort_by_key(|walk| Reverse(walk.duration));
        for (rank, walk) in (1..).zip(all) {
            walk.pause = walk.duration.saturating_mul(SPACING.saturating_mul(rank));
        }
        self.latest.values().any(|walk| walk.free_mb != self.free_mb)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn a_slow_tree_delays_only_itself_and_an_exact_scan_walks_it() {
        let (mut walks, trees) = (Walks::default(), ["slow", "slower", "fast"].map(Path::new));
        let scan = |walks: &mut Walks, bytes: u64| trees.map(|it| walks.measure(it, || bytes));
        walks.begin_scan(100);
        assert_eq!(scan(&mut walks, 1), [1, 1, 1]);
        for (tree, duration) in trees.into_iter().zip([HOUR, 9 * HOUR, Duration::ZERO]) {
            walks.latest.get_mut(tree).expect("a walk").duration = duration;
        }
        assert!(!walks.end_scan());
        assert_eq!(trees.map(|it| walks.latest[it].pause), [40 * HOUR, 180 * HOUR, Duration::ZERO]);

        walks.begin_scan(99);
        assert_eq!(scan(&mut walks, 2), [1, 1, 2]);
        assert!(walks.end_scan(), "the slow trees may have changed");
        walks.is_exact = true;
        assert_eq!(scan(&mut walks, 3), [3, 3, 2]);
        assert!(!walks.end_scan());

        walks.begin_scan(99);
        walks.end_scan();
        assert!(walks.latest.is_empty());
    }
}
