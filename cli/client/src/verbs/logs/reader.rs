//! Reads the stored lines of some workloads, and the sandboxes of the tasks that have none.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

use task_logs::api::{Entry, Page, Query, TIME_MAX};
use task_logs::filter::Tail;
use task_usage::names::short_name;
use tokio::time::Instant;

use super::changes::LogChanges;
use super::flags::LineFlags;
use super::printer::{Layout, Printer};
use super::sandboxes::{Listed, Sandboxes};
use crate::client::{Leader, ServiceError};
use crate::exit;
use crate::say::say;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A follower reads a page this often without a signal, in case its master has vanished.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// A read of many pages ends with the lines of this many microseconds after its start, however fast tasks write.
const OVERRUN_US: u64 = 5_000_000;

/// The position in the logs.
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Reader {
    pub(crate) query: Query,
    /// Whether one of the workloads has had a task or a log.
    pub(super) is_known: bool,
    flags: LineFlags,
    pub(super) follows: bool,
    pub(super) printer: Printer,
    pub(super) sandboxes: Sandboxes,
    /// Whether a task is read from its sandbox. The first choice stands, so that no line is printed twice.
    pub(super) is_raw: BTreeMap<String, bool>,
    /// The host of each task whose stored lines were printed.
    pub(super) hosts: BTreeMap<String, String>,
    /// Whether only the failures of those hosts matter, and the caller reports them.
    pub(super) ignores_failures: bool,
    /// What was reported as missing.
    pub(super) gaps: BTreeSet<String>,
    changes: LogChanges,
    /// Whether the last page has named output for which no signal may come.
    needs_polls: bool,
}

impl Reader {
    pub(crate) fn new(flags: &LineFlags, layout: Layout, tail: Option<u64>, follows: bool) -> Self {
        Self {
            query: Query { tail, includes_new_tasks: follows, ..flags.query() },
            is_known: false,
            flags: flags.clone(),
            follows,
            printer: Printer::new(flags.clone(), layout),
            sandboxes: Sandboxes::new(tail, follows),
            is_raw: BTreeMap::new(),
            hosts: BTreeMap::new(),
            ignores_failures: false,
            gaps: BTreeSet::new(),
            changes: LogChanges::default(),
            needs_polls: false,
        }
    }

    /// Prints the new lines of all tasks.
    pub(crate) async fn print_all(&mut self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let page = self.print_stored(leader).await?;
        self.report_failures(&page);
        self.needs_polls =
            page.has_more || !page.failures.is_empty() || !page.unstored_tasks.is_empty();
        let ids = page.unstored_tasks.into_iter();
        let tasks = ids.map(|id| Listed { id, has_ended: false, agent: None }).collect();
        self.print_raw(leader, &page.framework_id, tasks).await
    }

    /// Waits until [`Self::print_all`] may have more to print.
    pub(super) async fn wait(&mut self, leader: &Leader) {
        let deadline =
            Instant::now() + if self.needs_polls { POLL_INTERVAL } else { IDLE_INTERVAL };
        self.changes.wait(leader, &self.query, deadline).await;
    }

    /// Prints stored lines as they are written, for a caller that lists its tasks again after `duration`.
    pub(crate) async fn print_for(
        &mut self,
        leader: &Leader,
        duration: Duration,
    ) -> anyhow::Result<()> {
        let deadline = Instant::now() + duration;
        while self.query.cursor.is_some()
            && !self.query.workloads.is_empty()
            && self.changes.wait(leader, &self.query, deadline).await
        {
            let page = Box::pin(self.print_stored(leader)).await?;
            self.report_failures(&page);
        }
        tokio::time::sleep_until(deadline).await;
        Ok(())
    }

    /// Prints the new lines of these tasks.
    pub(crate) async fn print_tasks(
        &mut self,
        leader: &Leader,
        framework: &str,
        mut tasks: Vec<Listed>,
    ) -> anyhow::Result<ExitCode> {
        if self.query.workloads.is_empty() {
            return Ok(ExitCode::SUCCESS);
        }
        self.query.tasks = Some(tasks.iter().map(|task| task.id.clone()).collect());
        let is_plain = self.flags.is_plain();
        match self.print_stored(leader).await {
            // The sandbox of a task without lines shows whether any are missing.
            Ok(_) if is_plain && !self.follows => {}
            Ok(page) => {
                self.report_failures(&page);
                tasks.retain(|task| {
                    page.unstored_tasks.contains(&task.id)
                        || is_plain && task.has_ended
                        || self.is_raw.contains_key(&task.id)
                });
            }
            // The ACLs may allow only the sandboxes of some users.
            Err(error)
                if is_plain && self.query.cursor.is_none() && ServiceError::is_denied(&error) => {}
            Err(error) => return Err(error),
        }
        self.print_raw(leader, framework, tasks).await
    }

    /// Prints pages until none is ready, and returns the last.
    async fn print_stored(&mut self, leader: &Leader) -> anyhow::Result<Page> {
        let first = leader.call(routes::LOGS.with(&self.query)).await?;
        self.print_from(leader, first).await
    }

    /// Like [`Self::print_stored`], with the first page already read.
    pub(super) async fn print_from(
        &mut self,
        leader: &Leader,
        mut page: Page,
    ) -> anyhow::Result<Page> {
        // A tail that exceeds a page is found by reading everything.
        let counted = (page.is_cut && self.query.cursor.is_none()).then(|| self.query.clone());
        if counted.is_some() {
            self.query.tail = None;
            page = leader.call(routes::LOGS.with(&self.query)).await?;
        }
        let (end, mut entries) = (page.time.saturating_add(OVERRUN_US), Vec::new());
        if !self.follows {
            self.query.until.get_or_insert(end.max(self.query.since.unwrap_or(0)));
        }
        loop {
            self.query.cursor = Some(std::mem::take(&mut page.cursor));
            self.is_known |= page.is_known;
            if page.missed_bytes > 0 {
                self.report(format!(
                    "{} bytes were deleted before they were read",
                    page.missed_bytes
                ));
            }
            self.report_deletions(&page);
            entries.append(&mut page.entries);
            let is_last =
                !page.has_more || self.follows && entries.last().is_some_and(|it| it.time > end);
            if let Some(tail) = counted.as_ref().and_then(Tail::of) {
                tail.apply(&mut entries);
            }
            if is_last || counted.is_none() {
                self.print_entries(std::mem::take(&mut entries))?;
            }
            if is_last {
                return Ok(page);
            }
            page = leader.call(routes::LOGS.with(&self.query)).await?;
            if !self.ignores_failures {
                self.report_failures(&page);
            }
        }
    }

    fn print_entries(&mut self, mut entries: Vec<Entry>) -> io::Result<()> {
        entries.retain(|entry| !*self.is_raw.entry(entry.task.clone()).or_insert(false));
        self.hosts.extend(entries.iter().map(|entry| (entry.task.clone(), entry.host.clone())));
        self.printer.print(&entries)
    }

    pub(super) async fn print_raw(
        &mut self,
        leader: &Leader,
        framework: &str,
        mut tasks: Vec<Listed>,
    ) -> anyhow::Result<ExitCode> {
        if !self.flags.is_plain() {
            tasks.retain(|task| !self.is_raw.contains_key(&task.id));
            for task in std::mem::take(&mut tasks) {
                let name = short_name(&task.id);
                self.report(format!(
                    "{name} has no stored lines; `mesolith task log {name}` reads its sandbox"
                ));
            }
        }
        tasks.retain(|task| *self.is_raw.entry(task.id.clone()).or_insert(true));
        // A service's task can end before it has a sandbox.
        let tasks: Vec<_> =
            tasks.into_iter().map(|task| Listed { has_ended: false, ..task }).collect();
        self.sandboxes.failures.clear();
        let code = self.sandboxes.print(leader, framework, &tasks, &mut self.printer).await?;
        Ok(if self.gaps.is_empty() { code } else { exit::NOT_RUN.into() })
    }

    /// Names the lines that no host has any more. They are missing only from a period that the flags select, since every
    /// log loses its start in the end.
    fn report_deletions(&mut self, page: &Page) {
        let time = |microseconds: u64| {
            humantime::format_rfc3339_seconds(
                UNIX_EPOCH + Duration::from_micros(microseconds.min(TIME_MAX)),
            )
        };
        let deleted = page.deleted_until.iter().map(|(host, until)| {
            format!("retention has deleted the lines on {host} up to {}", time(*until))
        });
        let removed = page.removed_hosts.iter().map(|(host, at)| {
            format!("{host} was removed at {}, with any lines that it had", time(*at))
        });
        let Query { since, until, .. } = self.flags.query();
        for gap in deleted.chain(removed) {
            if since.or(until).is_some() {
                self.report(gap);
            } else if self.query.tasks.is_none() && self.query.tail.is_none() {
                say(&gap);
            }
        }
    }

    fn report_failures(&mut self, page: &Page) {
        for (host, cause) in &page.failures {
            self.report(format!("cannot read the logs on {host}: {cause}"));
        }
    }

    pub(super) fn report(&mut self, gap: String) {
        if !self.gaps.contains(&gap) {
            say(&gap);
            self.gaps.insert(gap);
        }
    }
}
