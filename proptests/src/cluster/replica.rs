//! Reports every step of the master's real replica to the oracle.

use std::io::Read;

use journal::{ApplyError, Committed, Machine, SnapshotSource};
use master::{Reader, Replica};

use super::process::{Report, Reporter};

pub(super) struct ObservedReplica {
    pub(super) replica: Replica,
    pub(super) reader: Reader,
    pub(super) reporter: Reporter,
}

impl Machine for ObservedReplica {
    fn apply(&mut self, entry: &Committed) -> Result<(), ApplyError> {
        let previous = self.reader.load().index;
        self.replica.apply(entry)?;
        self.replica.publish();
        self.reporter.send(Report::Applied {
            previous,
            entry: entry.clone(),
            after: self.reader.load(),
            services: Box::new(self.reader.scheduler()),
        });
        Ok(())
    }

    fn snapshot(&self) -> Box<dyn SnapshotSource> {
        self.replica.snapshot()
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), ApplyError> {
        self.replica.restore(from)?;
        self.reporter.send(Report::Restored(self.reader.load(), Box::new(self.reader.scheduler())));
        Ok(())
    }
}
