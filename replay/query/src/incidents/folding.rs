//! Folds a report's problems into its items: each goes below its recorded cause, or beside those that its object got together.

use std::cmp::Reverse;

use event_log::incidents::{Incident, Report};
use platform_state::conditions::{Code, Notice};
use platform_state::webhooks::Severity;

/// The cluster notices the problems of one moment within this time of each other.
pub(super) const TOGETHER_MS: u64 = 90_000;
/// A failure that is not repeated within this time is over.
pub(super) const QUIET_MS: u64 = 30_000;

/// Returns the items of a report, in the order in which they are shown. `needs` lists a workload's dependencies.
pub(super) fn fold(report: &Report, needs: impl Fn(&str) -> Vec<String>) -> Vec<Incident> {
    let all = report.incidents.iter().chain(&report.conditions).cloned();
    let (mut caused, mut roots): (Vec<_>, Vec<_>) = all.partition(|it| it.clues.trigger.is_some());
    for trigger in caused.iter().filter_map(|it| it.clues.trigger.as_deref()) {
        if !roots.iter().any(|known| is_occurrence(trigger, known)) {
            roots.push(trigger.clone());
        }
    }
    let mut items = by_object(roots);
    caused.sort_by_key(Incident::onset);
    for problem in caused {
        let has_cause = |item: &&mut Incident| {
            let trigger = problem.clues.trigger.as_deref();
            trigger.is_some_and(|trigger| members(item).any(|own| is_occurrence(trigger, own)))
        };
        if let Some(item) = items.iter_mut().find(has_cause) {
            item.consequences.push(problem);
        }
    }
    for item in items.iter_mut().filter(|it| matches!(&*it.object, "service" | "job")) {
        item.clues.dependencies = needs(&item.name);
    }
    order(items, report.until)
}

/// Joins the problems that one object got together. The first of them in the list of codes stands for the others.
pub(super) fn by_object(mut problems: Vec<Incident>) -> Vec<Incident> {
    let is_single = |it: &Incident| it.code().is_none_or(Code::is_risk);
    problems.sort_by_key(Incident::onset);
    let mut groups: Vec<Vec<Incident>> = Vec::new();
    for problem in problems {
        let takes = |group: &&mut Vec<Incident>| {
            let first = &group[0];
            (&first.object, &first.name) == (&problem.object, &problem.name)
                && problem.onset() <= first.onset() + TOGETHER_MS
                && !is_single(first)
                && !is_single(&problem)
                // A problem that returns is reported like the first.
                && group.iter().all(|known| known.kind != problem.kind || problem.onset() <= known.last + QUIET_MS)
        };
        match groups.iter_mut().rfind(takes) {
            Some(group) => group.push(problem),
            None => groups.push(vec![problem]),
        }
    }
    let join = |mut group: Vec<Incident>| {
        let onset = group[0].onset();
        group.sort_by_key(|it| Code::ALL.iter().position(|code| code.name == it.kind));
        let mut lead = group.remove(0);
        (lead.concurrent, lead.clues.onset) = (group, Some(onset));
        lead
    };
    groups.into_iter().map(join).collect()
}

/// Iterates over an item and the problems that began with it.
pub(super) fn members(item: &Incident) -> impl Iterator<Item = &Incident> {
    std::iter::once(item).chain(&item.concurrent)
}

/// Returns whether an event is one of the repetitions of an incident.
fn is_occurrence(event: &Incident, of: &Incident) -> bool {
    (&event.kind, &event.name) == (&of.kind, &of.name)
        && (of.first..=of.last).contains(&event.first)
}

/// Rates a problem: a current outage, a past outage or a current warning, any other warning, and a missing protection.
fn urgency(problem: &Incident, until: u64) -> u8 {
    let Some(code) = problem.code().filter(|code| !code.is_risk()) else { return 0 };
    let is_current = match &problem.clues.condition {
        Some(condition) => condition.is_open && matches!(code.notice, Notice::Outage(_)),
        None => code.severity == Severity::Critical && problem.last + QUIET_MS >= until,
    };
    1 + u8::from(code.severity == Severity::Critical) + u8::from(is_current)
}

/// Puts the most urgent and then the latest items first. Of those that began together, hosts and dependencies precede their users.
fn order(mut items: Vec<Incident>, until: u64) -> Vec<Incident> {
    let rate = |item: &Incident| {
        members(item).chain(&item.consequences).map(|it| urgency(it, until)).max().unwrap_or(0)
    };
    items.sort_by_cached_key(|item| Reverse((rate(item), item.onset())));
    let mut rest = &mut items[..];
    while let Some(latest) = rest.first() {
        let (rating, onset) = (rate(latest), latest.onset());
        let count =
            rest.partition_point(|it| rate(it) == rating && it.onset() + TOGETHER_MS >= onset);
        let (together, others) = std::mem::take(&mut rest).split_at_mut(count);
        together.sort_by_key(|it| {
            (it.object != "host", it.clues.dependencies.len(), Reverse(it.onset()))
        });
        rest = others;
    }
    items
}
