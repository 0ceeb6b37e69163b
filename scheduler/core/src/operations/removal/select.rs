//! Turns the request for a removal into the exact objects that it removes.

use std::collections::BTreeSet;

use super::{artifacts, volumes};
use crate::host::View;
use crate::model::operations::{Absence, Deletions, Effect, Removal};
use crate::model::{Job, Path, Service, State, Workload, project_of_job};
use crate::services::Rejection;
use crate::volumes::Listed;

/// What a client has said about a removal. Services and jobs are named without their project.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// Only these services and jobs, unless there are none.
    pub names: BTreeSet<String>,
    pub scope: Scope,
    /// The services and jobs of the files. The others are orphans, which stay unless they are named.
    pub declared: Option<BTreeSet<String>>,
    pub volumes: Volumes,
    pub images: Images,
    /// Whether it deletes the digests that pulls have recorded.
    pub digests: bool,
    pub stop_timeout: Option<u32>,
}

/// The kinds of objects that a removal selects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    StoppedServices,
    Services,
    #[default]
    Workloads,
    /// Everything that the project has, whatever else the request says.
    Project,
}

impl Scope {
    pub(super) fn has_jobs(self) -> bool {
        matches!(self, Self::Workloads | Self::Project)
    }
}

/// The volumes that a removal destroys, unless something else mounts them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Volumes {
    #[default]
    None,
    Anonymous,
    /// Also those of instances, and the named ones. If the client has files, those must declare them.
    Own(Option<BTreeSet<String>>),
}

/// The pushed images that a removal deletes, unless something else uses them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Images {
    #[default]
    None,
    /// Each is `NAME:TAG`.
    Listed(BTreeSet<String>),
    /// Those that are named after the project, which has this name in its files.
    OfProject { name: String, includes_named: bool },
}

/// What a principal may view. A removal ignores all else.
pub trait Visibility {
    fn service(&self, service: &Service) -> bool;
    fn job(&self, job: &Job) -> bool;
    fn volume(&self, volume: &Listed) -> bool;
    fn image(&self, repository: &str) -> bool;
}

/// Returns the removal that a request means now, and the volumes that it destroys.
pub fn select(
    (state, view): (&State, View<'_>),
    project: &Path,
    selection: &Selection,
    visible: &dyn Visibility,
) -> Result<(Removal, Vec<Listed>), Rejection> {
    let mut removal = Removal {
        project: project.clone(),
        services: BTreeSet::new(),
        jobs: BTreeSet::new(),
        stop_timeout: selection.stop_timeout,
        archives: true,
        deletions: Deletions { project: selection.scope == Scope::Project, ..Deletions::default() },
        kept: Vec::new(),
        is_stopping: false,
    };
    select_workloads(state, selection, visible, &mut removal)?;
    let absence = match selection.scope {
        _ if removal.workloads().next().is_some() => None,
        Scope::StoppedServices => Some(Absence::StoppedServices),
        Scope::Services | Scope::Workloads => Some(Absence::Services(project.clone())),
        Scope::Project => None,
    };
    removal.kept.extend(absence.map(Effect::NothingFound));
    artifacts::select(state, selection, visible, &mut removal)?;
    let destroyed = volumes::select((state, view), selection, visible, &mut removal)?;
    Ok((removal, destroyed))
}

/// Iterates over the jobs that are directly in a project. They include those of `compose run`.
pub(super) fn jobs_of<'a>(state: &'a State, project: &'a Path) -> impl Iterator<Item = &'a Job> {
    let all = state.jobs.values().map(AsRef::as_ref);
    all.filter(move |job: &&Job| project_of_job(&job.name).as_ref() == Some(project))
}

fn select_workloads(
    state: &State,
    Selection { names, scope, declared, .. }: &Selection,
    visible: &dyn Visibility,
    removal: &mut Removal,
) -> Result<(), Rejection> {
    let project = removal.project.clone();
    let services =
        state.all_project_services(&project).filter(|it| visible.service(it)).map(|it| {
            let is_in_scope = *scope != Scope::StoppedServices || it.current.spec.lifecycle.stopped;
            let name = it.id.segments().next_back().unwrap_or_default();
            (name, Workload::Service(it.id.clone()), is_in_scope)
        });
    let has_jobs = scope.has_jobs();
    let jobs = jobs_of(state, &project).filter(|it| !it.is_removed && visible.job(it)).map(|it| {
        let name = it.name.rsplit('.').next().unwrap_or_default();
        (name, Workload::Job(it.name.clone()), has_jobs)
    });
    let all: Vec<_> = services.chain(jobs).collect();
    if let Some(name) = names.iter().find(|name| all.iter().all(|(own, ..)| own != *name)) {
        return Err(Rejection::Conflict(format!(
            "{project} has no service '{name}'; see `mesolith compose ps`"
        )));
    }
    for (name, workload, _) in all.into_iter().filter(|(.., is_in_scope)| *is_in_scope) {
        let is_meant = *scope == Scope::Project
            || if names.is_empty() {
                declared.as_ref().is_none_or(|declared| declared.contains(name))
            } else {
                names.contains(name)
            };
        match workload {
            Workload::Service(id) if is_meant => drop(removal.services.insert(id)),
            Workload::Job(name) if is_meant => drop(removal.jobs.insert(name)),
            orphan if names.is_empty() && has_jobs && super::exists(state, &orphan) => {
                removal.kept.push(Effect::OrphanKept(orphan));
            }
            _ => {}
        }
    }
    Ok(())
}
