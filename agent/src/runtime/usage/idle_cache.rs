//! Keeps what a monitor has read of each container until that container runs again.
//!
//! A container that has not run cannot have grown. Others can still resize it or free its shared memory, so entries expire.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A little below a minute, so that a monitor that polls every ten seconds reads each container once a minute.
const AGE_MAX: Duration = Duration::from_secs(55);

/// By container id. The CPU time that identifies an entry must be read before its value; `None` matches no entry.
#[derive(Debug, Default)]
pub(crate) struct IdleCache<T>(BTreeMap<String, Entry<T>>);

#[derive(Debug)]
struct Entry<T> {
    cpu_ns: u64,
    read_at: Instant,
    value: T,
}

impl<T: Copy> IdleCache<T> {
    /// Removes old entries, including those of terminated containers. Call it before each round.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.expire_after(now, AGE_MAX);
    }

    /// Like [`Self::expire`], with another maximum age.
    pub(super) fn expire_after(&mut self, now: Instant, age: Duration) {
        self.0.retain(|_, entry| now.saturating_duration_since(entry.read_at) < age);
    }

    pub(crate) fn get(&self, id: &str, cpu_ns: Option<u64>) -> Option<T> {
        self.0.get(id).filter(|entry| Some(entry.cpu_ns) == cpu_ns).map(|entry| entry.value)
    }

    pub(crate) fn insert(&mut self, id: &str, cpu_ns: Option<u64>, value: T) {
        if let Some(cpu_ns) = cpu_ns {
            self.0.insert(id.to_owned(), Entry { cpu_ns, read_at: Instant::now(), value });
        }
    }

    /// Returns the kept value, or else reads and keeps one.
    pub(crate) fn get_or_read(
        &mut self,
        id: &str,
        cpu_ns: Option<u64>,
        read: impl FnOnce() -> Option<T>,
    ) -> Option<T> {
        self.get(id, cpu_ns).or_else(|| read().inspect(|value| self.insert(id, cpu_ns, *value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_read_again_after_it_has_run_or_after_a_minute() {
        let (mut cache, began) = (IdleCache::<u32>::default(), Instant::now());
        for (cpu_ns, current, expected) in [
            (Some(5), None, None),
            (Some(5), Some(1), Some(1)),
            (Some(5), Some(2), Some(1)),
            (Some(6), Some(3), Some(3)),
            (None, Some(4), Some(4)),
            (None, Some(5), Some(5)),
        ] {
            cache.expire(began);
            assert_eq!(cache.get_or_read("a", cpu_ns, || current), expected);
        }
        assert_eq!((cache.get("a", Some(6)), cache.get("b", Some(6))), (Some(3), None));
        cache.expire(Instant::now() + AGE_MAX);
        assert_eq!(cache.get("a", Some(6)), None);
    }
}
