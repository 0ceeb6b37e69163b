//! Keeps the latest files in memory, so that further instances on an agent do not fetch them again.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;

/// The maximum size of the cached files.
const BYTES_MAX: usize = 48 << 20;
/// What an entry counts for in addition to its content.
const ENTRY_BYTES: usize = 256;

/// Contents by their digest. It never holds a secret.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    contents: HashMap<String, Bytes>,
    /// Oldest first.
    order: VecDeque<String>,
    bytes: usize,
}

impl Cache {
    pub(crate) fn get(&self, digest: &str) -> Option<Bytes> {
        self.contents.get(digest).cloned()
    }

    pub(crate) fn insert(&mut self, digest: &str, content: &[u8]) {
        // A copy, because a slice would keep the whole response in memory.
        if self.contents.insert(digest.to_owned(), Bytes::copy_from_slice(content)).is_none() {
            self.order.push_back(digest.to_owned());
            self.bytes += content.len() + ENTRY_BYTES;
        }
        while self.bytes > BYTES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.contents.remove(&oldest).map_or(0, |it| it.len() + ENTRY_BYTES);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_content_is_evicted() {
        let (mut cache, content) = (Cache::default(), vec![0; BYTES_MAX / 3]);
        for digest in ["a", "a", "b", "c"] {
            cache.insert(digest, &content);
        }
        assert_eq!(["a", "b", "c"].map(|it| cache.get(it).is_some()), [false, true, true]);
    }
}
