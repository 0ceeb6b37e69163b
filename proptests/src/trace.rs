//! Records a run's trace, and a fingerprint of it for determinism checks.

use std::fmt;

/// The record of a run.
#[derive(Debug)]
pub struct Trace {
    lines: Option<Vec<String>>,
    fingerprint: u64,
    count: u64,
}

impl Trace {
    /// Creates an empty trace. `keep` retains its lines rather than only their fingerprint.
    pub fn new(keep: bool) -> Self {
        Self { lines: keep.then(Vec::new), fingerprint: 0xcbf2_9ce4_8422_2325, count: 0 }
    }

    /// Records one line at a virtual time.
    pub fn note(&mut self, at_ms: u64, what: fmt::Arguments<'_>) {
        let line = format!("{:>9}.{:03} {what}", at_ms / 1000, at_ms % 1000);
        for byte in line.bytes().chain([b'\n']) {
            self.fingerprint = (self.fingerprint ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
        self.count += 1;
        if let Some(lines) = &mut self.lines {
            lines.push(line);
        }
    }

    /// Adds the fields of an entry's events to the kept lines. They are no part of the fingerprint.
    pub fn detail(&mut self, payload: &bytes::Bytes) {
        let Some(lines) = self.lines.as_mut() else { return };
        let Ok(entry) = scheduler::stored::entry(payload) else { return };
        let cluster = entry.cluster.records.iter().flat_map(|it| &it.events);
        lines.extend(cluster.map(|it| format!("{:16}{it:?}", "")));
        let scheduled = entry.scheduler.iter().flat_map(|it| &it.events);
        lines.extend(scheduled.map(|it| format!("{:16}{it:?}", "")));
    }

    /// Returns the FNV-1a hash of all lines.
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint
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
