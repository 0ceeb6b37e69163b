//! Adds the incidents of frameworks other than the built-in scheduler: failed tasks, disconnections and a lack of offers.

use std::collections::BTreeMap;
use std::sync::Arc;

use event_log::incidents::{Incident, Report};
use history::IndexKey;
use history::explanation::explain_with;
use history::notes::Category;
use history::resolve::{framework_name, framework_workload};
use platform_state::conditions::Code;
use scheduler_core::model::EndCause;
use statemachine::allocator::Question;
use statemachine::framework::{Fate, Framework};
use statemachine::quota::Amounts;
use statemachine::{Event, TaskState};

use super::describe::Draft;
use super::merge::Merger;
use super::scope::Scope;
use super::search::{Found, Search};
use super::trace::EARLIER_MAX;

/// The verdicts of the agents that a framework gets, or has declined.
const SERVED: [&str; 4] = ["OFFERED", "NEXT", "DRAWN", "REFUSED"];
/// The verdicts whose messages a member may read. Others can name the roles, frameworks and services of other teams.
const OF_OWN_ROLE: [&str; 5] = ["LIMIT", "CONSTRAINTS", "TOO_SMALL", "GPUS", "REGION"];

fn incident(framework: &Framework, at: u64) -> Incident {
    let name = framework_workload(framework).unwrap_or_else(|| framework_name(framework));
    Incident { object: "framework".into(), ..Incident::of_workload(&name, at) }
}

/// Adds at most `limit` incidents. Of a framework that the question does not name, it adds only the failed tasks.
pub(super) fn add(
    search: &mut Search<'_>,
    scope: &Scope,
    report: &mut Report,
    limit: usize,
) -> Found<()> {
    let newest = search.newest;
    let is_cluster = scope.paths.iter().any(String::is_empty);
    let removed = newest.cluster.completed_frameworks.iter().map(|removed| &removed.framework);
    let is_named = |framework: &Framework| scope.frameworks.iter().any(|it| it.id == framework.id);
    let is_covered = |framework: &Framework| {
        search.may_view_framework(framework)
            && (is_cluster || framework_workload(framework).is_some_and(|it| report.covers(&it)))
    };
    let all = newest.cluster.frameworks.values().chain(removed);
    let selected: Vec<&Arc<Framework>> = all.filter(|it| is_named(it) || is_covered(it)).collect();
    let mut drafts = Vec::new();
    for framework in selected.into_iter().filter(|own| Some(own.id) != newest.scheduler.framework) {
        drafts.extend(failed_tasks(framework).chain(refused_tasks(framework)));
        if is_named(framework) {
            add_sessions(search, framework, report, &mut drafts)?;
            drafts.extend(starvation(search, framework, report.until));
        }
    }
    drafts.retain(|draft| {
        (report.since..=report.until).contains(&draft.incident.first)
            && (scope.agents.is_empty() || draft.agent.is_some_and(|id| scope.agents.contains(&id)))
    });
    drafts.sort_by_key(|draft| draft.incident.first);
    let mut merger = Merger::default();
    for draft in drafts {
        merger.add(draft);
    }
    let (mut failures, _) = merger.finish();
    failures.sort_by_key(|draft| draft.incident.last);
    let omitted = failures.len().saturating_sub(limit);
    report.warnings.extend((omitted > 0).then(|| {
        format!(
            "{omitted} earlier incidents of frameworks exceed the limit; give a name or --limit"
        )
    }));
    for Draft { incident, agent, .. } in failures.into_iter().skip(omitted) {
        let host = agent.map(|id| search.hostname(id)).transpose()?;
        report.incidents.push(Incident { host, ..incident });
    }
    Ok(())
}

fn failed_tasks(framework: &Framework) -> impl Iterator<Item = Draft> {
    framework.completed.iter().filter_map(move |task| {
        let status = task.statuses.last().filter(|status| status.state.is_terminal())?;
        let cause = EndCause::of(status);
        let is_requested = status.state == TaskState::Killed && cause != EndCause::Unhealthy;
        if status.state == TaskState::Finished || is_requested {
            return None;
        }
        let mut draft = Draft::new(incident(framework, status.at.0), Category::Failure, 0);
        draft.read_end(&task.key.task, cause, status.message.as_deref().unwrap_or("failed"));
        Some(Draft { agent: Some(task.agent), ..draft })
    })
}

fn refused_tasks(framework: &Framework) -> impl Iterator<Item = Draft> {
    framework.outcomes.iter().filter_map(move |outcome| {
        let Fate::TaskRefused(refused) = &outcome.what else { return None };
        let status = &refused.status;
        let mut draft = Draft::new(incident(framework, status.at.0), Category::Failure, 0);
        let message = status.message.as_deref().unwrap_or("invalid");
        draft.read_end(&refused.task, EndCause::Other, message);
        Some(draft)
    })
}

/// Adds the disconnections to `drafts`, and the removal to the report's actions.
fn add_sessions(
    search: &mut Search<'_>,
    framework: &Framework,
    report: &mut Report,
    drafts: &mut Vec<Draft>,
) -> Found<()> {
    let (first, last) = report.entries;
    let indexes = search.before(IndexKey::Framework(framework.id), last, EARLIER_MAX)?;
    for index in indexes.into_iter().filter(|index| *index >= first) {
        let batch = search.read(index)?.batch;
        let base = Incident { index: Some(index), ..incident(framework, batch.at.0) };
        // A new leader restarts the timeouts of the disconnected frameworks.
        for record in batch.records.iter().filter(|record| record.cause != "Lead") {
            for event in &record.events {
                match event {
                    Event::FrameworkDisconnected(own) if own.id == framework.id => {
                        let (kind, summary) =
                            (Code::DISCONNECTED.name.into(), "lost its connection".into());
                        let incident = Incident { kind, summary, ..base.clone() };
                        drafts.push(Draft::new(incident, Category::Failure, index));
                    }
                    Event::FrameworkRemoved(own) if own.id == framework.id => {
                        report.actions.push(Incident {
                            kind: "removed".into(),
                            summary: "was removed".into(),
                            principal: record.principal.as_deref().map(str::to_owned),
                            origin: record.origin.as_deref().map(str::to_owned),
                            ..base.clone()
                        });
                    }
                    _ => {}
                }
            }
        }
    }
    Ok(())
}

/// Explains why a framework that wants offers gets none now.
fn starvation(search: &Search<'_>, framework: &Framework, until: u64) -> Option<Draft> {
    let (context, newest) = (&search.live?.context, search.newest);
    let wants_offers = newest.cluster.frameworks.contains_key(&framework.id)
        && framework.session().is_some()
        && framework.offers.is_empty()
        && until >= context.now.0;
    if !wants_offers {
        return None;
    }
    let question =
        Question { framework: framework.id, role: None, agent: None, needs: Amounts::new() };
    let exclusions = newest.scheduler.exclusions();
    let explanation = explain_with(&newest.cluster, &exclusions, context, &question, |_| None);
    let mut verdicts = BTreeMap::<&str, Vec<_>>::new();
    for agent in explanation.roles.iter().flat_map(|role| &role.agents) {
        verdicts.entry(&agent.verdict).or_default().push(agent);
    }
    if SERVED.iter().any(|verdict| verdicts.contains_key(verdict)) {
        return None;
    }
    let commonest = verdicts.values().max_by_key(|agents| agents.len())?.first()?;
    let is_shown = search.tenancy.is_none() || OF_OWN_ROLE.contains(&&*commonest.verdict);
    let message = if is_shown { &commonest.message } else { &commonest.verdict };
    let mut starved = Incident {
        kind: Code::WAITING.name.into(),
        summary: "receives no offers now".into(),
        cause: Some(format!("{}: {message}", commonest.hostname)),
        ..incident(framework, context.now.0)
    };
    let counts = verdicts.iter().map(|(verdict, agents)| format!("{} {verdict}", agents.len()));
    starved.add("agents", counts);
    Some(Draft::new(starved, Category::Failure, newest.index))
}
