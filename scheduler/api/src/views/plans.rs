//! Renders the differences between definitions, and the results of dry runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use routes::types::{FieldChange, JobAction, JobChange, Plan, PlannedEffect, PlannedService};
use scheduler::compare::{Definition, Difference, Notation};
use scheduler_admission::Context;
use scheduler_admission::json::timestamp;
use scheduler_core::jobs::{cron_warnings, split_zone};
use scheduler_core::members::set_size;
use scheduler_core::model::operations::Effect;
use scheduler_core::model::{
    ActionKind, JobName, JobSpec, Operator, Path, Service, Version, Workload,
};
use scheduler_core::placement::{Demand, Site, capable_agents, never_fits, prohibition, simulate};
use scheduler_core::preemption::{is_withheld, select};
use scheduler_core::services::{self, forecast, resize_obstacle};
use scheduler_core::volumes::{list_of, site};
use scheduler_core::{Event, State, View};

use super::deployments::kind;
use super::jobs::next_runs;
use super::preemption::victims;

/// The number of jobs, and of tasks per job, for which a dry run predicts the placement.
const FORECASTS_MAX: usize = 100;

/// The smallest set that can lose a member and keep a majority.
const QUORUM_MEMBERS_MIN: usize = 3;

/// Lists the fields that differ.
pub(crate) fn between(
    context: Context<'_>,
    id: &Path,
    before: &Version,
    after: &Version,
) -> Vec<FieldChange> {
    let is_masked = context.masks(id, &before.spec) || context.masks(id, &after.spec);
    let compare = if is_masked { Definition::masked_differences } else { Definition::differences };
    let [before, after] =
        [before, after].map(|side| Definition::Service(id, &side.spec, side.scale));
    let differences = compare(before, after, Notation::Marathon, timestamp).into_iter();
    differences.map(|Difference { path, from, to }| FieldChange { path, from, to }).collect()
}

/// Renders what the events of a request would do to services.
pub(crate) fn of_services(
    context: Context<'_>,
    events: &[Event],
    ignored_fields: Vec<String>,
) -> Plan {
    let steps = match events.first() {
        Some(Event::DeploymentStarted { steps, .. }) => &steps[..],
        _ => &[],
    };
    let mut after = context.state.clone();
    for event in events {
        scheduler_core::apply(&mut after, context.view.now, event);
    }
    let mut forecasts = forecast(context.state, context.view, events).into_iter().peekable();
    let services = steps.iter().flatten().map(|action| {
        let (id, before) = (&action.service, context.state.service(&action.service));
        let versions = before.zip(after.service(id)).filter(|(it, _)| context.may_view_service(it));
        let changes =
            versions.map(|(before, after)| between(context, id, &before.current, &after.current));
        let has_volumes = before.is_some_and(|it| it.current.spec.needs.is_stateful())
            && after.services.get(id).is_some_and(|it| !it.keeps_volumes)
            && !list_of(context.state, context.view.cluster, id).is_empty();
        let mut planned = PlannedService {
            id: id.to_string(),
            action: kind(action.kind),
            version: before.map(|it| timestamp(it.current.at)),
            changes: changes.unwrap_or_default(),
            destroys_volumes: has_volumes && action.kind == ActionKind::Stop,
            warnings: after
                .service(id)
                .map_or_default(|it| super::volumes::warnings(&it.current.spec.template)),
            ..PlannedService::default()
        };
        planned
            .warnings
            .extend(after.service(id).and_then(|it| super::volumes::unkept(context, it)));
        if let Some(it) = forecasts.next_if(|it| it.service == *id) {
            (planned.desired, planned.stops) = (it.desired, it.stops);
            (planned.launches, planned.fitting) = (it.launches, it.fitting);
            planned.evicts = victims(context, &it.evictions);
            planned.reason = it.explanation.map(|it| it.to_string());
        }
        let obstacle = after.service(id).and_then(|it| resize_obstacle(context.view, it));
        planned.reason = obstacle.map(|it| it.describe(context.view)).or(planned.reason);
        let site = after.service(id).and_then(|it| site(&after, context.view, &it.current.spec));
        if let Some(Site::Nowhere(reason)) = &site {
            planned.reason = Some(reason.to_string());
        }
        if matches!(action.kind, ActionKind::Start | ActionKind::Restart) && planned.desired > 0 {
            let spec = after.service(id).map(|service| &service.current.spec);
            planned.warnings.extend(spec.and_then(|spec| never_fits(context.view, &spec.needs)));
            let service = after.service(id);
            planned.warnings.extend(service.and_then(|it| crowded_set(&after, context.view, it)));
            planned.forbidden =
                spec.and_then(|spec| prohibition(context.view, spec, site.as_ref()));
            planned.reason = planned.reason.or_else(|| planned.forbidden.clone());
        }
        planned
    });
    let services: Vec<PlannedService> = services.collect();
    let (steps, fits) =
        (steps.iter().map(|it| marathon::step(it)), services.iter().all(|it| it.reason.is_none()));
    let effects = effects(&services::effects(context.state, &after, events));
    Plan { steps: steps.collect(), fits, services, ignored_fields, effects }
}

/// Describes a member set that could keep a quorum, and has more members than hosts.
fn crowded_set(state: &State, view: View<'_>, service: &Service) -> Option<String> {
    let members = Some(set_size(state, service)).filter(|count| *count >= QUORUM_MEMBERS_MIN)?;
    let spec = &service.current.spec;
    // A member that is bound to its host is spread by its author.
    let is_bound = spec.needs.constraints.iter().any(|it| matches!(it.operator, Operator::Is(_)));
    let hosts = Some(capable_agents(view, spec)).filter(|hosts| *hosts < members && !is_bound)?;
    Some(format!(
        "its set has {members} members and {hosts} suitable host(s), so it cannot be spread; add hosts"
    ))
}

/// Words the consequences of a change. They name only what its principal may change.
pub(crate) fn effects(all: &[Effect]) -> Vec<PlannedEffect> {
    all.iter().map(super::operations::effect).collect()
}

/// Words what the events of a request would do to jobs.
pub(crate) fn effects_on_jobs(context: Context<'_>, events: &[Event]) -> Vec<PlannedEffect> {
    let mut after = context.state.clone();
    for event in events {
        scheduler_core::apply(&mut after, context.view.now, event);
    }
    effects(&services::effects(context.state, &after, events))
}

/// Describes what a request does to each job that it defines. A dry run also predicts the placement.
pub(crate) fn of_jobs(
    context: Context<'_>,
    defined: &[(JobName, Arc<JobSpec>)],
    events: &[Event],
    is_dry_run: bool,
) -> Vec<JobChange> {
    let slots = events.iter().filter_map(|event| match event {
        Event::JobDefined { job, next, .. } => Some((job, *next)),
        _ => None,
    });
    let slots: BTreeMap<_, _> = slots.collect();
    let change = |(position, (name, spec)): (usize, &(JobName, Arc<JobSpec>))| {
        let (action, next) = match (slots.get(name), context.state.job(name)) {
            (None, earlier) => (JobAction::Unchanged, earlier.and_then(|it| it.next)),
            (Some(next), None) => (JobAction::Created, *next),
            (Some(next), Some(_)) => (JobAction::Updated, *next),
        };
        let next_runs = next_runs(spec, next);
        let mut change =
            JobChange { name: name.to_string(), action, next_runs, ..JobChange::default() };
        change.version =
            context.state.job(name).filter(|_| is_dry_run).map(|it| timestamp(it.defined_at));
        if let Some(timetable) = &spec.timetable {
            change.warnings = cron_warnings(split_zone(timetable.expression.trim()).1);
        }
        if position < FORECASTS_MAX {
            change.unsatisfiable = never_fits(context.view, &spec.task.needs);
        }
        if is_dry_run && position < FORECASTS_MAX {
            predict(context, name, spec, &mut change);
        }
        change
    };
    defined.iter().enumerate().map(change).collect()
}

fn predict(context: Context<'_>, name: &JobName, spec: &JobSpec, change: &mut JobChange) {
    let (state, view) = (context.state, context.view);
    let (is_gang, count) = (spec.policy.is_gang, spec.parallelism.min(spec.count) as usize);
    let count = if is_gang { count } else { count.min(FORECASTS_MAX) };
    let mut demand = Demand::new(spec.task.needs.clone(), spec.task.priority, count);
    demand.requirements = scheduler_core::placement::Requirement::of(&spec.task);
    demand.site = site(state, view, &spec.task);
    change.forbidden = prohibition(view, &spec.task, demand.site.as_ref());
    let is_withheld = is_withheld(state, view, &demand);
    let gang = Demand { is_gang, ..demand.clone() };
    let mut fitting =
        if is_withheld { 0 } else { simulate(state, view, &mut demand, &mut BTreeMap::new()) };
    if is_gang && fitting < count {
        (demand, fitting) = (gang, 0);
    }
    let evictions = select(state, view, &Workload::Job(name.clone()), &demand, demand.count);
    (change.launches, change.fitting) = (Some(count), Some(fitting));
    change.evicts = Some(victims(context, &evictions));
}
