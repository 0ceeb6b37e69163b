//! A sorted queue of allocation positions. An allocation usually moves an entry from the front to the back, in
//! constant time.

use std::collections::VecDeque;
use std::collections::vec_deque::Iter;

/// A sort key: the bits of the weighted share (which sort like the positive number) or of the random arrival time, then
/// the offer count, then the index.
pub(super) type Position = (u64, u64, usize);

/// Positions in ascending order.
#[derive(Default)]
pub(super) struct Queue(VecDeque<Position>);

impl From<Vec<Position>> for Queue {
    fn from(mut positions: Vec<Position>) -> Self {
        positions.sort_unstable();
        Self(positions.into())
    }
}

impl Queue {
    pub(super) const EMPTY: Self = Self(VecDeque::new());

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> Iter<'_, Position> {
        self.0.iter()
    }

    /// Returns the entry at an index.
    pub(super) fn get(&self, before: usize) -> Option<&Position> {
        self.0.get(before)
    }

    pub(super) fn insert(&mut self, position: Position) {
        let at = self.0.partition_point(|other| *other < position);
        self.0.insert(at, position);
    }

    pub(super) fn remove(&mut self, position: &Position) {
        if self.0.front() == Some(position) {
            self.0.pop_front();
        } else if let Ok(at) = self.0.binary_search(position) {
            self.0.remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_stay_sorted() {
        let mut queue = Queue::from(vec![(3, 0, 2), (1, 0, 0), (2, 1, 1)]);
        queue.remove(&(1, 0, 0));
        queue.remove(&(9, 0, 9));
        queue.insert((2, 0, 0));
        let indexes: Vec<_> = queue.iter().map(|position| position.2).collect();
        assert_eq!(indexes, [0, 1, 2]);
        assert!(!queue.is_empty() && Queue::EMPTY.is_empty());
    }
}
