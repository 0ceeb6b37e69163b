//! Selects the old snapshots to delete, keeping enough for fast replay at any index.

/// A snapshot's last index and its size in bytes.
pub(crate) type SnapshotSize = (u64, u64);

/// Selects from `snapshots` (oldest first) those that precede the history's first entry, or that are larger than the
/// history since the previous retained snapshot. Snapshots therefore never take more space than the history, however
/// large the state is. `since` returns the bytes of history between two entries.
pub(crate) fn select_for_deletion(
    snapshots: &[SnapshotSize],
    first: u64,
    since: impl Fn(u64, u64) -> u64,
) -> Vec<u64> {
    let (mut deleted, mut before) = (Vec::new(), None);
    for &(index, bytes) in snapshots {
        let is_worth_it = match before {
            None => index + 1 >= first,
            Some(before) => since(before, index) >= bytes,
        };
        if is_worth_it {
            before = Some(index);
        } else {
            deleted.push(index);
        }
    }
    deleted
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(snapshots: &[SnapshotSize], first: u64, expected: &[u64]) {
        let ten_bytes_an_entry = |from: u64, to: u64| 10 * (to - from);
        assert_eq!(select_for_deletion(snapshots, first, ten_bytes_an_entry), expected);
    }

    #[test]
    fn snapshots_take_no_more_space_than_the_history() {
        check(&[], 0, &[]);
        check(&[(10, 100), (20, 100), (30, 100)], 0, &[]);
        check(&[(10, 150), (20, 150), (30, 150), (40, 150)], 0, &[20, 40]);
        check(&[(10, 1), (20, 1), (30, 1)], 21, &[10]);
        check(&[(10, 1), (20, 1), (30, 1)], 22, &[10, 20]);
    }
}
