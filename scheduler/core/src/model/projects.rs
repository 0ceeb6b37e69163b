//! Finds the workloads and the releases of a project, which is the direct members of one group.

use std::sync::Arc;

use statemachine::Time;

use super::eviction::Workload;
use super::id::{Path, Uuid};
use super::job::{Job, JobName};
use super::operations::Work;
use super::releases::{Content, Release};
use super::service::{Service, Version};
use super::spec::Spec;
use super::state::{State, below};

/// Returns the project that the name of a job implies.
pub fn project_of_job(name: &str) -> Option<Path> {
    name.rsplit_once('.')?.0.replace('.', "/").parse().ok()
}

impl State {
    /// Iterates over the services of a project that are not removed.
    pub fn project_services<'a>(
        &'a self,
        project: &Path,
    ) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        self.all_project_services(project).filter(|service| !service.is_removed)
    }

    /// Iterates over the services of a project, including removed ones whose instances have not stopped yet.
    pub(crate) fn all_project_services<'a>(
        &'a self,
        project: &Path,
    ) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        let depth = project.segments().count() + 1;
        below(&self.services, project)
            .map(|(_, service)| service)
            .filter(move |service| service.id.segments().count() == depth)
    }

    /// Iterates over the scheduled jobs of a project's Compose file. `PUT jobs` need not state an origin, so their shape decides.
    pub fn project_jobs<'a>(
        &'a self,
        project: &Path,
    ) -> impl Iterator<Item = &'a Arc<Job>> + use<'a> {
        let prefix: String = project.segments().flat_map(|segment| [segment, "."]).collect();
        let (length, later) =
            (prefix.len(), self.jobs.range(JobName::from(prefix.as_str())..).map(|(_, job)| job));
        later.take_while(move |job| job.name.starts_with(&prefix)).filter(move |job| {
            !job.is_removed
                && !job.name[length..].contains('.')
                && job.spec.timetable.is_some()
                && job.spec.definition.is_empty()
                && job.spec.task.template.fits_compose()
        })
    }

    /// Returns whether a service belongs to the releases of its group, which can also have services of other formats.
    pub fn is_releasable(&self, service: &Service) -> bool {
        service.current.spec.is_compose()
            || self
                .releases_of(service.id.parent().as_ref())
                .any(|release| release.named.contains(&service.id))
    }

    /// Returns the definitions of a project that were last deployed completely.
    pub(crate) fn deployed_content(&self, project: &Path) -> Content {
        let stable = |service: &Arc<Service>| {
            Some((service.id.clone(), service.versions.get(&service.stable?)?.clone()))
        };
        Content {
            services: self
                .project_services(project)
                .filter(|service| self.is_releasable(service))
                .filter_map(stable)
                .collect(),
            jobs: self
                .project_jobs(project)
                .map(|job| (job.name.clone(), job.spec.clone()))
                .collect(),
        }
    }

    /// Iterates over the retained releases of a project, oldest first.
    pub fn releases_of<'a>(
        &'a self,
        project: Option<&Path>,
    ) -> impl Iterator<Item = &'a Release> + use<'a> {
        project.and_then(|id| self.projects.get(id)).into_iter().flat_map(|history| history.all())
    }

    /// Returns whether a deployment of a service is a stage of a release.
    pub(crate) fn is_release_stage(&self, service: &Path, deployment: Uuid) -> bool {
        self.releases_of(service.parent().as_ref())
            .any(|release| release.stage.deployment() == Some(deployment))
    }

    /// Finds a version in the releases, which outlast the history of its service.
    pub(crate) fn released_version(&self, id: &Path, at: Time) -> Option<&Arc<Version>> {
        let versions = self
            .releases_of(id.parent().as_ref())
            .filter_map(|release| release.content.services.get(id));
        versions.filter(|version| version.at == at).last()
    }

    /// Iterates over the definitions that active releases and copies are to deploy.
    pub(crate) fn requested_specs(&self) -> impl Iterator<Item = (Workload, &Spec)> {
        let releases = self.projects.values().flat_map(|history| history.all());
        let copied = self.operations.running.values().flat_map(|operation| match &operation.work {
            Work::Copy(copy) => &copy.services[..],
            _ => &[],
        });
        let requested =
            releases.filter_map(|release| release.request.as_deref()).flat_map(|request| {
                let services = request
                    .services
                    .iter()
                    .map(|service| (Workload::Service(service.id.clone()), &*service.spec));
                services.chain(
                    request
                        .jobs
                        .iter()
                        .map(|(name, job)| (Workload::Job(name.clone()), &*job.task)),
                )
            });
        requested.chain(copied.map(|it| (Workload::Service(it.id.clone()), &*it.spec)))
    }

    /// Iterates over the contents of all retained releases.
    pub(crate) fn released_contents(&self) -> impl Iterator<Item = &Content> {
        self.projects.values().flat_map(|history| history.all()).map(|release| &*release.content)
    }

    /// Iterates over the contents that the next rollback of each project can return to.
    pub(crate) fn fallback_contents(&self) -> impl Iterator<Item = &Content> {
        self.projects
            .values()
            .flat_map(|history| history.fallbacks())
            .map(|release| &*release.content)
    }
}
