//! Drives the reader for the whole output of given tasks, and chooses each task's source.
//!
//! A terminal receives the stored lines, which keep the order of stdout and stderr. A pipe or file receives the
//! sandbox's bytes, because the store has only lines of text. Each source stands in where the other lacks a task.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use protocol::v1::Task;
use task_logs::api::{Page, Query};
use task_usage::names::{short_name, workload_of};

use super::flags::LineFlags;
use super::outages::Outages;
use super::printer::Layout;
use super::reader::{POLL_INTERVAL, Reader};
use super::sandboxes::Listed;
use super::unfinished::Unfinished;
use crate::client::{Leader, OutputError, RouteError, Sandbox};
use crate::exit;
use crate::say::{chain, say};

/// The number of tasks in one query.
const QUERY_TASKS_MAX: usize = 200;
/// Each query reaches several agents at every poll, so tasks beyond this many queries are followed in their sandboxes.
const QUERIES_MAX: usize = 16;

/// A task whose output explains a failure.
pub(crate) struct FailedTask {
    pub(crate) framework: String,
    pub(crate) id: String,
    pub(crate) host: String,
}

impl FailedTask {
    /// Finds the task of a workload that has written its last line.
    pub(crate) async fn last_of(
        leader: &Leader,
        workload: &str,
        retry_timeout: Duration,
    ) -> anyhow::Result<Option<Self>> {
        let query =
            Query { workloads: vec![workload.to_owned()], tail: Some(1), ..Query::default() };
        let Page { mut entries, framework_id: framework, failures, .. } =
            first_page(leader, &query, None, retry_timeout).await?;
        if let Some((host, cause)) = failures.first_key_value().filter(|_| entries.is_empty()) {
            anyhow::bail!("cannot read the logs on {host}: {cause}");
        }
        Ok(entries.pop().map(|entry| Self { framework, id: entry.task, host: entry.host }))
    }
}

/// The position in the output of a changing set of tasks.
pub(crate) struct TaskOutput {
    reader: Reader,
    prefers_store: bool,
    /// Applies only to the first call.
    tail: Option<u64>,
    /// The followed queries. Tasks that appear later get a new one, because their first lines precede these cursors.
    queries: Vec<Query>,
    unfinished: Option<Box<Unfinished>>,
    outages: Outages,
}

impl TaskOutput {
    pub(crate) fn new(tail: Option<u64>, follows: bool) -> Self {
        let mut reader = Reader::new(&LineFlags::default(), Layout::Headings, tail, follows);
        reader.ignores_failures = true;
        Self {
            reader,
            prefers_store: io::stdout().is_terminal(),
            tail,
            queries: Vec::new(),
            unfinished: None,
            outages: Outages::default(),
        }
    }

    /// Prints one task without a heading, and leaves its errors to [`Self::take_failure`].
    pub(crate) fn of_one(mut self, task: Option<Task>, is_raw: bool) -> Self {
        self.prefers_store &= !is_raw;
        self.reader.printer.layout = Layout::Bare;
        self.reader.sandboxes.resolved = task;
        self.reader.sandboxes.is_unescaped = is_raw;
        self.reader.sandboxes.defers_failures = true;
        self
    }

    /// Keeps tasks that run at the same time from splitting each other's lines.
    pub(crate) fn hold_partial_lines(&mut self) {
        self.reader.sandboxes.holds_partial_lines = true;
    }

    /// Prints what these tasks have written so far, apart from the output that this value follows.
    pub(crate) async fn print_once(
        &mut self,
        leader: &Leader,
        framework: &str,
        all: &[Listed],
        tail: Option<u64>,
    ) -> anyhow::Result<ExitCode> {
        let (mut result, mut loaded) = (ExitCode::SUCCESS, BTreeMap::new());
        // A pipe receives the tasks in their order, whichever source each has.
        let step = if io::stdout().is_terminal() { QUERY_TASKS_MAX } else { 1 };
        for (start, tasks) in (0..).step_by(step).zip(all.chunks(step)) {
            if start % QUERY_TASKS_MAX == 0 {
                let ended = all[start..].iter().take(QUERY_TASKS_MAX).filter(|task| task.has_ended);
                let located: Vec<_> = ended
                    .filter_map(|task| Some((task.agent.as_deref()?, task.id.as_str())))
                    .collect();
                loaded = Box::pin(Sandbox::load(leader, framework, &located)).await;
            }
            let mut output = Self::new(tail, false);
            output
                .reader
                .sandboxes
                .loaded
                .extend(tasks.iter().filter_map(|task| loaded.remove_entry(&task.id)));
            output.reader.sandboxes.defers_failures = self.reader.follows;
            std::mem::swap(&mut output.outages, &mut self.outages);
            let code = Box::pin(output.print_patiently(leader, framework, tasks)).await?;
            std::mem::swap(&mut output.outages, &mut self.outages);
            let is_read = output.reader.sandboxes.failures.is_empty();
            let code = output.finish(if is_read { code } else { exit::FAILED.into() });
            if result == ExitCode::SUCCESS {
                result = code;
            }
        }
        Ok(result)
    }

    /// Prints the last lines of a task that has failed, and returns whether they were readable. The store returns them in one
    /// request, whereas a sandbox needs dozens, and may be deleted meanwhile.
    pub(crate) async fn print_end(
        leader: &Leader,
        FailedTask { framework, id, host }: FailedTask,
        lines: u64,
        retry_timeout: Duration,
    ) -> anyhow::Result<bool> {
        let mut stored = Self { prefers_store: true, ..Self::new(Some(lines), false) };
        if let Some(query) = query_of(&[id.as_str()], Some(lines))
            && let Ok(first) = first_page(leader, &query, Some(host.as_str()), retry_timeout).await
            && Box::pin(stored.print_stored(leader, &id, query, first)).await?
        {
            return Ok(true);
        }
        let task = Listed { id, has_ended: true, agent: None };
        let code = Box::pin(stored.print_once(leader, &framework, &[task], Some(lines))).await?;
        Ok(code == ExitCode::SUCCESS)
    }

    /// Like [`Self::print`]. While it follows, it outlasts a restart of the agent of a task that has ended.
    pub(crate) async fn print_patiently(
        &mut self,
        leader: &Leader,
        framework: &str,
        tasks: &[Listed],
    ) -> anyhow::Result<ExitCode> {
        let mut result = ExitCode::SUCCESS;
        loop {
            let code = self.print(leader, framework, tasks).await?;
            if result == ExitCode::SUCCESS {
                result = code;
            }
            let failures = &self.reader.sandboxes.failures;
            let is_unreachable =
                |id: &str| failures.iter().any(|it| it.0 == id && it.1.is_transient());
            if !self.outages.should_retry(tasks, is_unreachable, Instant::now()) {
                return Ok(result);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Prints the new output of these tasks, and the rest of those that the previous call named.
    pub(crate) async fn print(
        &mut self,
        leader: &Leader,
        framework: &str,
        tasks: &[Listed],
    ) -> anyhow::Result<ExitCode> {
        self.reader.sandboxes.failures.clear();
        if self.prefers_store {
            Box::pin(self.prefer_fuller_sandboxes(leader, framework, tasks)).await?;
            let new: Vec<_> = self.undecided(tasks).iter().map(|task| task.id.as_str()).collect();
            for ids in new.chunks(QUERY_TASKS_MAX).take(QUERIES_MAX - self.queries.len()) {
                self.queries.extend(query_of(ids, self.tail));
            }
        }
        for query in std::mem::take(&mut self.queries) {
            self.reader.query = query;
            Box::pin(self.advance(leader, framework, tasks)).await?;
        }
        let undecided: Vec<_> = self.undecided(tasks).into_iter().cloned().collect();
        self.reader.sandboxes.open(leader, framework, &undecided).await?;
        for Listed { id, has_ended, .. } in undecided {
            if has_ended
                && Box::pin(self.reader.sandboxes.is_gone(&id)).await
                && Box::pin(self.print_without_sandbox(leader, &id)).await?
            {
                Box::pin(self.reader.sandboxes.close(&id)).await;
            } else {
                self.reader.is_raw.insert(id, true);
            }
        }
        Box::pin(self.print_unfinished(leader, framework, tasks)).await?;
        self.tail = None;
        let Reader { sandboxes, printer, is_raw, .. } = &mut self.reader;
        let raw: Vec<_> =
            tasks.iter().filter(|task| is_raw.get(&task.id) == Some(&true)).cloned().collect();
        Box::pin(sandboxes.print(leader, framework, &raw, printer)).await
    }

    /// Chooses the sandbox for the tasks that have written more at once than the store takes.
    async fn prefer_fuller_sandboxes(
        &mut self,
        leader: &Leader,
        framework: &str,
        tasks: &[Listed],
    ) -> anyhow::Result<()> {
        let mut new: Vec<_> = self.undecided(tasks).into_iter().cloned().collect();
        new.retain(|task| task.has_ended || !self.reader.follows);
        self.reader.sandboxes.open(leader, framework, &new).await?;
        for Listed { id, .. } in new {
            if self.reader.sandboxes.has_unstored_output(&id).await {
                self.reader.is_raw.insert(id, true);
            } else {
                self.reader.sandboxes.put_aside(&id);
            }
        }
        Ok(())
    }

    /// Prints the start of the current line, if only one task runs and its lines come from the store.
    async fn print_unfinished(
        &mut self,
        leader: &Leader,
        framework: &str,
        tasks: &[Listed],
    ) -> anyhow::Result<()> {
        let Reader { sandboxes, printer, is_raw, follows, .. } = &mut self.reader;
        let running: Vec<_> =
            tasks.iter().filter(|task| !task.has_ended).take(2).cloned().collect();
        let [Listed { id, .. }] = &running[..] else { return Ok(()) };
        if !self.prefers_store || sandboxes.holds_partial_lines || is_raw.get(id) == Some(&true) {
            return Ok(());
        }
        if self.unfinished.as_ref().is_none_or(|known| known.task != *id) {
            sandboxes.open(leader, framework, &running).await?;
            self.unfinished =
                sandboxes.take(id).map(|sandbox| Box::new(Unfinished::new(id.clone(), sandbox)));
        }
        if let Some(unfinished) = &mut self.unfinished
            && let Some((stream, line)) = unfinished.poll(*follows).await
        {
            printer.begin_line(id, stream, line)?;
        }
        Ok(())
    }

    /// Prints the stored lines of a task whose sandbox cannot be read, and returns whether it has any.
    pub(crate) async fn print_without_sandbox(
        &mut self,
        leader: &Leader,
        id: &str,
    ) -> anyhow::Result<bool> {
        let Some(query) = query_of(&[id], self.tail) else { return Ok(false) };
        // The caller has the more specific error.
        let Ok(first) = leader.call(routes::LOGS.with(&query)).await else { return Ok(false) };
        self.print_stored(leader, id, query, first).await
    }

    /// Like [`Self::print_without_sandbox`], with the first page already read.
    async fn print_stored(
        &mut self,
        leader: &Leader,
        id: &str,
        query: Query,
        first: Page,
    ) -> anyhow::Result<bool> {
        let deleted = first.deleted_until.clone();
        self.reader.query = query;
        let last = self.reader.print_from(leader, first).await?;
        let Some(host) = self.reader.hosts.get(id) else { return Ok(false) };
        let name = short_name(id);
        if let Some(failure) = self.failure_of(id, &last) {
            self.reader.report(failure);
        } else if deleted.contains_key(host) {
            self.reader
                .report(format!("warning: retention may have deleted the first lines of {name}"));
        }
        if !self.prefers_store {
            say(&format!(
                "the sandbox of {name} is no longer available; these were its stored lines of text"
            ));
        }
        Ok(true)
    }

    /// Returns an error of the latest call.
    pub(crate) fn take_failure(&mut self) -> Option<OutputError> {
        self.reader.sandboxes.failures.pop().map(|(_, error)| error)
    }

    /// Reports the reads that will not be tried again. Returns `code`, unless it would hide that output is missing.
    pub(crate) fn finish(self, code: ExitCode) -> ExitCode {
        let Reader { sandboxes, gaps, .. } = self.reader;
        let mut is_complete = gaps.is_empty() && !sandboxes.has_gap;
        for (id, error) in sandboxes.failures {
            is_complete &= error.is_denial();
            say(&format!("cannot read the log of {id}: {}", chain(&error.into())));
        }
        if code == ExitCode::SUCCESS && !is_complete { exit::NOT_RUN.into() } else { code }
    }

    /// Lists the tasks that have no source yet.
    fn undecided<'a>(&self, tasks: &'a [Listed]) -> Vec<&'a Listed> {
        let has_source = |id: &str| {
            self.reader.is_raw.contains_key(id)
                || self.queries.iter().any(|query| query.has_task(id, false))
        };
        tasks.iter().filter(|task| !has_source(&task.id)).collect()
    }

    /// Prints the new lines of the reader's query, and keeps it for the tasks that may store more.
    async fn advance(
        &mut self,
        leader: &Leader,
        framework: &str,
        tasks: &[Listed],
    ) -> anyhow::Result<()> {
        let first = leader.call(routes::LOGS.with(&self.reader.query)).await;
        // The ACLs may allow only sandboxes, and those may have lines that retention has deleted.
        let is_whole =
            |page: &Page| page.framework_id == framework && page.deleted_until.is_empty();
        if self.reader.query.cursor.is_none() && !first.as_ref().is_ok_and(is_whole) {
            return Ok(());
        }
        let page = self.reader.print_from(leader, first?).await?;
        let (query, mut followed) = (std::mem::take(&mut self.reader.query), BTreeSet::new());
        for task in tasks.iter().filter(|task| query.has_task(&task.id, false)) {
            let (id, failure) = (&task.id, self.failure_of(&task.id, &page));
            let has_lines = self.reader.hosts.contains_key(id);
            if self.reader.follows
                && !task.has_ended
                && (has_lines || !page.unstored_tasks.contains(id))
            {
                followed.insert(id.clone());
                self.reader.sandboxes.failures.extend(
                    failure.map(|cause| (id.clone(), RouteError::Unreachable(cause).into())),
                );
            } else if let Some(failure) = failure {
                self.reader.report(failure);
            } else if has_lines && task.has_ended {
                self.reader.sandboxes.open(leader, framework, std::slice::from_ref(task)).await?;
                if self.reader.sandboxes.has_unstored_output(id).await {
                    let name = short_name(id);
                    self.reader.report(format!("warning: the output is incomplete; `mesolith task log {name}` prints all of it"));
                }
                self.reader.sandboxes.close(id).await;
            }
        }
        if !followed.is_empty() {
            self.queries.push(Query { tasks: Some(followed), ..query });
        }
        Ok(())
    }

    /// Describes why a page lacks the host that a task's lines have come from.
    fn failure_of(&self, id: &str, page: &Page) -> Option<String> {
        let host = self.reader.hosts.get(id)?;
        Some(format!("cannot read the logs on {host}: {}", page.failures.get(host)?))
    }
}

/// Reads a first page. Repeats that while it is empty because `host`, or without that any host, has not responded.
async fn first_page(
    leader: &Leader,
    query: &Query,
    host: Option<&str>,
    retry_timeout: Duration,
) -> anyhow::Result<Page> {
    let started = Instant::now();
    loop {
        let page = leader.call(routes::LOGS.with(query)).await?;
        let is_late = page.failures.keys().any(|name| host.is_none_or(|own| own == name.as_str()));
        if !is_late || !page.entries.is_empty() || started.elapsed() >= retry_timeout {
            return Ok(page);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the query for some tasks, unless none belongs to a service or job.
fn query_of(ids: &[&str], tail: Option<u64>) -> Option<Query> {
    let mut workloads: Vec<_> = ids.iter().copied().filter_map(workload_of).collect();
    workloads.dedup();
    let tasks = Some(ids.iter().map(|id| (*id).to_owned()).collect());
    (!workloads.is_empty()).then(|| Query { workloads, tasks, tail, ..Query::default() })
}
