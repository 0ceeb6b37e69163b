//! Describes each item of the scheduler's state. Items of one kind have the same keys in the same order.

use std::collections::BTreeMap;

use scheduler::compare::Definition;
use scheduler_core::model::{Deployment, Job, Run, Scale, Service};
use serde::{Deserialize, Serialize};
use statemachine::{Principal, TaskId};

use super::definition::{DEFINITION, document};
use super::summary::{resources, trigger};
use crate::fact_builder::Builder;
use crate::facts::{Fact, Facts};
use crate::moment;
use crate::states::States;

/// The kind of an item of the scheduler's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SchedulerKind {
    Service,
    /// A group with dependencies.
    Group,
    /// A running deployment.
    Deployment,
    /// Volumes that belong to no instance.
    Retained,
    Job,
    /// A run that has not ended.
    Run,
    /// A role whose tasks may be evicted.
    Preemptible,
    /// An agent that is not offered because of a fault or a claim.
    Exclusion,
    /// A retained release of a Compose project.
    Release,
}

impl SchedulerKind {
    /// Returns the plural name.
    pub fn plural(self) -> &'static str {
        match self {
            Self::Service => "services",
            Self::Group => "groups",
            Self::Deployment => "deployments",
            Self::Retained => "retained volumes",
            Self::Release => "releases",
            Self::Job => "jobs",
            Self::Run => "runs",
            Self::Preemptible => "preemptible roles",
            Self::Exclusion => "excluded agents",
        }
    }

    /// Returns the number of leading facts that identify an item of this kind.
    pub(super) fn name_facts(self) -> usize {
        if matches!(self, Self::Run | Self::Release) { 2 } else { 1 }
    }
}

/// One described item.
pub(super) struct Item<'a> {
    pub(super) facts: Facts,
    pub(super) definition: Option<Definition<'a>>,
    tasks: Vec<&'a TaskId>,
}

/// The items of a state, by kind and identity.
pub(super) type Items<'a> = BTreeMap<(SchedulerKind, String, u64), Item<'a>>;

pub(super) fn items(states: &States) -> Items<'_> {
    let (state, mut items) = (&states.scheduler, Items::new());
    let mut add = |kind, id: String, number, facts: Builder, definition, tasks| {
        items.insert((kind, id, number), Item { facts: facts.0, definition, tasks });
    };
    for (id, it) in &state.services {
        let tasks = it.instances.values().flat_map(|it| &it.tasks).map(|it| &it.id).collect();
        let definition = Some(Definition::Service(id, &it.current.spec, it.current.scale));
        add(SchedulerKind::Service, id.to_string(), 0, service(it), definition, tasks);
    }
    for (id, it) in state.groups.iter().filter(|(_, it)| !it.dependencies.is_empty()) {
        let facts =
            Builder::default().text("group", id).list("dependencies", it.dependencies.iter());
        add(SchedulerKind::Group, id.to_string(), 0, facts, None, Vec::new());
    }
    for (id, it) in &state.deployments {
        add(SchedulerKind::Deployment, id.to_string(), 0, deployment(it), None, Vec::new());
    }
    for (project, history) in &state.projects {
        for release in history.all() {
            let facts = Builder::default()
                .text("group", project)
                .number("release", release.number)
                .text("state", release.stage.name().to_uppercase())
                .text("author", author(release.author.as_ref()));
            add(
                SchedulerKind::Release,
                project.to_string(),
                release.number,
                facts,
                None,
                Vec::new(),
            );
        }
    }
    for (id, it) in &state.retained {
        let facts = Builder::default()
            .text("instance", id)
            .text("service", &it.service)
            .text("agent_id", states.cluster.agent_text(it.agent))
            .text("role", &it.role)
            .text("volumes", it.volumes.join(","))
            .text("owner", author(it.principal.as_ref()))
            .text("state", if it.is_discarded { "DISCARDED" } else { "RETAINED" });
        add(SchedulerKind::Retained, id.to_string(), 0, facts, None, Vec::new());
    }
    for (name, it) in &state.jobs {
        let definition = Some(Definition::Job(name, &it.spec));
        add(SchedulerKind::Job, name.to_string(), 0, job(it), definition, Vec::new());
        for (number, active) in &it.active {
            let tasks = active.running.values().map(|it| &it.task).collect();
            add(SchedulerKind::Run, name.to_string(), *number, run(name, active), None, tasks);
        }
    }
    for (role, priority) in &state.preemptible {
        let facts = Builder::default().text("role", role).number("priority", *priority);
        add(SchedulerKind::Preemptible, role.to_string(), 0, facts, None, Vec::new());
    }
    for (agent, it) in state.exclusions().iter() {
        let facts = Builder::default().text("agent_id", states.cluster.agent_text(agent));
        let facts = facts.text("state", it.name()).text("message", it);
        add(SchedulerKind::Exclusion, String::new(), agent.0.into(), facts, None, Vec::new());
    }
    items
}

/// Lists the scheduler's items by kind, each with its `task_ids` and, if requested, its `definition`.
pub fn rows(states: &States, with_definitions: bool) -> BTreeMap<SchedulerKind, Vec<Facts>> {
    let mut rows = BTreeMap::<_, Vec<_>>::new();
    for ((kind, ..), Item { mut facts, definition, tasks }) in items(states) {
        let tasks = tasks.iter().map(ToString::to_string).collect();
        facts.0.push(("task_ids".into(), Fact::List(tasks)));
        let definition = definition.filter(|_| with_definitions);
        facts
            .0
            .extend(definition.map(|it| (DEFINITION.into(), Fact::Text(document(it).to_string()))));
        rows.entry(kind).or_default().push(facts);
    }
    rows
}

fn author(principal: Option<&Principal>) -> String {
    principal.map_or_default(ToString::to_string)
}

fn time(at: Option<statemachine::Time>) -> String {
    at.map_or_default(moment::text)
}

fn service(it: &Service) -> Builder {
    let (current, instances) = (&it.current, || it.instances.values());
    let desired = match current.scale {
        Scale::Count(count) => count.to_string(),
        Scale::PerAgent => "per-agent".into(),
    };
    let state = match (it.is_removed, it.rollout) {
        (true, _) => "REMOVING",
        (false, Some(_)) => "DEPLOYING",
        (false, None) => "ACTIVE",
    };
    Builder::default()
        .text("service", &it.id)
        .text("state", state)
        .text("version", moment::text(current.at))
        .text("author", author(current.author.as_ref()))
        .text("role", &current.spec.needs.role)
        .text("resources", resources(&current.spec.needs))
        .text("desired", desired)
        .number("instances", it.instances.len())
        .number("serving", instances().filter(|it| it.accepts_traffic()).count())
        .number("outdated", instances().filter(|one| it.is_outdated(one, current)).count())
        .text("last_failure", time(it.last_failure.as_ref().map(|it| it.at)))
}

fn deployment(it: &Deployment) -> Builder {
    Builder::default()
        .text("deployment", it.id)
        .text("version", moment::text(it.version))
        .text("author", author(it.author.as_ref()))
        .list("services", it.actions().map(|it| &it.service))
        .text("step", format!("{}/{}", it.started_steps, it.steps.len()))
        .text("rollback_of", it.rollback_of.map_or_default(|it| it.to_string()))
}

fn job(it: &Job) -> Builder {
    let state = match (it.is_removed, it.spec.is_suspended) {
        (true, _) => "REMOVING",
        (false, true) => "SUSPENDED",
        (false, false) => "ACTIVE",
    };
    Builder::default()
        .text("job", &it.name)
        .text("state", state)
        .text("version", moment::text(it.defined_at))
        .text("author", author(it.author.as_ref()))
        .text("role", &it.spec.task.needs.role)
        .text("resources", resources(&it.spec.task.needs))
        .text("trigger", trigger(&it.spec))
        .text("next", time(it.next))
        .number("runs", it.totals.runs)
        .number("successes", it.totals.successes)
        .number("errors", it.totals.errors)
        .number("skipped", it.totals.missed + it.totals.overlaps)
}

fn run(job: &str, it: &Run) -> Builder {
    let state = match (it.stopping, it.started_at) {
        (Some(_), _) => "STOPPING",
        (None, Some(_)) => "RUNNING",
        (None, None) => "QUEUED",
    };
    Builder::default()
        .text("job", job)
        .number("run", it.number)
        .text("state", state)
        .text("due", moment::text(it.due))
        .number("tasks", it.size())
        .number("running", it.running.len())
        .number("succeeded", it.succeeded)
        .number("failed", it.failed)
}
