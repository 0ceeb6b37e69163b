//! Turns the instances of another framework into instances of services, without restarting them.

use std::sync::Arc;

use statemachine::{FrameworkId, Time};

use super::change::deploy;
use super::command::{Adoption, Change, Decision, Definition, Rejection, Reply};
use super::stop::find;
use crate::event::Event;
use crate::model::{Instance, Outcome, Scale, State};

/// The maximum number of instances in one adoption, which must fit into one journal entry.
const ADOPTED_INSTANCES_MAX: usize = 30_000;

pub(super) fn adopt(
    state: &State,
    now: Time,
    seed: u64,
    Adoption { framework, instances }: &Adoption,
) -> Result<Decision, Rejection> {
    check_unused(state, *framework)?;
    if instances.values().map(Vec::len).sum::<usize>() > ADOPTED_INSTANCES_MAX {
        let cause = format!("at most {ADOPTED_INSTANCES_MAX} instances can be adopted");
        return Err(Rejection::Conflict(cause));
    }
    let (mut change, mut launched) = (Change::default(), Vec::new());
    for (id, instances) in instances {
        let current = &find(state, id)?.current;
        let running = instances.iter().filter(|it| !it.is_stopped()).count();
        let (spec, scale) = (current.spec.clone(), Scale::Count(running as u32));
        change.services.push(Definition {
            id: id.clone(),
            spec,
            scale,
            restart: false,
            restores: None,
        });
        launched.extend(instances.iter().map(|it| Event::InstanceLaunched {
            service: id.clone(),
            instance: Arc::new(Instance { version: current.at, ..it.clone() }),
        }));
    }
    let scaled = deploy(state, now, seed, &change)?;
    let mut events = vec![Event::SchedulerRegistered { framework: *framework }];
    let finished = finish(&scaled.events);
    events.extend(scaled.events.into_iter().chain(launched).chain(finished));
    Ok(Decision { events, reply: Reply::Done })
}

/// Checks that the scheduler loses nothing with its own framework.
fn check_unused(state: &State, framework: FrameworkId) -> Result<(), Rejection> {
    let cause = if state.framework == Some(framework) {
        "the framework is the built-in scheduler's already".to_owned()
    } else if let Some(service) = state.services.values().find(|it| !it.instances.is_empty()) {
        format!("{} has instances; the built-in scheduler must have none", service.id)
    } else if let Some(job) = state.jobs.values().find(|it| !it.active.is_empty()) {
        format!("job '{}' is running; wait for it, or stop it", job.name)
    } else {
        return Ok(());
    };
    Err(Rejection::Conflict(cause))
}

/// Completes a deployment in the entry that starts it. A service that waited for its dependencies would keep its
/// former scale, and stop the adopted instances.
fn finish(events: &[Event]) -> Vec<Event> {
    let Some(Event::DeploymentStarted { deployment, steps, .. }) = events.first() else {
        return Vec::new();
    };
    let (deployment, mut finished) = (*deployment, Vec::new());
    for step in steps {
        finished.push(Event::DeploymentAdvanced { deployment });
        let services = step.iter().map(|it| it.service.clone());
        finished.extend(services.map(|service| Event::RolloutFinished { deployment, service }));
    }
    finished.push(Event::DeploymentEnded { deployment, outcome: Outcome::Succeeded });
    finished
}
