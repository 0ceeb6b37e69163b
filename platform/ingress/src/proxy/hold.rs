//! Bounds the time and the memory of the requests that wait while their route has no instance.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::time::timeout;

/// The delays between the attempts to reach an instance that is listed, but accepts no connection.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(50);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(1);

/// The time during which no instance of a route accepts requests. Each change of the route's service starts another.
pub(super) struct Gap {
    since: Cell<Option<Instant>>,
    limit: Duration,
    /// Wakes the held requests when the route is replaced or removed.
    pub(super) replaced: Notify,
}

impl Gap {
    pub(super) fn new(limit: Duration, has_instances: bool) -> Self {
        let since = Cell::new((!has_instances).then(Instant::now));
        Self { since, limit, replaced: Notify::new() }
    }

    /// Records that an instance has responded.
    pub(super) fn end(&self) {
        self.since.set(None);
    }

    /// Records that a request has found no instance, and returns how much longer it may wait.
    pub(super) fn remaining(&self, began: Instant) -> Option<Duration> {
        let since = self.since.get().unwrap_or_else(Instant::now);
        self.since.set(Some(since));
        self.limit.checked_sub(since.min(began).elapsed()).filter(|rest| !rest.is_zero())
    }
}

/// The memory of a worker's held requests.
#[derive(Default)]
pub(super) struct HeldRequests {
    bytes: Cell<usize>,
    by_service: RefCell<HashMap<Rc<str>, usize>>,
}

/// One held request.
pub(super) struct Hold<'a> {
    all: &'a HeldRequests,
    service: Rc<str>,
    bytes: usize,
    delay: Duration,
}

impl HeldRequests {
    /// Counts a request, unless its service would hold more than it leaves of `limit` for the others.
    pub(super) fn admit(&self, service: &Rc<str>, bytes: usize, limit: usize) -> Option<Hold<'_>> {
        let mut by_service = self.by_service.borrow_mut();
        let own = by_service.get(service).unwrap_or(&0) + bytes;
        if own > limit.saturating_sub(self.bytes.get() + bytes) {
            return None;
        }
        by_service.insert(service.clone(), own);
        self.bytes.update(|all| all + bytes);
        Some(Hold { all: self, service: service.clone(), bytes, delay: RETRY_DELAY_MIN })
    }
}

impl Hold<'_> {
    /// Waits until the route changes, its instances are due for another attempt, or the time is up.
    pub(super) async fn wait(&mut self, gap: &Gap, remaining: Duration, has_instances: bool) {
        let limit = if has_instances { remaining.min(self.delay) } else { remaining };
        let is_replaced = timeout(limit, gap.replaced.notified()).await.is_ok();
        self.delay =
            if is_replaced { RETRY_DELAY_MIN } else { RETRY_DELAY_MAX.min(self.delay * 2) };
    }
}

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.all.bytes.update(|all| all - self.bytes);
        let mut by_service = self.all.by_service.borrow_mut();
        match by_service.get_mut(&self.service) {
            Some(own) if *own > self.bytes => *own -= self.bytes,
            _ => drop(by_service.remove(&self.service)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_leaves_half_of_the_memory_to_the_others() {
        let all = HeldRequests::default();
        let fill = |service: &str| {
            std::iter::from_fn(|| all.admit(&service.into(), 10, 160)).collect::<Vec<_>>()
        };
        let held = ["/a", "/b", "/c"].map(fill);
        assert_eq!(held.each_ref().map(Vec::len), [8, 4, 2]);
        drop(held);
        assert_eq!((all.bytes.get(), all.by_service.borrow().len()), (0, 0));
    }

    #[test]
    fn a_long_gap_holds_no_request_until_an_instance_has_responded() {
        let gap = Gap::new(Duration::from_secs(60), false);
        gap.since.set(Instant::now().checked_sub(gap.limit));
        assert_eq!(gap.remaining(Instant::now()), None);
        gap.end();
        assert!(gap.remaining(Instant::now()).is_some());
    }
}
