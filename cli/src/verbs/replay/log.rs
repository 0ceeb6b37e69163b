//! `mesolith replay log`: prints one line per event.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::time::{Duration, Instant};

use clap::Args;
use clap::builder::PossibleValuesParser;
use cli_client::resolve::{can_appear, sendable};
use cli_client::say::{chain, say};
use cli_client::verbs::block_on;
use cli_client::verbs::event_filters::{self, EventFilters};
use history::log::{last_within, search_within};
use history::states::States;
use history::workloads::{self, LogDefinitions};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use replay::{Bookmark, Field, Filter, Follow, Journal, Line, Moment, Newer};

use super::printer::{Form, Printer};
use super::remote::{PAGE, Remote, moment};
use super::source::Source;
use super::workloads::{WorkloadFilters, Workloads};

/// Minimum interval between polls.
const POLL: Duration = Duration::from_millis(200);
/// A master is blocked while its tail is copied, so polling takes at most this fraction (1/n) of the time.
const POLL_SHARE: u32 = 50;

const EXAMPLES: &str = "\
Examples:
  mesolith replay log DIR --last 20
  mesolith replay log DIR --task web-1 --event TaskLaunched,TaskUpdated
  mesolith replay log DIR --from 2026-11-20T14:02:03Z --to 2026-11-20T14:05:00Z --agent S0
  mesolith replay log DIR --service web
  mesolith replay log DIR --follow --principal ops
  mesolith replay log DIR --csv > events.csv";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Log {
    /// Start at this index or UTC time, such as 2026-11-20T14:02:03Z
    #[arg(long, value_name = "INDEX|TIME", value_parser = Moment::beginning)]
    from: Option<Moment>,

    /// Stop after this index or time
    #[arg(long, value_name = "INDEX|TIME", conflicts_with = "follow")]
    to: Option<Moment>,

    /// Print only the last COUNT matching events
    #[arg(long, value_name = "COUNT")]
    last: Option<usize>,

    /// Keep printing events as a running master commits them
    #[arg(long, short)]
    follow: bool,

    /// Print one JSON object per line
    #[arg(long, conflicts_with = "csv")]
    json: bool,

    /// Print CSV with a header row
    #[arg(long)]
    csv: bool,

    #[command(flatten)]
    pub(super) source: Source,

    /// Only these event kinds, such as `TaskLaunched`
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', help_heading = event_filters::HEADING,
          value_parser = PossibleValuesParser::new(replay::event_names()))]
    event: Vec<String>,

    #[command(flatten)]
    filters: EventFilters,

    #[command(flatten)]
    workloads: WorkloadFilters,
}

/// The final error after missed entries, which were reported as they occurred.
#[derive(Debug, thiserror::Error)]
#[error("entries were missed")]
struct Missed;

#[derive(serde::Deserialize)]
pub(super) struct Page {
    pub(super) items: Vec<Line>,
    next: Option<String>,
    /// Whether the master can filter by service and job.
    #[serde(default)]
    workloads: bool,
}

impl Log {
    fn form(&self) -> Form {
        match (self.json, self.csv) {
            (true, _) => Form::Json,
            (_, true) => Form::Csv,
            _ => Form::Text,
        }
    }

    pub(super) fn print_remote(&self, remote: &Remote) -> anyhow::Result<()> {
        anyhow::ensure!(!self.follow, "--follow requires DIR; use `mesolith events --follow`");
        let filter =
            block_on(remote.leader().resolve_filter(self.filters.filter(&self.event), false))?;
        let sent = sendable(&filter);
        let mut parameters: Vec<_> =
            sent.asked().map(|(field, name)| (field.name(), name.to_owned())).collect();
        parameters.extend(self.from.map(|it| ("from", moment(it))));
        parameters.extend(self.to.map(|it| ("to", moment(it))));
        parameters.extend(self.last.map(|_| ("order", "desc".to_owned())));
        let selection = self.workloads.selection();
        parameters.extend(selection.parameters());
        parameters.push(("workloads", (!selection.is_empty()).to_string()));
        let wanted = self.last.unwrap_or(usize::MAX);
        parameters.push(("limit", wanted.min(PAGE).to_string()));
        let (mut printer, mut newest, mut next) =
            (Printer::new(self.form())?, Vec::new(), Some(String::new()));
        while let Some(cursor) = next.filter(|_| newest.len() < wanted) {
            let mut page: Page =
                remote.get("log", &[&parameters[..], &[("cursor", cursor)]].concat())?;
            anyhow::ensure!(
                page.workloads || selection.is_empty(),
                "cannot filter by service or job: the master's version does not support it"
            );
            page.items.retain(|line| sent == filter || filter.takes(line));
            if self.last.is_some() {
                newest.extend(page.items);
            } else {
                page.items.iter().try_for_each(|line| printer.print(line))?;
            }
            next = page.next;
        }
        newest.iter().take(wanted).rev().try_for_each(|line| printer.print(line))?;
        printer.flush()?;
        Ok(())
    }

    pub(super) fn print(&self) -> anyhow::Result<()> {
        let journal = if self.follow { self.source.open_followed() } else { self.source.open() }?;
        let dir = journal.dir().to_owned();
        let (mut printer, mut next) = (Printer::new(self.form())?, 0);
        let read = |journal| self.print_from(&journal, &mut next, &mut printer);
        let bookmark = self.source.read(journal, read)?;
        if self.follow { self.follow(&dir, bookmark, &mut printer) } else { Ok(()) }
    }

    /// Prints the retained entries from `next` on.
    fn print_from(
        &self,
        journal: &Journal,
        next: &mut u64,
        printer: &mut Printer,
    ) -> anyhow::Result<Bookmark> {
        if let Some(from) = self.from {
            from.check_before(self.to.unwrap_or(Moment::Now))?;
        }
        let from = self.from.unwrap_or(Moment::Index(journal.first()));
        let to = match journal.committed() {
            // An uncommitted entry may still be replaced, so it is printed only once committed.
            Some(committed) if self.follow => Moment::Index(committed),
            _ => self.to.unwrap_or(Moment::Now),
        };
        let range = if journal.last().is_some() {
            journal.range(from, to)?
        } else {
            // Lost entries were already reported.
            if journal.lost().is_none() {
                say("the journal is empty");
            }
            0..=0
        };
        let range = (*next).max(*range.start())..=*range.end();
        let (start, filter) = (*range.start(), self.resolve_filter(journal)?);
        warn_about_pruning(journal, start, &filter);
        for (first, last) in journal.gaps().filter(|gap| range.contains(&gap.1)) {
            say(&format!("no file holds entries {first} to {last}"));
        }
        let (selection, mut complete) = (self.workloads.selection(), self.completion(journal));
        let bookmark = if let Some(count) = self.last {
            let (lines, bookmark) = last_within(journal, range, &filter, &selection, count)?;
            for line in lines {
                printer.print(&complete(line)?)?;
            }
            bookmark
        } else {
            let mut log = search_within(journal, range, &filter, &selection)?;
            for line in &mut log {
                let line = complete(line?)?;
                printer.print(&line)?;
                // All lines of an entry are returned before the next entry is read.
                *next = line.index + 1;
            }
            log.end()
        };
        printer.flush()?;
        if self.follow {
            return Ok(bookmark);
        }
        // Skip the notice if `warn_about_pruning` has printed it.
        if printer.is_unused() && journal.first() > 1 && start >= journal.first() {
            say(&format!("entries before {} have been pruned", journal.first()));
        }
        if printer.is_unused() && !selection.is_empty() {
            self.check_workloads(journal)?;
        }
        Ok(bookmark)
    }

    /// Returns a function that adds its definition to a line, if services or jobs are selected.
    fn completion(&self, journal: &Journal) -> impl FnMut(Line) -> anyhow::Result<Line> {
        let mut definitions =
            (!self.workloads.selection().is_empty()).then(LogDefinitions::default);
        move |mut line| {
            definitions.as_mut().map_or(Ok(()), |it| it.add(journal, &mut line))?;
            Ok(line)
        }
    }

    /// Fails if the selected services and jobs have no event at all, and one of them does not exist.
    fn check_workloads(&self, journal: &Journal) -> anyhow::Result<()> {
        let selection = self.workloads.selection();
        if search_within(journal, 0..=u64::MAX, &Filter::default(), &selection)?.next().is_some() {
            return Ok(());
        }
        let newest = Workloads(workloads::rows(&States::at(journal, Moment::Now)?, false));
        newest.unknown(&selection, "in this journal").map_or(Ok(()), |it| Err(it.into()))
    }

    /// Replaces names with ids, and fails on a value that matches nothing and cannot appear later.
    fn resolve_filter(&self, journal: &Journal) -> anyhow::Result<Filter> {
        let resolved = history::resolve::in_history(journal, &self.filters.filter(&self.event))?;
        for unknown in resolved.unknown {
            if !(self.follow && can_appear(unknown.what)) {
                return Err(unknown.into());
            }
            say(&format!("warning: {unknown}"));
        }
        Ok(resolved.filter)
    }

    /// Prints new entries until stdout is closed.
    fn follow(&self, dir: &Path, bookmark: Bookmark, printer: &mut Printer) -> anyhow::Result<()> {
        let mut has_missed = false;
        match self.follow_on(dir, bookmark, printer, &mut has_missed) {
            Err(error) if !super::failure::is_closed_pipe(&error) => Err(error),
            _ if has_missed => Err(Missed.into()),
            _ => Ok(()),
        }
    }

    fn follow_on(
        &self,
        dir: &Path,
        mut bookmark: Bookmark,
        printer: &mut Printer,
        has_missed: &mut bool,
    ) -> anyhow::Result<()> {
        let mut follow = Follow::new(dir, &self.source.archive);
        let mut pause = POLL;
        while wait_while_open(pause) {
            let started = Instant::now();
            let newer = follow.newer(bookmark.next())?;
            pause = POLL.max(started.elapsed() * POLL_SHARE);
            let journal = match newer {
                Newer::Nothing => continue,
                Newer::Journal(journal) => journal,
                Newer::Awaited(missing) => {
                    say(&format!("waiting for {} to be archived", entries(&missing)));
                    continue;
                }
            };
            let Some(committed) = journal.committed() else { continue };
            let missing = journal.missing(bookmark.next()..=committed);
            if !missing.is_empty() {
                say(&format!(
                    "missed {}: not found in the journal or its archives",
                    entries(&missing)
                ));
                *has_missed = true;
            }
            let mut log = bookmark.go_on(&journal, committed)?;
            let mut complete = self.completion(&journal);
            log.try_for_each(|line| anyhow::Ok(printer.print(&complete(line?)?)?))?;
            bookmark = log.end();
            printer.flush()?;
        }
        Ok(())
    }
}

/// Formats ranges as `entries 3 to 7 and 9 to 9`.
fn entries(ranges: &[(u64, u64)]) -> String {
    let ranges: Vec<_> = ranges.iter().map(|(first, last)| format!("{first} to {last}")).collect();
    format!("entries {}", ranges.join(" and "))
}

/// Warns about what a pruned journal cannot show.
fn warn_about_pruning(journal: &Journal, from: u64, filter: &Filter) {
    let first = journal.first();
    if first <= 1 {
        return;
    }
    if from < first {
        say(&format!("entries before {first} have been pruned"));
    }
    let filters_by_owner = filter
        .asked()
        .any(|(field, _)| matches!(field, Field::Framework | Field::Agent | Field::Role));
    match journal.extent() {
        Ok(extent) if filters_by_owner && from <= extent.first => say(&format!(
            "up to entry {}, filters may miss offers that were made before entry {first}",
            extent.first
        )),
        Ok(_) => {}
        Err(error) => say(&format!("{}. Some ids cannot be resolved", chain(&error.into()))),
    }
}

/// Sleeps, and returns whether stdout is still open.
fn wait_while_open(pause: Duration) -> bool {
    let stdout = io::stdout();
    let mut closed = [PollFd::new(stdout.as_fd(), PollFlags::empty())];
    let pause = PollTimeout::try_from(pause).unwrap_or(PollTimeout::MAX);
    !matches!(poll(&mut closed, pause), Ok(found) if found > 0)
}
