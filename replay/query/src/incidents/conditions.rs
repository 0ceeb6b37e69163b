//! Adds the recorded conditions to a report.

use event_log::incidents::{Clues, ConditionClues, Incident, Report, time_text};
use platform_state::conditions::{Audience, Code, Condition, ENDED_MAX, Link, State};

use super::search::Search;

const HIDDEN_CAUSE: &str = "an administrator can view the cause with `mesolith why HOST`";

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
            let mut incident = describe(search, condition, report.until);
            let target = problem.link.as_ref().and_then(|link| target(state, link, condition));
            incident.clues.trigger = target.map(|it| Box::new(describe(search, it, report.until)));
            found.push(incident);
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

/// Finds the host's condition that another is linked to.
fn target<'a>(state: &'a State, link: &Link, of: &Condition) -> Option<&'a Condition> {
    let (host, codes) = link.target();
    let mut all = state.open.values().chain(state.ended.iter().rev()).map(AsRef::as_ref);
    all.find(|own| {
        own.problem.object == *host
            && codes.iter().any(|code| *code.name == *own.problem.code)
            && of.end.is_none_or(|end| own.start <= end)
            && own.end.is_none_or(|end| of.start <= end)
    })
}

/// Describes a condition as it was at `until`, as far as the client may view it.
pub(super) fn describe(search: &Search<'_>, condition: &Condition, until: u64) -> Incident {
    let Condition { problem, start, end, .. } = condition;
    let end = end.map(|end| end.0).filter(|end| *end <= until);
    let is_clearing =
        condition.end.is_none() && search.live.is_some_and(|it| (it.is_clearing)(&problem.key()));
    let peers = problem.peers.iter().map(ToString::to_string).collect();
    let condition = Some(ConditionClues { is_open: end.is_none() && !is_clearing, peers });
    let is_public =
        Code::named(&problem.code).is_some_and(|code| code.audience != Audience::Members);
    let is_hidden = search.tenancy.is_some() && problem.owner.is_none() && !is_public;
    Incident {
        clues: Clues { condition, ..Clues::default() },
        kind: problem.code.to_string(),
        object: problem.kind.to_string(),
        summary: match end {
            Some(end) => format!("{} until {}", problem.code, time_text(end)),
            None if is_clearing => format!("{}, just recovered", problem.code),
            None => format!("{}, still open", problem.code),
        },
        cause: Some(if is_hidden {
            HIDDEN_CAUSE.replace("HOST", &problem.object)
        } else {
            problem.cause.to_string()
        }),
        is_description: problem.link.is_none() && problem.wait().is_none(),
        last: end.unwrap_or(until),
        host: problem.host.as_deref().map(str::to_owned),
        ..Incident::of_workload(&problem.object, start.0)
    }
}
