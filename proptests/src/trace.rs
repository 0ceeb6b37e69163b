//! Records a run's trace.

use std::fmt;

/// The record of a run.
#[derive(Debug)]
pub struct Trace {
    lines: Option<Vec<String>>,
    count: u64,
}

impl Trace {
    /// Creates an empty trace. Without `keep`, it only counts its lines, because formatting is slow.
    pub fn new(keep: bool) -> Self {
        Self { lines: keep.then(Vec::new), count: 0 }
    }

    /// Records one line at a virtual time.
    pub fn note(&mut self, at_ms: u64, what: fmt::Arguments<'_>) {
        self.count += 1;
        if let Some(lines) = &mut self.lines {
            lines.push(format!("{:>9}.{:03} {what}", at_ms / 1000, at_ms % 1000));
        }
    }

    /// Adds the fields of an entry's events to the kept lines.
    pub fn detail(&mut self, payload: &bytes::Bytes) {
        let Some(lines) = self.lines.as_mut() else { return };
        let Ok(entry) = scheduler::stored::entry(payload) else { return };
        let cluster = entry.cluster.records.iter().flat_map(|it| &it.events);
        lines.extend(cluster.map(|it| format!("{:16}{it:?}", "")));
        let scheduled = entry.scheduler.iter().flat_map(|it| &it.events);
        lines.extend(scheduled.map(|it| format!("{:16}{it:?}", "")));
    }

    /// Returns the number of lines.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the lines, if they were kept.
    pub fn into_lines(self) -> Vec<String> {
        self.lines.unwrap_or_default()
    }
}
