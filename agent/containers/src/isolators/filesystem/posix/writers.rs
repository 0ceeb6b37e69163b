//! Tracks the writers of each persistent volume. A volume changes owner only if no other container writes to it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// By the ids of containers.
#[derive(Debug, Default)]
pub(super) struct Writers(BTreeMap<String, Writer>);

#[derive(Debug, Default)]
struct Writer {
    /// Those among its resources, as they were when these changed last.
    own: BTreeSet<PathBuf>,
    /// Those that it has got. A default executor gets none: it has no process.
    got: BTreeSet<PathBuf>,
}

impl Writers {
    /// Notes that a container gets a volume. Whether it is alone with that.
    pub(super) fn add(&mut self, container_id: &str, directory: &Path) -> bool {
        self.0.entry(container_id.to_owned()).or_default().got.insert(directory.to_owned());
        !self.0.iter().any(|(id, writer)| id != container_id && writer.got.contains(directory))
    }

    /// The same for one that runs, unless the task that has brought the volume has ended meanwhile.
    pub(super) fn add_if_own(&mut self, container_id: &str, directory: &Path) -> bool {
        let is_own = self.0.get(container_id).is_some_and(|writer| writer.own.contains(directory));
        is_own && self.add(container_id, directory)
    }

    /// These are a container's now, and no others.
    pub(super) fn update(&mut self, container_id: &str, own: BTreeSet<PathBuf>) {
        let before = self.0.remove(container_id).unwrap_or_default();
        if !own.is_empty() {
            self.0.insert(container_id.to_owned(), Writer { got: &before.got & &own, own });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether `b` is alone with the volume `v` after these have happened to `a`.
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
    fn a_writer_is_who_has_got_a_volume_that_is_still_his() {
        check(&["wants"], true);
        check(&["wants", "gets"], false);
        check(&["wants", "gets", "wants"], false);
        check(&["wants", "gets", "loses"], true);
        check(&["wants", "loses", "gets"], true);
    }
}
