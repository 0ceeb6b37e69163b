//! A sorted queue of allocation positions. An allocation usually moves an entry from the front to the back, in
//! constant time.

use std::collections::VecDeque;
use std::collections::vec_deque::Iter;

/// Weighted share (its bits sort as the positive number does) or what was drawn in its stead, offers had, index.
pub(super) type Place = (u64, u64, usize);

/// Places, least first.
#[derive(Default)]
pub(super) struct Queue(VecDeque<Place>);

impl From<Vec<Place>> for Queue {
    fn from(mut places: Vec<Place>) -> Self {
        places.sort_unstable();
        Self(places.into())
    }
}

impl Queue {
    pub(super) const EMPTY: Self = Self(VecDeque::new());

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> Iter<'_, Place> {
        self.0.iter()
    }

    /// The one that stands behind so many.
    pub(super) fn get(&self, before: usize) -> Option<&Place> {
        self.0.get(before)
    }

    pub(super) fn insert(&mut self, place: Place) {
        let at = self.0.partition_point(|other| *other < place);
        self.0.insert(at, place);
    }

    pub(super) fn remove(&mut self, place: &Place) {
        if self.0.front() == Some(place) {
            self.0.pop_front();
        } else if let Ok(at) = self.0.binary_search(place) {
            self.0.remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_stay_in_order() {
        let mut queue = Queue::from(vec![(3, 0, 2), (1, 0, 0), (2, 1, 1)]);
        queue.remove(&(1, 0, 0));
        queue.remove(&(9, 0, 9));
        queue.insert((2, 0, 0));
        let indexes: Vec<_> = queue.iter().map(|place| place.2).collect();
        assert_eq!(indexes, [0, 1, 2]);
        assert!(!queue.is_empty() && Queue::EMPTY.is_empty());
    }
}
