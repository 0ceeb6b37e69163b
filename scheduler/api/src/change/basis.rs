//! The parts of the state that the preparation of a change depends on.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::images::Reference;
use scheduler_admission::Command;
use scheduler_core::model::releases::History;
use scheduler_core::model::{JobName, JobSpec, Path, Spec};
use scheduler_core::{Event, State, jobs, services};
use statemachine::{FrameworkId, Time};

/// The versions that a change was translated from and authorized against. `None` is an object that did not exist.
#[derive(Debug)]
pub(super) struct Basis {
    /// Its user is the default of all definitions.
    framework: Option<FrameworkId>,
    /// They determine roles and permissions.
    namespaces: platform_state::namespaces::State,
    services: BTreeMap<Path, Option<(Time, bool)>>,
    /// A group's version covers its members.
    groups: BTreeMap<Path, Option<Time>>,
    jobs: BTreeMap<JobName, Option<Arc<JobSpec>>>,
    /// The revision of the stored secrets and files, if the change depends on them.
    store: Option<u64>,
    /// The pushed images that it names, and that existed.
    images: Vec<String>,
    /// The releases that a rollback has chosen from, or that a plan describes.
    releases: Option<(Path, Option<Arc<History>>)>,
}

impl Basis {
    /// Collects what a command names, and what its events affect. A condition can be about a secret, and a change that stores
    /// secrets counts as conditional.
    pub(super) fn of(
        state: &State,
        command: &Command,
        events: &[Event],
        is_conditional: bool,
    ) -> Self {
        let mut services: Vec<&Path> = events.iter().filter_map(Event::service).collect();
        let mut jobs: Vec<&JobName> = events.iter().filter_map(Event::job).collect();
        let mut groups: Vec<&Path> = Vec::new();
        let mut releases = None;
        match command {
            Command::Services(services::Command::StartRelease(proposal)) => {
                services.extend(proposal.request.services.iter().map(|service| &service.id));
                jobs.extend(proposal.request.jobs.iter().map(|(name, _)| name));
                releases = (is_conditional || proposal.request.undoes.is_some()).then(|| {
                    (proposal.project.clone(), state.projects.get(&proposal.project).cloned())
                });
            }
            Command::Services(services::Command::Change(change)) => {
                services.extend(change.services.iter().map(|it| &it.id));
                services.extend(change.treatments.keys());
                groups.extend(change.groups.iter().map(|(id, _)| id).chain(&change.deleted_groups));
            }
            Command::Services(services::Command::Kill { instances, .. }) => {
                services.extend(instances.iter().map(|(id, _)| id));
            }
            Command::Services(services::Command::Promote(id)) => {
                let actions = state.deployments.get(id).into_iter().flat_map(|it| it.actions());
                services.extend(actions.map(|it| &it.service));
            }
            Command::Jobs(jobs::Command::Change { defined, .. }) => {
                jobs.extend(
                    defined.iter().flat_map(|(name, it)| it.parents().iter().chain([name])),
                );
            }
            Command::Jobs(jobs::Command::Submit { job, spec, .. }) => {
                jobs.extend(spec.parents().iter().chain([job]));
            }
            Command::Jobs(jobs::Command::Stop(name)) => jobs.push(name),
            Command::Services(_) | Command::Jobs(_) => {}
        }
        Self {
            releases,
            framework: state.framework,
            namespaces: state.platform.namespaces.clone(),
            store: (is_conditional || uses_store(command))
                .then_some(state.platform.secrets.revision),
            images: images(state, command),
            services: services.into_iter().map(|id| (id.clone(), service(state, id))).collect(),
            groups: groups.into_iter().map(|id| (id.clone(), group(state, id))).collect(),
            jobs: jobs.into_iter().map(|name| (name.clone(), job(state, name).cloned())).collect(),
        }
    }

    /// Returns whether all of it is unchanged.
    pub(super) fn holds(&self, state: &State) -> bool {
        self.framework.is_none_or(|it| state.framework == Some(it))
            && self
                .releases
                .iter()
                .all(|(project, seen)| state.projects.get(project) == seen.as_ref())
            && self.namespaces == state.platform.namespaces
            && self.store.is_none_or(|it| state.platform.secrets.revision == it)
            && self
                .images
                .iter()
                .all(|it| state.platform.images.resolve(Reference::split(it)).is_some())
            && self.services.iter().all(|(id, seen)| service(state, id) == *seen)
            && self.groups.iter().all(|(id, seen)| group(state, id) == *seen)
            && self.jobs.iter().all(|(name, seen)| job(state, name) == seen.as_ref())
    }
}

pub(super) fn specs(command: &Command) -> Vec<&Spec> {
    match command {
        Command::Services(services::Command::Change(change)) => {
            change.services.iter().map(|it| &*it.spec).collect()
        }
        Command::Jobs(jobs::Command::Change { defined, .. }) => {
            defined.iter().map(|(_, it)| &*it.task).collect()
        }
        Command::Services(services::Command::StartRelease(proposal)) => {
            let services = proposal.request.services.iter().map(|service| &*service.spec);
            services.chain(proposal.request.jobs.iter().map(|(_, job)| &*job.task)).collect()
        }
        Command::Jobs(jobs::Command::Submit { spec, .. }) => vec![&*spec.task],
        Command::Services(_) | Command::Jobs(_) => Vec::new(),
    }
}

fn uses_store(command: &Command) -> bool {
    specs(command)
        .iter()
        .any(|it| it.template.secrets().chain(it.template.files()).next().is_some())
}

fn images(state: &State, command: &Command) -> Vec<String> {
    let named = specs(command).into_iter().flat_map(services::pushed::named);
    named
        .filter(|it| state.platform.images.resolve(*it).is_some())
        .map(|it| it.to_string())
        .collect()
}

fn service(state: &State, id: &Path) -> Option<(Time, bool)> {
    state.services.get(id).map(|it| (it.current.at, it.is_removed))
}

fn group(state: &State, id: &Path) -> Option<Time> {
    state.groups.get(id).map(|it| it.version)
}

fn job<'a>(state: &'a State, name: &str) -> Option<&'a Arc<JobSpec>> {
    state.job(name).map(|it| &it.spec)
}
