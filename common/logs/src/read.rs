//! Serves a query from the logs of one host, within a size and a time. Readers take no lock, so they block no task.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::api::{Entry, Query};
use crate::block::{Block, blocks, microseconds, time_of};
use crate::filter::Tail;
use crate::layout::{DELETION_MARK, Log, kind_of, namespace_of, segment, segments};
use crate::pattern::Pattern;

/// The agents' path for a [`Request`].
pub const PATH: &str = "/logs";
/// The maximum of [`Request::bytes_max`].
pub const EXCERPTS_BYTES_MAX: usize = 2 << 20;
const SCAN_TIMEOUT: Duration = Duration::from_secs(1);
/// How far the times of a segment's blocks may be out of order, and ahead of its modification time, in microseconds.
const DISORDER_US: u64 = 100_000;
/// What an entry counts for, apart from its text.
const ENTRY_BYTES: usize = 200;

/// Where reading continues, by the name of the log.
pub type Positions = BTreeMap<String, u64>;

/// A master's request to an agent.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Request {
    pub framework: String,
    pub query: Query,
    /// Restricts a member to these namespaces, each from the time of its creation.
    pub namespaces: Option<BTreeMap<String, u64>>,
    /// The time of the first page.
    pub began: u64,
    pub positions: Positions,
    /// Each log can exceed its share by one entry.
    pub bytes_max: usize,
}

/// An agent's response.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Response {
    pub excerpts: Vec<Excerpt>,
    pub unstored_tasks: Vec<String>,
}

/// The selected lines in a range of one log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Excerpt {
    pub log: String,
    /// Each with the position from which it is read again.
    pub entries: Vec<(u64, Entry)>,
    pub end: u64,
    /// The latest time in the range, if the log may continue after it.
    pub paused_at: Option<u64>,
    pub is_cut: bool,
    pub missed_bytes: u64,
    /// The time up to which retention had deleted selected lines before the first read.
    pub deleted_until: Option<u64>,
}

impl Request {
    /// Returns the time from which it selects a workload's lines, or `None` if it selects none.
    pub fn since(&self, workload: &str) -> Option<u64> {
        let created = match &self.namespaces {
            Some(namespaces) => *namespaces.get(namespace_of(workload)?)?,
            None => 0,
        };
        self.query.has_workload(workload).then(|| created.max(self.query.since.unwrap_or(0)))
    }

    /// Lists the selected logs below `root`, each with the time from which it is selected.
    pub fn logs(&self, root: &Path) -> io::Result<Vec<(Log, u64)>> {
        let mut all = Log::list(root, &self.framework)?;
        all.retain(|log| self.query.streams().iter().any(|stream| kind_of(*stream) == log.kind));
        Ok(all
            .into_iter()
            .filter_map(|log| self.since(&log.workload).map(|since| (log, since)))
            .collect())
    }

    /// Reads an excerpt of each selected log below `root`.
    pub fn read(&self, root: &Path) -> io::Result<Vec<Excerpt>> {
        let pattern = self.query.pattern().map_err(io::Error::other)?;
        let mut logs = Vec::new();
        for (log, since) in self.logs(root)? {
            let starts = segments(&log.directory)?;
            logs.extend((!starts.is_empty()).then_some((log, since, starts)));
        }
        // The logs with the most to read come last, and get what the others have left.
        logs.sort_by_key(|(log, _, starts)| {
            starts.iter().filter(|start| Some(*start) > self.positions.get(&log.name)).count()
        });
        let (mut bytes, began) = (self.bytes_max.min(EXCERPTS_BYTES_MAX), Instant::now());
        let mut excerpts = Vec::new();
        for (log, since, starts) in &logs {
            let left = logs.len() - excerpts.len();
            let mut scan = Scan {
                request: self,
                pattern: pattern.as_ref(),
                log,
                since: *since,
                deadline: Instant::now()
                    + SCAN_TIMEOUT.saturating_sub(began.elapsed()) / left as u32,
                bytes_max: bytes / left,
                bytes: 0,
                excerpt: Excerpt { log: log.name.clone(), ..Excerpt::default() },
            };
            match Tail::of(&self.query) {
                Some(tail) => scan.backward(starts, tail)?,
                None => scan.forward(starts)?,
            }
            bytes = bytes.saturating_sub(scan.bytes);
            excerpts.push(scan.excerpt);
        }
        Ok(excerpts)
    }
}

/// The reading of one log.
struct Scan<'a> {
    request: &'a Request,
    pattern: Option<&'a Pattern>,
    log: &'a Log,
    since: u64,
    deadline: Instant,
    bytes_max: usize,
    bytes: usize,
    excerpt: Excerpt,
}

impl Scan<'_> {
    fn forward(&mut self, starts: &[u64]) -> io::Result<()> {
        let position = self.request.positions.get(&self.log.name).copied();
        let (mut end, mut latest) = (position.unwrap_or(0), 0);
        let first = starts.partition_point(|start| *start <= end).saturating_sub(1);
        'segments: for (index, &start) in starts.iter().enumerate().skip(first) {
            let (from, next) = (end.max(start), starts.get(index + 1));
            let Some(bytes) = self.load(start, from - start, next.is_none())? else { continue };
            if end > 0 {
                self.excerpt.missed_bytes += from - end;
            }
            end = from;
            for (block, offset) in blocks(&bytes) {
                if let Some(entry) = self.select(block) {
                    self.add(end, entry);
                }
                (end, latest) = (from + offset, latest.max(block.time));
                if self.is_exhausted() {
                    self.excerpt.paused_at = Some(latest);
                    break 'segments;
                }
            }
            end = next.copied().unwrap_or(end);
        }
        self.excerpt.end = end;
        if position.is_none() {
            self.note_deletion();
        }
        Ok(())
    }

    /// Notes whether the selected period starts before the oldest retained line.
    fn note_deletion(&mut self) {
        let time =
            fs::metadata(self.log.directory.join(DELETION_MARK)).and_then(|it| it.modified());
        self.excerpt.deleted_until = time.ok().map(microseconds).filter(|it| *it >= self.since);
    }

    fn backward(&mut self, starts: &[u64], mut tail: Tail) -> io::Result<()> {
        'segments: for (index, &start) in starts.iter().rev().enumerate() {
            let bytes = self.load(start, 0, index == 0)?.unwrap_or_default();
            let all: Vec<_> = blocks(&bytes).collect();
            if index == 0 {
                self.excerpt.end = start + all.last().map_or(0, |(_, end)| *end);
            }
            for (number, (block, _)) in all.iter().enumerate().rev() {
                if let Some(mut entry) = self.select(*block)
                    && tail.take(&mut entry)
                {
                    self.add(start + all[..number].last().map_or(0, |(_, end)| *end), entry);
                }
                if tail.is_complete() || self.is_exhausted() {
                    self.excerpt.is_cut = !tail.is_complete();
                    break 'segments;
                }
            }
        }
        self.excerpt.entries.reverse();
        if !tail.is_complete() {
            self.note_deletion();
        }
        Ok(())
    }

    /// Reads a segment from an offset, or returns `None` if it was deleted. One without a selected time reads as empty,
    /// except for the last, whose end must be found.
    fn load(&self, start: u64, offset: u64, is_last: bool) -> io::Result<Option<Vec<u8>>> {
        let mut file = match File::open(segment(&self.log.directory, start)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let (metadata, mut bytes) = (file.metadata()?, Vec::new());
        let is_early = microseconds(metadata.modified()?).saturating_add(DISORDER_US) < self.since;
        let is_late = self.request.query.until.is_some_and(|until| {
            let mut head = [0; 24];
            let first = file.read_at(&mut head, 0).ok().and_then(|_| time_of(&head));
            first > Some(until.saturating_add(DISORDER_US))
        });
        if offset < metadata.len() && (is_last || !is_early && !is_late) {
            file.seek(SeekFrom::Start(offset))?;
            file.read_to_end(&mut bytes)?;
        }
        Ok(Some(bytes))
    }

    fn select(&self, Block { time, stream, task, text }: Block<'_>) -> Option<Entry> {
        let query = &self.request.query;
        let is_selected = (self.since..=query.until.unwrap_or(u64::MAX)).contains(&time)
            && query.streams().contains(&stream)
            && query.has_task(task, time >= self.request.began);
        let select = || match self.pattern {
            Some(pattern) => pattern.select(text),
            None => String::from_utf8_lossy(text).into_owned(),
        };
        let text = is_selected.then(select).filter(|text| !text.is_empty())?;
        let (task, workload) = (task.to_owned(), self.log.workload.clone());
        Some(Entry { time, stream, task, workload, host: String::new(), text })
    }

    fn add(&mut self, position: u64, entry: Entry) {
        self.bytes += entry.text.len() + ENTRY_BYTES;
        self.excerpt.entries.push((position, entry));
    }

    fn is_exhausted(&self) -> bool {
        self.bytes > self.bytes_max || Instant::now() > self.deadline
    }
}
