//! Finds every definition in an event or a state, to replace it.

use std::sync::Arc;

use scheduler_core::model::{Action, JobSpec, Path, Spec, Version};
use scheduler_core::{Event, State};

/// Replaces definitions. `None` keeps one as it is.
pub(crate) trait Rewrite {
    fn service(&self, id: &Path, spec: &Spec) -> Option<Spec>;
    fn job(&self, name: &str, spec: &JobSpec) -> Option<JobSpec>;
}

pub(crate) fn rewrite_event(event: &mut Event, rewrite: &dyn Rewrite) {
    match event {
        Event::ServiceDefined { service, spec: Some(spec), .. } => {
            let rewritten = rewrite.service(service, spec);
            replace(spec, rewritten);
        }
        Event::JobDefined { job, spec, .. } => {
            let rewritten = rewrite.job(job, spec);
            replace(spec, rewritten);
        }
        _ => {}
    }
}

pub(crate) fn rewrite_state(mut state: State, rewrite: &dyn Rewrite) -> State {
    for id in state.services.keys().cloned().collect::<Vec<_>>() {
        let Some(service) = state.services.get_mut(&id).map(Arc::make_mut) else { continue };
        let mut earlier: Option<(Arc<Spec>, Arc<Spec>)> = None;
        for at in service.versions.keys().copied().collect::<Vec<_>>() {
            let Some(version) = service.versions.get_mut(&at) else { continue };
            // Versions that only scale share their definition again, as they did before the snapshot.
            match &earlier {
                Some((before, after)) if *before == version.spec => {
                    Arc::make_mut(version).spec = after.clone();
                }
                _ => {
                    let before = version.spec.clone();
                    rewrite_version(&id, version, rewrite);
                    earlier = Some((before, version.spec.clone()));
                }
            }
        }
        match service.versions.get(&service.current.at) {
            Some(current) => service.current = current.clone(),
            None => rewrite_version(&id, &mut service.current, rewrite),
        }
    }
    for id in state.deployments.keys().copied().collect::<Vec<_>>() {
        let Some(deployment) = state.deployments.get_mut(&id).map(Arc::make_mut) else { continue };
        for Action { service, previous, .. } in
            Arc::make_mut(&mut deployment.steps).iter_mut().flatten()
        {
            if let Some(previous) = previous {
                rewrite_version(service, previous, rewrite);
            }
        }
    }
    for name in state.jobs.keys().cloned().collect::<Vec<_>>() {
        let Some(job) = state.jobs.get_mut(&name).map(Arc::make_mut) else { continue };
        let rewritten = rewrite.job(&name, &job.spec);
        replace(&mut job.spec, rewritten);
    }
    state
}

fn rewrite_version(id: &Path, version: &mut Arc<Version>, rewrite: &dyn Rewrite) {
    if let Some(spec) = rewrite.service(id, &version.spec) {
        Arc::make_mut(version).spec = Arc::new(spec);
    }
}

fn replace<T>(current: &mut Arc<T>, rewritten: Option<T>) {
    if let Some(rewritten) = rewritten {
        *current = Arc::new(rewritten);
    }
}
