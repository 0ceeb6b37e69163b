//! Tracks the writers of each persistent volume. A volume changes owner only if no other container writes to it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// By container id.
#[derive(Debug, Default)]
pub(super) struct Writers(BTreeMap<String, Writer>);

#[derive(Debug, Default)]
struct Writer {
    /// The writable volumes among its resources at the last update.
    own: BTreeSet<PathBuf>,
    /// The volumes attached to it. A default executor has none, because it has no process.
    attached: BTreeSet<PathBuf>,
}

impl Writers {
    /// Records that a volume is attached to a container, and returns whether it is the only writer.
    pub(super) fn add(&mut self, container_id: &str, directory: &Path) -> bool {
        self.0.entry(container_id.to_owned()).or_default().attached.insert(directory.to_owned());
        !self.0.iter().any(|(id, writer)| id != container_id && writer.attached.contains(directory))
    }

    /// Like [`Self::add`] for a running container, unless the volume's task has terminated meanwhile.
    pub(super) fn add_if_own(&mut self, container_id: &str, directory: &Path) -> bool {
        let is_own = self.0.get(container_id).is_some_and(|writer| writer.own.contains(directory));
        is_own && self.add(container_id, directory)
    }

    /// Replaces the container's set of writable volumes.
    pub(super) fn update(&mut self, container_id: &str, own: BTreeSet<PathBuf>) {
        let before = self.0.remove(container_id).unwrap_or_default();
        if !own.is_empty() {
            self.0
                .insert(container_id.to_owned(), Writer { attached: &before.attached & &own, own });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks whether `b` is the only writer of volume `v` after these steps of `a`.
    fn check(steps: &[&str], expected: bool) {
        let (mut writers, volume) = (Writers::default(), Path::new("v"));
        for step in steps {
            match *step {
                "wants" => writers.update("a", [volume.to_owned()].into()),
                "loses" => writers.update("a", [PathBuf::from("w")].into()),
                _ => _ = writers.add_if_own("a", volume),
            }
        }
        assert_eq!(writers.add("b", volume), expected, "{steps:?}");
    }

    #[test]
    fn a_writer_has_the_volume_attached_and_allocated() {
        check(&["wants"], true);
        check(&["wants", "gets"], false);
        check(&["wants", "gets", "wants"], false);
        check(&["wants", "gets", "loses"], true);
        check(&["wants", "loses", "gets"], true);
    }
}
