//! The journal's part of `mesolith why`: the problems of a period, each with its recorded cause or its timeline.
//!
//! It reads only entries that the index lists, so its cost does not depend on the size of the journal.

mod commands;
mod conditions;
mod dependencies;
mod describe;
mod folding;
mod frameworks;
mod merge;
mod pipelines;
mod placements;
mod scope;
mod search;
#[cfg(test)]
mod tests;
mod timeline;
mod trace;
mod waits;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

pub use event_log::incidents::{
    Clues, ERRORS, Evidence, Incident, LIMIT_DEFAULT, LIMIT_MAX, Report, time_text,
};
use history::Journal;
use history::notes::{Category, Object};
use history::states::States;
use history::tenancy::Tenancy;
use history::topics::Topic;
use scheduler_core::Event;
use statemachine::Time;

pub use self::commands::Live;
use self::describe::Draft;
use self::merge::Merger;
use self::scope::Scope;
pub use self::search::Replayed;
use self::search::{Found, Search};
pub use self::waits::current_waits;
use crate::why::WhyError;

/// The number of the newest entries of each category that are read for a name, and for all that a client may view.
const NAMED_ENTRIES_MAX: usize = 1000;
const ENTRIES_MAX: usize = 5000;
/// The same for the starts of jobs, which are only listed.
const START_ENTRIES_MAX: usize = 200;
const CATEGORIES: [(Category, &str); 5] = [
    (Category::Failure, "failures"),
    (Category::Change, "changes"),
    (Category::Access, "accesses"),
    (Category::Refusal, "refusals"),
    (Category::Start, "starts of jobs"),
];

/// Selects incidents.
#[derive(Clone, Debug)]
pub struct Question {
    /// Empty for the whole cluster.
    pub name: String,
    pub since: Time,
    pub until: Time,
    pub limit: usize,
    /// Set for a client that may view only its namespaces.
    pub tenancy: Option<Tenancy>,
    pub hides_definitions: bool,
}

impl Question {
    /// Selects a name's whole history up to a time, without restrictions.
    pub fn about(name: &str, until: Time) -> Self {
        Self {
            name: name.into(),
            since: Time(0),
            until,
            limit: LIMIT_DEFAULT,
            tenancy: None,
            hides_definitions: false,
        }
    }
}

/// Lists the incidents up to the entry of `newest`, with their causes and timelines.
///
/// # Errors
/// Fails if the name is unknown, the period is reversed, or the journal cannot be read.
pub fn incidents(
    journal: &Journal,
    newest: &States,
    question: &Question,
) -> Result<Report, WhyError> {
    let search = &mut Search::new(journal, newest, question.tenancy.as_ref());
    let mut report = list_with(search, question)?;
    complete(search, &mut report, !question.hides_definitions)?;
    Ok(report)
}

/// Lists the incidents without folding them, so that a master can add those that the agents have observed.
pub(crate) fn list(
    journal: &Journal,
    newest: &States,
    question: &Question,
    live: &Live<'_>,
) -> Result<(Report, Replayed), WhyError> {
    let search = &mut Search::new(journal, newest, question.tenancy.as_ref());
    search.live = Some(live);
    let report = list_with(search, question)?;
    Ok((report, std::mem::take(&mut search.replayed)))
}

/// Adds the causes and timelines to the result of [`list`].
pub(crate) fn explain(
    journal: &Journal,
    newest: &States,
    question: &Question,
    live: &Live<'_>,
    (mut report, replayed): (Report, Replayed),
) -> Result<Report, WhyError> {
    let search = &mut Search::new(journal, newest, question.tenancy.as_ref());
    (search.live, search.replayed) = (Some(live), replayed);
    complete(search, &mut report, !question.hides_definitions)?;
    Ok(report)
}

/// Sets the report's `causes`. `has_values` allows the contents of definitions.
fn complete(search: &mut Search<'_>, report: &mut Report, has_values: bool) -> Found<()> {
    report.incidents.sort_by_key(|incident| incident.last);
    let graph = dependencies::Graph::new(search, report);
    let mut causes = folding::fold(report, |name| graph.needs(search, name));
    timeline::add(search, (report, &graph), &mut causes, has_values)?;
    report.causes = causes;
    Ok(())
}

fn list_with(search: &mut Search<'_>, question: &Question) -> Result<Report, WhyError> {
    let journal = search.journal;
    let Question { since, until, .. } = *question;
    history::Moment::Time(since).check_before(history::Moment::Time(until))?;
    let range =
        journal.first_since(since)?..=journal.first_since(until.after_ms(1))?.saturating_sub(1);
    let entries = (*range.start(), *range.end());
    let mut report = Report { since: since.0, until: until.0, entries, ..Report::default() };
    let covered = search.cover(&range)?;
    if covered > *range.start() {
        report.warnings.push(skipped(search, "events from before the upgrade", covered)?);
    }
    let missing = journal.missing(range.start().saturating_sub(1)..=*range.end());
    report.warnings.extend(
        missing.iter().map(|(first, last)| format!("entries {first} to {last} are not retained")),
    );
    let scope = scope::resolve(search, &question.name)?;
    report.paths.clone_from(&scope.paths);
    report.host = scope.agents.last().map(|it| search.hostname(*it)).transpose()?;
    let is_workload = !question.name.is_empty() && scope.agents.is_empty();
    let entries = select(
        search,
        &scope,
        &range,
        if is_workload { NAMED_ENTRIES_MAX } else { ENTRIES_MAX },
        &mut report.warnings,
    )?;
    let (failures, mut actions) = collect(search, &scope, &report, entries)?.finish();
    // Starts of jobs displace no other action.
    let mut surplus = actions.len().saturating_sub(question.limit.min(LIMIT_MAX));
    let listed = actions.len();
    actions.retain(|draft| {
        let is_omitted = surplus > 0 && draft.category == Category::Start;
        surplus -= usize::from(is_omitted);
        !is_omitted
    });
    report.warnings.extend((actions.len() < listed).then(|| {
        let omitted = listed - actions.len();
        format!("{omitted} starts of jobs exceed the limit; give a name, --until or --limit")
    }));
    for (drafts, list, what) in
        [(failures, &mut report.incidents, "incidents"), (actions, &mut report.actions, "actions")]
    {
        let omitted = drafts.len().saturating_sub(question.limit.min(LIMIT_MAX));
        report.warnings.extend((omitted > 0).then(|| {
            format!("{omitted} earlier {what} exceed the limit; give a name, --until or --limit")
        }));
        for draft in drafts.into_iter().skip(omitted) {
            list.push(trace::trace(search, draft, !question.hides_definitions)?);
        }
    }
    conditions::add(search, &mut report, question.limit.min(LIMIT_MAX));
    pipelines::add(search, &mut report, question.limit.min(LIMIT_MAX));
    frameworks::add(search, &scope, &mut report, question.limit.min(LIMIT_MAX))?;
    if is_workload {
        placements::add(search, &mut report, question.limit)?;
    }
    // A deletion explains why nothing has happened since.
    if is_workload && report.actions.is_empty() {
        for name in scope
            .paths
            .iter()
            .flat_map(|it| [it.clone(), it.trim_start_matches('/').replace('/', ".")])
        {
            let last = trace::last_change(search, &name, *range.end(), |_, _| true)?;
            let deletion = last.filter(|it| {
                matches!(it.1, Event::ServiceDeleted { .. } | Event::JobDeleted { .. })
            });
            report.actions.extend(deletion.map(|it| it.0));
        }
    }
    Ok(report)
}

fn skipped(search: &Search<'_>, what: &str, index: u64) -> Found<String> {
    let time = time_text(history::states::time_of(search.journal, index)?.0);
    Ok(format!("there are too many {what}; read the earlier ones with --until '{time}'"))
}

/// Returns the entries to read.
fn select(
    search: &mut Search<'_>,
    scope: &Scope,
    range: &RangeInclusive<u64>,
    limit: usize,
    warnings: &mut Vec<String>,
) -> Found<BTreeSet<u64>> {
    let below = scope
        .paths
        .iter()
        .flat_map(|path| CATEGORIES.map(|(category, what)| (Topic::Below(path, category), what)));
    // Of a workload's notes, only failures have a host.
    let below = below.filter(|(topic, _)| {
        scope.agents.is_empty() || matches!(topic, Topic::Below(_, Category::Failure))
    });
    let topics: Vec<_> =
        below.chain(scope.agents.iter().map(|it| (Topic::Host(*it), "events"))).collect();
    search.look_up(topics.iter().map(|(topic, _)| (*topic).into()))?;
    let mut entries = BTreeSet::new();
    for (topic, what) in topics {
        let is_start = matches!(topic, Topic::Below(_, Category::Start));
        let limit = if is_start { START_ENTRIES_MAX } else { limit };
        let mut found = search.before(topic, *range.end(), limit + 1)?;
        found.retain(|it| range.contains(it));
        if let Some(index) = found.get(limit) {
            warnings.push(skipped(search, what, *index)?);
        }
        entries.extend(found);
    }
    Ok(entries)
}

fn collect(
    search: &mut Search<'_>,
    scope: &Scope,
    report: &Report,
    entries: BTreeSet<u64>,
) -> Found<Merger> {
    let (journal, mut merger) = (search.journal, Merger::default());
    let is_cluster = scope.paths.iter().any(String::is_empty);
    // The election that founds a cluster is no failover.
    let founding = if is_cluster && journal.is_whole() {
        journal.batches(0..=100).next().transpose()?
    } else {
        None
    };
    let founding = founding.map(|(place, _)| place.index);
    for index in entries {
        let entry = search.read(index)?;
        for note in entry.reported_notes() {
            let is_selected = match &note.object {
                Object::Workload(name) => {
                    report.covers(name) && search.may_view(name, entry.batch.at)
                }
                Object::Host(_) => is_cluster,
                Object::Cluster => is_cluster && founding != Some(index),
            };
            if is_selected {
                let draft = Draft::of(search, &entry, &note)?;
                if scope.agents.is_empty()
                    || draft.agent.is_some_and(|it| scope.agents.contains(&it))
                {
                    merger.add(draft);
                }
            }
        }
    }
    Ok(merger)
}
