//! Finds the releases that the leader must reconsider after an event.

use crate::event::Event;
use crate::model::{Path, State, project_of_job};

/// Lists the projects whose releases an event can advance, or leave without workloads.
pub(crate) fn concerned(state: &State, event: &Event) -> Vec<Path> {
    let project = match event {
        Event::ReleaseRequested { project, .. } | Event::ReleaseAdvanced { project, .. } => {
            return vec![project.clone()];
        }
        _ if state.projects.is_empty() => None,
        Event::DeploymentEnded { .. }
        | Event::RestoreDetected { .. }
        | Event::Platform(platform_state::Event::Backups(_)) => {
            let active =
                state.projects.iter().filter(|(_, history)| history.active().next().is_some());
            return active.map(|(project, _)| project.clone()).collect();
        }
        Event::JobDeleted { job } => project_of_job(job),
        Event::VolumesRetained { retained } if state.projects.contains_key(&retained.service) => {
            Some(retained.service.clone())
        }
        _ => event.service().and_then(Path::parent),
    };
    project.into_iter().filter(|project| state.projects.contains_key(project)).collect()
}
