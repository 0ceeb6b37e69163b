//! Collects what surrounds the failing workloads: their dependencies and hosts, and the symptoms and updates of those.

use std::collections::{BTreeMap, BTreeSet};

use event_log::incidents::{Incident, Report};
use history::notes::{Category, Object};
use history::topics::{Topic, path_of};
use journal::Subject;
use platform_state::conditions::{Audience, Code};
use scheduler_core::model::Path;
use statemachine::Time;

use super::changes::{Changes, Update};
use super::episode::is_occurrence;
use super::symptom::{Class, Source, Symptom};
use crate::incidents::describe::Draft;
use crate::incidents::merge::Merger;
use crate::incidents::search::{Found, Search};
use crate::incidents::trace::{SUSPECT_MS, trace};
use crate::incidents::{conditions, pipelines};

/// The number of workloads whose history is read, and of one workload's dependencies.
const WORKLOADS_MAX: usize = 60;
const DEPENDENCIES_MAX: usize = 20;
/// The number of a dependency's failures that are read, and of its incidents that are kept.
const FAILURES_MAX: usize = 100;
const INCIDENTS_MAX: usize = 5;
/// The number of failures that are read of all dependencies, nearest first. Beyond it, each still has a few.
const ALL_FAILURES_MAX: usize = 400;
const FAILURES_MIN: usize = 10;
/// The number of related conditions.
const CONDITIONS_MAX: usize = 200;
const HIDDEN_CAUSE: &str = "an administrator can view the cause with `mesolith why HOST`";

/// What is known about a workload besides its symptoms.
#[derive(Debug, Default)]
pub(super) struct Workload {
    /// The services and jobs that it needs, directly or not, nearest first.
    pub(super) dependencies: Vec<String>,
    /// The hosts of its instances, and of its failed tasks.
    pub(super) hosts: BTreeSet<String>,
    /// Oldest first.
    pub(super) updates: Vec<Update>,
    /// The commands that clients have run in it or in its copies, and their other access. Oldest first.
    pub(super) accesses: Vec<Incident>,
}

pub(super) type Workloads = BTreeMap<String, Workload>;

/// The services that each workload has looked up.
type Connections<'a> = BTreeMap<&'a String, Vec<&'a String>>;

/// Adds the related symptoms to those of a report. Everything is limited to what the client may view.
pub(super) fn collect(
    search: &mut Search<'_>,
    report: &mut Report,
    symptoms: &mut Vec<Symptom>,
    has_values: bool,
) -> Found<Workloads> {
    let is_of_workload = |symptom: &&Symptom| {
        matches!(&*symptom.incident.object, "service" | "job") && symptom.class != Class::Advisory
    };
    let mut failing: Vec<&Symptom> = symptoms.iter().filter(is_of_workload).collect();
    failing.sort_by_key(|symptom| std::cmp::Reverse(symptom.incident.last));
    let first = failing.iter().map(|symptom| symptom.start).min().unwrap_or(report.until);
    let (since, mut names) = (first.saturating_sub(SUSPECT_MS), Vec::new());
    let mut workloads = Workloads::new();
    let mut connections = Connections::new();
    for (client, server) in &report.connections {
        connections.entry(client).or_default().push(server);
    }
    for name in failing.iter().map(|symptom| &symptom.incident.name) {
        for name in std::iter::once(name.clone()).chain(dependencies(search, &connections, name)) {
            if !workloads.contains_key(&name) {
                let dependencies = dependencies(search, &connections, &name);
                workloads.insert(name.clone(), Workload { dependencies, ..Workload::default() });
                names.push(name);
            }
        }
        if names.len() > WORKLOADS_MAX {
            report.warnings.push("too many workloads failed to trace them all; give a name".into());
            break;
        }
    }
    let observed = report.related.iter().filter(|own| workloads.contains_key(&own.name));
    symptoms.extend(observed.map(|incident| Symptom::new(incident.clone(), Source::Related)));
    search.look_up(names.iter().flat_map(|name| {
        let categories = [Category::Failure, Category::Change, Category::Access];
        categories.map(|category| Subject::from(Topic::Below(&path_of(name), category)))
    }))?;
    let (period, mut budget) = ((since, report.entries.1), ALL_FAILURES_MAX);
    for name in names {
        if !report.covers(&name) {
            symptoms.extend(failures(search, &name, period, &mut budget, has_values)?);
        }
        let changes = Changes::read(search, &name, since, report.entries.1)?;
        let interruptions = changes.interruptions(symptoms, report.until);
        symptoms.extend(interruptions);
        let hosts = hosts(search, &name, symptoms)?;
        if let Some(workload) = workloads.get_mut(&name) {
            (workload.hosts, workload.updates) = (hosts, changes.updates(search, has_values));
            workload.accesses = changes.accesses();
        }
    }
    add_conditions(search, &workloads, (since, report.until), symptoms);
    add_triggers(symptoms);
    Ok(workloads)
}

/// Follows the declared and the observed dependencies.
fn dependencies(search: &Search<'_>, connections: &Connections<'_>, name: &str) -> Vec<String> {
    let (mut found, mut next) = (vec![name.to_owned()], 0);
    while let Some(own) = found.get(next).cloned() {
        let observed = connections.get(&own).into_iter().flatten();
        for other in declared(search, &own).into_iter().chain(observed.map(|it| (*it).clone())) {
            let is_new = found.len() <= DEPENDENCIES_MAX && !found.contains(&other);
            if is_new && search.may_view(&other, Time(u64::MAX)) {
                found.push(other);
            }
        }
        next += 1;
    }
    found.split_off(1)
}

fn declared(search: &Search<'_>, name: &str) -> Vec<String> {
    let state = &search.newest.scheduler;
    if let Some(job) = state.jobs.get(name) {
        return pipelines::ancestors(state, job).iter().map(|own| own.name.to_string()).collect();
    }
    let id = name.parse::<Path>().ok().filter(|_| name.starts_with('/'));
    let Some(service) = id.and_then(|id| state.services.get(&id)) else { return Vec::new() };
    let spec = &service.current.spec;
    let siblings = spec.lifecycle.waits_for.iter().map(|own| own.service.as_str());
    let siblings = siblings.filter_map(|own| service.id.parent()?.join(own).ok());
    let mut found: Vec<String> = siblings.map(|id| id.to_string()).collect();
    for path in &spec.dependencies {
        let prefix = format!("{path}/");
        let after = state.services.range(path.clone()..).map(|(id, _)| id.as_str());
        let after = after.take_while(|id| id.starts_with(path.as_str()));
        let members = after.filter(|id| id.starts_with(&prefix)).take(DEPENDENCIES_MAX);
        found.extend(members.map(str::to_owned));
        found.extend((!state.groups.contains_key(path)).then(|| path.to_string()));
    }
    found
}

/// Reads the failures of a dependency from a time on, up to an entry, and subtracts them from `budget`.
fn failures(
    search: &mut Search<'_>,
    name: &str,
    (since, last): (u64, u64),
    budget: &mut usize,
    has_values: bool,
) -> Found<Vec<Symptom>> {
    let (mut drafts, mut merger) = (Vec::new(), Merger::default());
    let (path, count) = (path_of(name), (*budget).clamp(FAILURES_MIN, FAILURES_MAX));
    for index in search.before(Topic::Below(&path, Category::Failure), last, count)? {
        let entry = search.read(index)?;
        *budget = budget.saturating_sub(1);
        if entry.batch.at.0 < since || !search.may_view(name, entry.batch.at) {
            break;
        }
        for note in
            entry.reported_notes().iter().rev().filter(|own| own.category == Category::Failure)
        {
            if matches!(&note.object, Object::Workload(own) if own == name) {
                drafts.push(Draft::of(search, &entry, note)?);
            }
        }
    }
    for draft in drafts.into_iter().rev() {
        merger.add(draft);
    }
    let mut found = Vec::new();
    for draft in merger.finish().0.into_iter().rev().take(INCIDENTS_MAX) {
        let mut incident = trace(search, draft, has_values)?;
        incident.clues.is_related = true;
        found.push(Symptom::new(incident, Source::Related));
    }
    Ok(found)
}

fn hosts(search: &mut Search<'_>, name: &str, symptoms: &[Symptom]) -> Found<BTreeSet<String>> {
    let newest = search.newest;
    let own = symptoms.iter().map(|symptom| &symptom.incident).filter(|own| own.name == name);
    let failed = own.filter(|own| own.task_id.is_some()).filter_map(|own| own.host.clone());
    let mut hosts: BTreeSet<String> = failed.collect();
    let id = name.parse::<Path>().ok().filter(|_| name.starts_with('/'));
    let service = id.and_then(|id| newest.scheduler.services.get(&id));
    for instance in service.into_iter().flat_map(|service| service.instances.values()) {
        hosts.insert(search.hostname(instance.agent)?);
    }
    Ok(hosts)
}

/// Adds the conditions of the workloads and of their hosts that the report lacks.
fn add_conditions(
    search: &Search<'_>,
    workloads: &Workloads,
    (since, until): (u64, u64),
    symptoms: &mut Vec<Symptom>,
) {
    let lost = symptoms.iter().filter(|own| own.class == Class::Lost);
    let mut hosts: BTreeSet<&str> = lost.filter_map(|own| own.incident.host.as_deref()).collect();
    hosts.extend(workloads.values().flat_map(|workload| &workload.hosts).map(String::as_str));
    let listed: BTreeSet<_> = symptoms
        .iter()
        .map(|own| (own.incident.kind.as_str(), own.incident.name.as_str(), own.incident.first))
        .collect();
    let (state, mut found) = (&search.newest.scheduler.platform.conditions, Vec::new());
    for condition in state.open.values().chain(state.ended.iter().rev()) {
        let (problem, start) = (&condition.problem, condition.start);
        let is_related = match &*problem.kind {
            "host" => {
                problem.peers.iter().chain([&problem.object]).any(|own| hosts.contains(&**own))
            }
            "service" | "job" => {
                workloads.contains_key(&*problem.object) && search.may_view(&problem.object, start)
            }
            _ => false,
        };
        let overlaps = start.0 <= until && condition.end.is_none_or(|end| end.0 >= since);
        if is_related && overlaps && !listed.contains(&(&*problem.code, &*problem.object, start.0))
        {
            let mut incident = conditions::describe(condition, until);
            let is_public =
                Code::named(&problem.code).is_some_and(|code| code.audience != Audience::Members);
            if search.tenancy.is_some() && problem.owner.is_none() && !is_public {
                incident.cause = Some(HIDDEN_CAUSE.replace("HOST", &problem.object));
            }
            found.push(Symptom::new(incident, Source::Related));
        }
    }
    found.retain(|symptom| symptom.class != Class::Advisory);
    symptoms.extend(found.into_iter().take(CONDITIONS_MAX));
}

/// Adds the events of hosts that the journal ties incidents to.
fn add_triggers(symptoms: &mut Vec<Symptom>) {
    let triggers = symptoms.iter().filter_map(|own| own.incident.clues.trigger.as_deref());
    let events: Vec<Incident> = triggers.filter(|own| own.object == "host").cloned().collect();
    for event in events {
        if !symptoms.iter().any(|known| is_occurrence(&event, &known.incident)) {
            symptoms.push(Symptom::new(event, Source::Related));
        }
    }
}
