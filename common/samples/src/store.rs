//! An agent's history: recent frames as they were sampled, and a week of summaries of five minutes.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use crate::frame::{Frame, Key, PERIOD_MS, Totals};
use crate::segments::{self, OpenSegment, Segments};
use crate::table::{Selection, Table};

/// The size limit of an agent's history. A quarter of it is for the recent frames.
pub const BYTES_MAX: u64 = 64 << 20;
const SUMMARY_FILE_MS: u64 = 6 * 3_600_000;

/// The files of a history. Readers need no lock.
#[derive(Clone, Debug)]
pub struct Store {
    samples: Segments,
    summaries: Segments,
}

/// The only writer of a [`Store`].
#[derive(Debug)]
pub struct Writer {
    store: Store,
    samples: Option<OpenSegment>,
    summaries: Option<OpenSegment>,
    /// The sum of the frames of the current period.
    summary: Frame,
}

impl Store {
    /// Creates nothing before the first frame.
    pub fn new(directory: &Path, bytes_max: u64) -> Self {
        let segments = |name, span_ms, bytes_max| Segments {
            directory: directory.join(name),
            span_ms,
            bytes_max,
        };
        Self {
            samples: segments("10s", PERIOD_MS, bytes_max / 4),
            summaries: segments("5m", SUMMARY_FILE_MS, bytes_max / 4 * 3),
        }
    }

    /// Continues the period in which an earlier writer stopped, as far as its files can be read.
    pub fn writer(&self) -> Writer {
        let summary = self.unsummarized().unwrap_or_default();
        Writer { store: self.clone(), samples: None, summaries: None, summary }
    }

    fn unsummarized(&self) -> io::Result<Frame> {
        let (mut summarized, mut frame) = (None, Frame::default());
        if let Some((_, path)) = self.summaries.list()?.last() {
            segments::read(path, Some, |(start, _), _, _| summarized = Some(start / PERIOD_MS))?;
        }
        let files = self.samples.list()?;
        let last = files.last().map(|(start, _)| start / PERIOD_MS);
        for (start, path) in &files {
            if Some(start / PERIOD_MS) == last && last != summarized {
                segments::read(path, Some, |times, key, totals| frame.absorb(times, key, totals))?;
            }
        }
        Ok(frame)
    }

    /// Adds up the selected rows. `current` is the frame that has not been written yet.
    pub fn read(&self, selection: &Selection, current: &Frame) -> io::Result<Table> {
        let (mut table, mut summarized) = (Table::default(), BTreeSet::new());
        let samples = self.samples.list()?;
        let oldest = samples.first().map_or(u64::MAX, |(start, _)| *start);
        let select = |key: Key| selection.select(key);
        for (start, path) in self.summaries.list()? {
            if selection.overlaps((start, start.saturating_add(SUMMARY_FILE_MS))) {
                segments::read(
                    &path,
                    |key| Some(select(key)),
                    |times, key, totals| {
                        if times.0 < oldest || selection.allows_summary(times) {
                            summarized.insert(times.0 / PERIOD_MS);
                            if let Some(key) = key {
                                table.record(selection, times, key, totals);
                            }
                        }
                    },
                )?;
            }
        }
        // The current frame may have been written since the caller copied it.
        let mut has_current = false;
        for (start, path) in samples {
            if selection.overlaps((start, start.saturating_add(2 * PERIOD_MS)))
                && !summarized.contains(&(start / PERIOD_MS))
            {
                segments::read(&path, select, |times, key: &Key, totals: &Totals| {
                    has_current |= times.0 == current.start;
                    table.record(selection, times, key, totals);
                })?;
            }
        }
        for (key, totals) in current.rows.iter().filter(|_| !has_current) {
            if let Some(key) = select(key.clone()) {
                table.record(selection, (current.start, current.end), &key, totals);
            }
        }
        Ok(table)
    }
}

impl Writer {
    /// Stores a frame, and the summary of the period that has ended before it.
    pub fn append(&mut self, frame: &Frame) -> io::Result<()> {
        let summarized = self.summarize_before(frame.start);
        for (key, totals) in &frame.rows {
            self.summary.absorb((frame.start, frame.end), key, totals);
        }
        if !frame.rows.is_empty() {
            self.samples = Some(self.store.samples.append(self.samples.take(), frame)?);
        }
        summarized
    }

    fn summarize_before(&mut self, time: u64) -> io::Result<()> {
        if !self.summary.rows.is_empty() && self.summary.start / PERIOD_MS != time / PERIOD_MS {
            let mut summary = std::mem::take(&mut self.summary);
            summary.merge_brief_tasks();
            self.summaries = Some(self.store.summaries.append(self.summaries.take(), &summary)?);
        }
        Ok(())
    }
}
