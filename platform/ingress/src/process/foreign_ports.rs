//! Remembers the ports of other programs, so that the ingress does not take one while its program restarts.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long a listener must last to own its port. A proxy that was stopped exits sooner.
const OWNERSHIP_DELAY: Duration = Duration::from_secs(2);

/// Each port of another program has a file, which only an operator deletes.
#[derive(Debug)]
pub(super) struct ForeignPorts {
    directory: PathBuf,
    /// When a listener was first found, by the ports that had one in the latest check.
    seen: BTreeMap<u16, Instant>,
}

impl ForeignPorts {
    pub(super) fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), seen: BTreeMap::new() }
    }

    fn file(&self, port: u16) -> PathBuf {
        self.directory.join(format!("foreign-port-{port}"))
    }

    /// Describes the conflict, if a port belongs to another program.
    pub(super) fn conflict(&self, port: u16) -> Option<String> {
        let file = self.file(port);
        file.exists().then(|| {
            format!(
                "cannot listen on port {port}: another program has used it, and keeps it also while it is stopped; choose other \
                 ports with `mesolith ingress configure`, or remove the program and delete {}",
                file.display()
            )
        })
    }

    /// Records whether another program listens on a port.
    pub(super) fn note(&mut self, port: u16, has_listener: bool, now: Instant) {
        if !has_listener {
            self.seen.remove(&port);
        } else if now.duration_since(*self.seen.entry(port).or_insert(now)) >= OWNERSHIP_DELAY {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.directory);
            // After a failure, the next check tries again.
            if created.and_then(|()| fs::write(self.file(port), "")).is_ok() {
                self.seen.remove(&port);
            }
        }
    }
}
