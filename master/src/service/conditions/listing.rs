//! Lists the conditions that a principal may view.

use controllers::conditions::{Findings, Survey, Verdict};
use platform_state::conditions::{Audience, Code, Condition, Problem};
use routes::types::{self, ConditionState, Conditions};
use scheduler_api::Context;
use scheduler_api::permissions::is_administrator;
use scheduler_core::model::Path;
use scheduler_render::timestamp;

/// Lists the current conditions. With `all`, the other recorded ones follow, the latest end first.
pub(crate) fn list(context: Context<'_>, reports: Option<&Findings>, all: bool) -> Conditions {
    let (survey, recorded) =
        (Survey::new(context.state, context.view, reports), &context.state.platform.conditions);
    let mut conditions = Vec::new();
    for (key, problem) in survey.current().filter(|(_, problem)| may_view(context, problem)) {
        let record = recorded.open.get(key).map(AsRef::as_ref);
        let state = if record.is_some() { ConditionState::Open } else { ConditionState::Pending };
        conditions.push(render(&survey.explained(problem), state, record));
    }
    let others = recorded.open.values().chain(recorded.ended.iter().rev());
    for record in others.filter(|record| all && may_view_past(context, record)) {
        let state = match survey.verdict(&record.problem.key()) {
            _ if record.end.is_some() => ConditionState::Ended,
            None => ConditionState::Clearing,
            Some(Verdict::Superseded) => ConditionState::Open,
            Some(_) => continue,
        };
        conditions.push(render(&record.problem, state, Some(record)));
    }
    Conditions { conditions }
}

fn audience(problem: &Problem) -> Audience {
    Code::named(&problem.code).map_or(Audience::Members, |code| code.audience)
}

fn is_open_to(context: Context<'_>, problem: &Problem) -> bool {
    audience(problem) == Audience::Everyone || is_administrator(context.permissions)
}

fn may_view(context: Context<'_>, problem: &Problem) -> bool {
    let is_visible = |owner: &str| {
        if owner.starts_with('/') {
            owner.parse::<Path>().is_ok_and(|id| context.any_service(&id).is_ok())
        } else {
            context.job(owner).is_ok()
        }
    };
    // ACLs can hide a service even from an administrator.
    if matches!(&*problem.kind, "service" | "job") {
        return is_visible(&problem.object);
    }
    is_open_to(context, problem)
        || problem.namespace().is_some_and(|namespace| context.permissions.is_member_of(namespace))
        || audience(problem) == Audience::Viewers
            && problem.owner.as_deref().is_some_and(is_visible)
}

/// The name of the owner, or of its namespace, may have passed to others since.
fn may_view_past(context: Context<'_>, record: &Condition) -> bool {
    let was_own = |namespace: &str| {
        let created_at = context.state.platform.namespaces.created_at(namespace);
        context.permissions.is_member_of(namespace)
            && created_at.is_some_and(|at| at <= record.start)
    };
    let is_hidden = audience(&record.problem) == Audience::Viewers && !context.may_view_strays();
    is_open_to(context, &record.problem) && !is_hidden
        || record.problem.namespace().is_some_and(was_own)
}

fn render(
    problem: &Problem,
    state: ConditionState,
    record: Option<&Condition>,
) -> types::Condition {
    types::Condition {
        code: problem.code.to_string(),
        kind: problem.kind.to_string(),
        object: problem.object.to_string(),
        owner: problem.owner.as_deref().map(str::to_owned),
        host: problem.host.as_deref().map(str::to_owned),
        cause: problem.cause.to_string(),
        reason_code: problem.wait().map(str::to_owned),
        state,
        start: record.map(|record| timestamp(record.start)),
        end: record.and_then(|record| record.end).map(timestamp),
    }
}
