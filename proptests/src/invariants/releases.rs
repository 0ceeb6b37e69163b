//! A release succeeds only with all of its definitions deployed, and never takes a running step's place unasked.

use scheduler_core::model::releases::Stage;
use scheduler_core::model::{Instance, Service};
use scheduler_core::{Event, State};
use statemachine::TaskState;

use super::{Violation, require};

/// Checks an event before it is applied. `clusters` are the states before and after its entry.
pub(super) fn event(
    state: &State,
    clusters: [&statemachine::State; 2],
    event: &Event,
) -> Result<(), Violation> {
    let Event::ReleaseAdvanced { project, release, stage, .. } = event else { return Ok(()) };
    let own = state.projects.get(project).and_then(|history| history.get(*release));
    let Some((own, request)) = own.and_then(|own| Some((own, own.request.as_ref()?))) else {
        return require(false, "a release ends once", || {
            format!("release {release} of {project} becomes {stage:?}")
        });
    };
    match stage {
        Stage::Succeeded => request.services.iter().try_for_each(|wanted| {
            // A service that its deployment did not lock may have changed again.
            let version = own.content.services.get(&wanted.id).map(|version| version.at);
            let is_deployed = state.service(&wanted.id).is_none_or(|service| {
                service.stable >= version || Some(service.current.at) > version
            });
            require(is_deployed, "a successful release is deployed", || {
                format!("{} lacks release {release}", wanted.id)
            })
        }),
        Stage::Deploying(deployment) if own.stage.is_pending() && !request.interrupts => {
            let runs = |instance: &Instance| {
                let mut states = instance.tasks.iter().flat_map(|task| {
                    clusters.map(|cluster| state.task(cluster, &task.id).map(|task| task.state))
                });
                instance.stopping.is_none()
                    && instance.silence.is_none()
                    && !instance.is_adopted
                    && states.all(|state| state == Some(TaskState::Running))
            };
            let is_interrupted = |step: &Service| {
                step.current.spec.lifecycle.step
                    && step.rollout.is_some_and(|rollout| rollout.deployment == *deployment)
                    && step.instances.values().any(|instance| runs(instance))
            };
            let step = state.project_services(project).find(|step| is_interrupted(step));
            require(step.is_none(), "a release waits for a running step", || {
                format!("release {release} replaces {step:?}")
            })
        }
        _ => Ok(()),
    }
}
