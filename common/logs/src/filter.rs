//! Decides which lines a query selects.

use std::collections::BTreeMap;

use crate::api::{Entry, Query, Stream};
use crate::pattern::Pattern;

const WORKLOADS_MAX: usize = 1000;

impl Query {
    /// Returns why the query is invalid, if it is.
    pub fn check(&self) -> Result<(), String> {
        if !(1..=WORKLOADS_MAX).contains(&self.workloads.len()) {
            return Err(format!("expected 1 to {WORKLOADS_MAX} workloads"));
        } else if self.since.zip(self.until).is_some_and(|(since, until)| since > until) {
            return Err("'since' is later than 'until'".into());
        }
        self.pattern().map(drop)
    }

    pub(crate) fn pattern(&self) -> Result<Option<Pattern>, String> {
        self.grep.as_deref().map(Pattern::new).transpose()
    }

    pub fn has_workload(&self, workload: &str) -> bool {
        self.workloads.iter().any(|name| match name.strip_suffix('*') {
            Some(start) => !workload.starts_with('/') && workload.starts_with(start),
            None if name.ends_with('/') => workload.starts_with(name.as_str()),
            None => name == workload,
        })
    }

    /// Returns the selected streams.
    pub fn streams(&self) -> &[Stream] {
        if self.streams.is_empty() { &[Stream::Stdout, Stream::Stderr] } else { &self.streams }
    }

    /// Returns whether it selects one of the ingress's streams.
    pub fn has_requests(&self) -> bool {
        self.streams.iter().any(|stream| matches!(stream, Stream::Access | Stream::Error))
    }

    /// Returns whether it selects a task's line, which `is_new` if it was written after the first page.
    pub fn has_task(&self, task: &str, is_new: bool) -> bool {
        let is_listed = self.tasks.as_ref().is_none_or(|tasks| tasks.contains(task));
        // The id of a job's task ends with `~RUN.INDEX`.
        let number = |from_end| task.rsplit(['~', ':', '.']).nth(from_end)?.parse::<u64>().ok();
        (is_listed || is_new && self.includes_new_tasks)
            && !self.except_tasks.contains(task)
            && self.run.is_none_or(|run| number(1) == Some(run))
            && self.index.is_none_or(|index| number(0) == Some(index.into()))
    }
}

/// Counts the lines of [`Query::tail`], from the newest entry backwards.
#[derive(Debug)]
pub struct Tail {
    lines: u64,
    is_per_task: bool,
    taken: BTreeMap<Option<(String, Stream)>, u64>,
}

impl Tail {
    pub fn of(query: &Query) -> Option<Self> {
        Some(Self {
            lines: query.tail?,
            is_per_task: query.tasks.is_some(),
            taken: BTreeMap::new(),
        })
    }

    /// Returns whether no earlier line is wanted.
    pub(crate) fn is_complete(&self) -> bool {
        self.lines == 0 || self.taken.get(&None) == Some(&self.lines)
    }

    /// Removes the lines that exceed the count, and returns whether any remains.
    pub(crate) fn take(&mut self, entry: &mut Entry) -> bool {
        let key = self.is_per_task.then(|| (entry.task.clone(), entry.stream));
        let (taken, mut start) = (self.taken.entry(key).or_default(), entry.text.len());
        for line in entry.text.split_inclusive('\n').rev().take((self.lines - *taken) as usize) {
            start -= line.len();
            *taken += 1;
        }
        entry.text.drain(..start);
        !entry.text.is_empty()
    }

    /// Keeps the last lines of entries that are in the order of their times.
    pub fn apply(mut self, entries: &mut Vec<Entry>) {
        entries.reverse();
        entries.retain_mut(|entry| self.take(entry));
        entries.reverse();
    }
}
