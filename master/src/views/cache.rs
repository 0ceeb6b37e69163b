//! Caches rendered tasks, agents and executors between requests.
//!
//! The state is copy-on-write, so an object that is still at the same address is unchanged. A weak
//! reference keeps that address from being reused, and no event needs to invalidate anything.

use std::any::Any;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use protocol::media::ContentType;
use statemachine::FrameworkId;

use super::document::{Chunk, Document};

/// Rendered bytes beyond this limit are not retained.
const CAPACITY_BYTES: usize = 1 << 30;
/// Longer than the usual polling interval of one minute.
const IDLE_TIMEOUT: Duration = Duration::from_secs(150);
/// A chunk holds about 2^7 objects.
const BOUNDARY_BITS: u32 = 7;

/// The representation of the objects in a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Format {
    Classic,
    V1(ContentType),
}

impl Format {
    pub(super) fn separator(self) -> &'static [u8] {
        if self == Self::V1(ContentType::Protobuf) { b"" } else { b"," }
    }
}

/// Identifies a list, and with it the function that renders its objects.
pub(super) type ListId = (Format, &'static str, Option<FrameworkId>);

/// Consecutive objects and their rendering.
#[derive(Debug)]
struct Run {
    objects: Vec<(Weak<dyn Any + Send + Sync>, Range<usize>)>,
    chunk: Arc<Chunk>,
}

impl Run {
    fn addresses(&self) -> impl Iterator<Item = usize> {
        self.objects.iter().map(|(object, _)| object.as_ptr().addr())
    }
}

#[derive(Debug)]
struct CachedList {
    runs: Vec<Arc<Run>>,
    bytes: usize,
    used_at: Instant,
}

#[derive(Debug, Default)]
struct Lists {
    by_viewer: HashMap<(String, ListId), CachedList>,
    bytes: usize,
}

/// The latest rendering of each list.
#[derive(Debug, Default)]
pub(crate) struct ViewCache(Mutex<Lists>);

impl ViewCache {
    /// Returns a handle for one viewer. Viewers whose ACLs filter the state differently need different
    /// names only to avoid evicting each other's objects.
    pub(crate) fn renderer(&self, viewer: String) -> Renderer<'_> {
        Renderer { cache: self, viewer }
    }

    /// Drops the lists that have not been requested recently.
    pub(crate) fn expire(&self, now: Instant) {
        let mut lists = self.lock();
        lists.by_viewer.retain(|_, list| now.duration_since(list.used_at) < IDLE_TIMEOUT);
        lists.bytes = lists.by_viewer.values().map(|list| list.bytes).sum();
    }

    fn store(&self, key: (String, ListId), mut runs: Vec<Arc<Run>>) {
        let mut lists = self.lock();
        lists.bytes -= lists.by_viewer.remove(&key).map_or(0, |list| list.bytes);
        let mut bytes = 0;
        runs.retain(|run| {
            let fits = lists.bytes + bytes + run.chunk.bytes.len() <= CAPACITY_BYTES;
            bytes += if fits { run.chunk.bytes.len() } else { 0 };
            fits
        });
        if !runs.is_empty() {
            lists.bytes += bytes;
            lists.by_viewer.insert(key, CachedList { runs, bytes, used_at: Instant::now() });
        }
    }

    fn lock(&self) -> MutexGuard<'_, Lists> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Renders lists through the cache.
#[derive(Debug)]
pub(crate) struct Renderer<'a> {
    cache: &'a ViewCache,
    viewer: String,
}

impl Renderer<'_> {
    /// Returns the separated elements of a list. Calls `render` only for objects that have changed, so
    /// its output must not change unless the object does.
    pub(super) fn list<'a, T: Any + Send + Sync>(
        &self,
        id: ListId,
        objects: impl IntoIterator<Item = &'a Arc<T>>,
        render: impl Fn(&T, &mut Vec<u8>),
    ) -> Document {
        let (key, separator) = ((self.viewer.clone(), id), id.0.separator());
        let previous = self.cache.lock().by_viewer.get(&key).map(|list| list.runs.clone());
        let mut previous: HashMap<_, _> =
            previous.iter().flatten().map(|run| (run.addresses().next(), run)).collect();

        let objects: Vec<_> = objects.into_iter().collect();
        let find_unchanged = |group: &[&Arc<T>]| {
            let addresses = || group.iter().copied().map(address);
            let first = addresses().next();
            previous.get(&first).filter(|run| run.addresses().eq(addresses()))?;
            previous.remove(&first).cloned()
        };
        let groups = || objects.split_inclusive(|object| is_boundary(address(object)));
        let unchanged: Vec<_> = groups().map(find_unchanged).collect();

        // Most objects of a changed run can still be copied.
        let mut reusable = HashMap::new();
        for run in previous.values() {
            let slices = run.objects.iter().map(|(_, range)| &run.chunk.bytes[range.clone()]);
            reusable.extend(run.addresses().zip(slices));
        }
        let mut buffer = Vec::new();
        let mut build = |group: &[&Arc<T>]| {
            buffer.clear();
            let mut objects = Vec::with_capacity(group.len());
            for object in group {
                if !objects.is_empty() {
                    buffer.extend_from_slice(separator);
                }
                let start = buffer.len();
                match reusable.get(&address(object)) {
                    Some(bytes) => buffer.extend_from_slice(bytes),
                    None => render(object, &mut buffer),
                }
                let weak: Weak<dyn Any + Send + Sync> = Arc::<T>::downgrade(object);
                objects.push((weak, start..buffer.len()));
            }
            Arc::new(Run { objects, chunk: Chunk::new(buffer.clone()) })
        };
        let runs: Vec<_> = groups()
            .zip(unchanged)
            .map(|(group, run)| run.unwrap_or_else(|| build(group)))
            .collect();
        let document = Document::join(separator, runs.iter().map(|run| run.chunk.clone().into()));
        self.cache.store(key, runs);
        document
    }
}

fn address<T>(object: &Arc<T>) -> usize {
    Arc::as_ptr(object).addr()
}

/// Ends runs by address instead of position, so that an insertion changes only its own run.
fn is_boundary(address: usize) -> bool {
    let scramble = |bits: u64| (bits ^ (bits >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    scramble(scramble(address as u64)).leading_zeros() >= BOUNDARY_BITS
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::io::Read;

    use super::*;
    use crate::views::json;

    /// Checks the plain and compressed output, and returns the number of objects rendered for both.
    fn rendered(cache: &ViewCache, numbers: &[Arc<u64>]) -> usize {
        let count = Cell::new(0);
        let render = |number: &u64, output: &mut Vec<u8>| {
            count.set(count.get() + 1);
            json::append(output, number);
        };
        let renderer = cache.renderer(String::new());
        let document = || {
            Document::array([renderer.list((Format::Classic, "numbers", None), numbers, render)])
        };
        assert_eq!(document().into_chunks().concat(), json::to_vec(&numbers));
        let (gzip, mut plain) = (document().into_gzip().concat(), Vec::new());
        flate2::read::GzDecoder::new(&gzip[..]).read_to_end(&mut plain).expect("valid gzip");
        assert_eq!(plain, json::to_vec(&numbers));
        count.get()
    }

    #[test]
    fn only_changed_or_expired_objects_are_rendered_again() {
        let cache = ViewCache::default();
        let mut numbers: Vec<_> = (0..3000).map(Arc::new).collect();
        assert_eq!(rendered(&cache, &numbers), 3000);
        numbers.drain(..10);
        numbers.insert(1000, Arc::new(1));
        *Arc::make_mut(&mut numbers[2000]) = 2;
        cache.expire(Instant::now());
        assert_eq!(rendered(&cache, &numbers), 2);
        cache.expire(Instant::now() + IDLE_TIMEOUT);
        assert_eq!(rendered(&cache, &numbers), numbers.len());
        assert_eq!(rendered(&cache, &[]), 0);
        assert_eq!(cache.lock().bytes, 0);
    }
}
