//! Selects the events and items of some services and jobs.

use std::collections::BTreeSet;

use event_log::workloads::WorkloadFilter;
use scheduler_core::model::{Deployment, Workload};
use scheduler_core::{Event, Record, State};

use crate::facts::Facts;
use crate::filter::Field;
use crate::line::Line;
use crate::suggest::Unknown;
use crate::tenancy::Tenancy;

/// Services, groups of services and jobs, of which any may match. The default selects everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    workloads: WorkloadFilter,
    tenancy: Option<Tenancy>,
}

impl Selection {
    /// Selects services or groups by id, with or without the leading slash, and jobs by name.
    pub fn new<'a>(
        services: impl IntoIterator<Item = &'a str>,
        jobs: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        Self { workloads: WorkloadFilter::new(services, jobs), tenancy: None }
    }

    /// Also limits a log to the namespaces of a member.
    #[must_use]
    pub fn within(self, tenancy: Option<Tenancy>) -> Self {
        Self { tenancy, ..self }
    }

    pub(crate) fn limits_log(&self) -> bool {
        !self.is_empty() || self.tenancy.is_some()
    }

    /// Returns whether it selects everything.
    pub fn is_empty(&self) -> bool {
        self.workloads.is_empty()
    }

    /// Returns its query parameters.
    pub fn parameters(&self) -> impl Iterator<Item = (&'static str, String)> {
        self.workloads.parameters()
    }

    /// Returns whether the facts of an event or an item name a selected workload.
    pub fn takes(&self, facts: &Facts) -> bool {
        self.workloads.takes(facts)
    }

    /// Like [`Self::takes`], but also recognizes the ids of the workloads' tasks.
    pub fn takes_with_tasks(&self, facts: &Facts) -> bool {
        self.workloads.takes_with_tasks(facts)
    }

    /// Reports the first name that is not among the given services and jobs.
    pub fn unknown(&self, services: &[String], jobs: &[String], place: &str) -> Option<Unknown> {
        self.workloads.unknown(services, jobs, place)
    }

    fn has(&self, workload: &Workload) -> bool {
        match workload {
            Workload::Service(id) => self.workloads.has_service(id.as_str()),
            Workload::Job(name) => self.workloads.has_job(name),
        }
    }
}

/// A [`Selection`] with the tasks and deployments of its workloads, whose events do not name the workload.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    selection: Selection,
    tasks: BTreeSet<String>,
    deployments: BTreeSet<String>,
}

impl Scope {
    /// Creates the scope for the entries that follow `state`.
    pub(crate) fn new(mut selection: Selection, state: &State) -> Self {
        if let Some(tenancy) = &mut selection.tenancy {
            tenancy.add_deployments(state);
        }
        let tasks = state.owners.iter().filter(|(_, owner)| selection.has(&owner.workload()));
        let is_selected = |it: &Deployment| {
            it.actions().any(|it| selection.workloads.has_service(it.service.as_str()))
        };
        let deployments = state.deployments.values().filter(|it| is_selected(it));
        Self {
            tasks: tasks.map(|(task, _)| task.to_string()).collect(),
            deployments: deployments.map(|it| it.id.to_string()).collect(),
            selection,
        }
    }

    /// Adds the tasks and deployments that an entry starts. Call it before filtering the entry's lines.
    pub(crate) fn learn(&mut self, records: &[Record]) {
        for event in records.iter().flat_map(|record| &record.events) {
            let is_selected = || event.workload().is_some_and(|it| self.selection.has(&it));
            match event {
                Event::InstanceLaunched { instance, .. }
                | Event::InstanceAdopted { instance, .. }
                    if is_selected() =>
                {
                    self.tasks.extend(instance.tasks.iter().map(|it| it.id.to_string()));
                }
                Event::AttemptLaunched { attempt, .. } if is_selected() => {
                    self.tasks.insert(attempt.task.to_string());
                }
                Event::DeploymentStarted { deployment, steps, .. }
                    if steps
                        .iter()
                        .flatten()
                        .any(|it| self.selection.workloads.has_service(it.service.as_str())) =>
                {
                    self.deployments.insert(deployment.to_string());
                }
                _ => {}
            }
        }
    }

    /// Returns whether a line belongs to a selected workload.
    pub(crate) fn takes(&mut self, line: &Line) -> bool {
        if self.selection.tenancy.as_mut().is_some_and(|it| !it.takes(line)) {
            return false;
        }
        let Line { event, facts, .. } = line;
        let deployment = facts.get("deployment").filter(|_| event.starts_with("Deployment"));
        self.selection.takes(facts)
            || deployment
                .is_some_and(|it| it.texts().iter().any(|it| self.deployments.contains(it)))
            || Field::Task.named(facts).any(|it| self.tasks.contains(it))
    }
}
