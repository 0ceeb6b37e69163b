//! The queue of scheduled events, ordered by virtual time.

use std::collections::BTreeMap;

/// Scheduled items. Items due at the same time are taken in the order in which they were scheduled.
#[derive(Debug)]
pub struct EventQueue<T> {
    items: BTreeMap<(u64, u64), T>,
    planned: u64,
}

impl<T> Default for EventQueue<T> {
    fn default() -> Self {
        Self { items: BTreeMap::new(), planned: 0 }
    }
}

impl<T> EventQueue<T> {
    /// Schedules `item` for the virtual millisecond `at_ms`.
    pub fn plan(&mut self, at_ms: u64, item: T) {
        self.items.insert((at_ms, self.planned), item);
        self.planned += 1;
    }

    /// Moves the items at `from_ms` that match `filter` to the earlier time `to_ms`.
    pub fn bring_forward(&mut self, from_ms: u64, to_ms: u64, filter: impl Fn(&T) -> bool) {
        let waiting = self.items.range((from_ms, 0)..(from_ms + 1, 0));
        let waiting = waiting.filter(|(_, item)| filter(item));
        let keys: Vec<_> = waiting.map(|(key, _)| *key).collect();
        for key in keys {
            if let Some(item) = self.items.remove(&key) {
                self.plan(to_ms, item);
            }
        }
    }

    /// Returns the time of the next item.
    pub fn next_at(&self) -> Option<u64> {
        self.items.first_key_value().map(|((at_ms, _), _)| *at_ms)
    }

    /// Takes the next item, with its time.
    pub fn take_next(&mut self) -> Option<(u64, T)> {
        let ((at_ms, _), item) = self.items.pop_first()?;
        Some((at_ms, item))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_ordered_by_time_and_then_by_insertion() {
        let mut event_queue = EventQueue::default();
        event_queue.plan(5, "b");
        event_queue.plan(5, "c");
        event_queue.plan(1, "a");
        let order: Vec<_> = std::iter::from_fn(|| event_queue.take_next()).collect();
        assert_eq!(order, [(1, "a"), (5, "b"), (5, "c")]);
    }

    #[test]
    fn matching_items_are_moved_to_an_earlier_time() {
        let mut event_queue = EventQueue::default();
        for (at_ms, item) in [(9, "b"), (9, "stays"), (9, "c"), (8, "a"), (3, "first")] {
            event_queue.plan(at_ms, item);
        }
        event_queue.bring_forward(9, 3, |item| *item != "stays");
        let order: Vec<_> = std::iter::from_fn(|| event_queue.take_next()).collect();
        assert_eq!(order, [(3, "first"), (3, "b"), (3, "c"), (8, "a"), (9, "stays")]);
    }
}
