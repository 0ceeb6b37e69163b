//! Records the root cause when the journal stops; openraft reports only the symptom.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Shared by all parts of one journal; the first report stays.
#[derive(Clone, Default)]
pub(crate) struct Fault(Arc<Mutex<Option<Reason>>>);

/// Why the journal stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The tail could not be written, perhaps because the disk is full. This may be temporary.
    Tail {
        text: String,
        /// Whether the write failed for lack of space, which leaves the file unchanged. After other errors the page
        /// cache may differ from the disk.
        intact: bool,
    },
    /// The state machine could not apply an entry or snapshot. This lasts until another version runs.
    Machine(String),
    /// openraft stopped for another reason. This lasts until the journal is reopened.
    Raft(String),
}

impl Fault {
    pub(crate) fn report_tail(&self, error: &io::Error) {
        let no_space = [ErrorKind::StorageFull, ErrorKind::QuotaExceeded, ErrorKind::FileTooLarge];
        let (text, intact) =
            (format!("cannot write the journal: {error}"), no_space.contains(&error.kind()));
        self.report(Reason::Tail { text, intact });
    }

    pub(crate) fn report_machine(&self, index: u64, error: &dyn fmt::Display) {
        self.report(Reason::Machine(format!("cannot apply entry {index}: {error}")));
    }

    pub(crate) fn report_raft(&self, error: &dyn fmt::Display) {
        self.report(Reason::Raft(format!("fatal Raft error: {error}")));
    }

    pub(crate) fn report_superseded(&self, reason: &str) {
        self.report(Reason::Raft(reason.to_owned()));
    }

    pub(crate) fn get(&self) -> Option<Reason> {
        self.lock().clone()
    }

    /// Returns why the tail must not be written, if so.
    pub(crate) fn tail(&self) -> Option<String> {
        match &*self.lock() {
            Some(Reason::Tail { text, .. }) => Some(text.clone()),
            _ => None,
        }
    }

    /// Clears the fault when the file is reopened.
    pub(crate) fn clear(&self) {
        self.lock().take();
    }

    fn report(&self, reason: Reason) {
        let mut first = self.lock();
        if first.is_none() {
            tracing::error!(%reason, "the journal stopped");
            *first = Some(reason);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Reason>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Tail { text, .. } | Self::Machine(text) | Self::Raft(text)) = self;
        f.write_str(text)
    }
}
