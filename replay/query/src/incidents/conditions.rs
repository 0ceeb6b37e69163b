//! Adds the recorded conditions to a report.

use event_log::incidents::{Clues, ConditionClues, Incident, Report, time_text};
use platform_state::conditions::{Condition, ENDED_MAX};

use super::search::Search;

/// Adds the latest `limit` conditions that overlap the report's period, and concern its paths or its host.
pub(super) fn add(search: &Search<'_>, report: &mut Report, limit: usize) {
    let state = &search.newest.scheduler.platform.conditions;
    let mut found = Vec::new();
    for condition in state.open.values().chain(state.ended.iter()) {
        let Condition { problem, start, end, .. } = &**condition;
        let is_covered = match &problem.owner {
            Some(owner) => report.covers(owner) && search.may_view(owner, *start),
            None => report.paths.iter().any(String::is_empty),
        };
        let is_on_host = report.host.as_deref().is_none_or(|host| {
            problem.host.iter().chain(&problem.peers).any(|named| **named == *host)
        });
        if is_covered
            && is_on_host
            && start.0 <= report.until
            && end.is_none_or(|end| end.0 >= report.since)
        {
            found.push(describe(condition, report.until));
        }
    }
    found.sort_by_key(|incident| incident.first);
    let omitted = found.len().saturating_sub(limit);
    report.conditions = found.split_off(omitted);
    report.warnings.extend((omitted > 0).then(|| {
        format!("{omitted} earlier conditions exceed the limit; give a name, --until or --limit")
    }));
    let oldest = state
        .ended
        .first()
        .and_then(|condition| condition.end)
        .filter(|end| state.ended.len() >= ENDED_MAX && end.0 > report.since);
    report.warnings.extend(oldest.map(|end| {
        format!(
            "only `mesolith events` lists the conditions that ended before {}",
            time_text(end.0)
        )
    }));
}

/// Describes a condition as it was at `until`.
pub(super) fn describe(Condition { problem, start, end, .. }: &Condition, until: u64) -> Incident {
    let end = end.map(|end| end.0).filter(|end| *end <= until);
    let peers = problem.peers.iter().map(ToString::to_string).collect();
    let condition = Some(ConditionClues { is_open: end.is_none(), peers });
    Incident {
        clues: Clues { condition, ..Clues::default() },
        kind: problem.code.to_string(),
        object: problem.kind.to_string(),
        summary: end.map_or_else(
            || format!("{}, still open", problem.code),
            |end| format!("{} until {}", problem.code, time_text(end)),
        ),
        cause: Some(problem.cause.to_string()),
        last: end.unwrap_or(until),
        host: problem.host.as_deref().map(str::to_owned),
        ..Incident::of_workload(&problem.object, start.0)
    }
}
