//! Lists what a release does beyond the deployment of its definitions.

use std::collections::BTreeSet;

use platform_state::secrets::{Command::SetSecret, Name};

use super::progress::running_steps;
use super::snapshot;
use crate::event::{Event, apply};
use crate::host::View;
use crate::jobs;
use crate::model::operations::{Effect, Plan, Transition, Value};
use crate::model::releases::Kind;
use crate::model::{Outcome, State};
use crate::services::{self, Proposal};

/// Returns the plan of an admitted release. `events` define its workloads.
pub fn plan(state: &State, view: View<'_>, proposal: &Proposal, events: &[Event]) -> Plan {
    let Proposal { project, request, contents, .. } = proposal;
    let mut after =
        services::stage(state, contents).map_or_else(|_| state.clone(), |(staged, _)| staged);
    for event in events {
        apply(&mut after, view.now, event);
    }
    let mut own = services::effects(state, &after, events);
    let mut effects = displaced(state, proposal, events);
    let [was_isolated, is_isolated] = [state, &after].map(|own| {
        own.platform.projects.projects.get(project.as_str()).is_some_and(|it| it.is_isolated)
    });
    let isolation = if is_isolated { Effect::Isolated } else { Effect::Opened };
    effects.extend((was_isolated != is_isolated).then(|| isolation(project.clone())));
    effects.extend(request.takes_snapshot.then_some(Effect::Snapshot));
    if let Some(data) = &request.data {
        effects.push(Effect::ProjectOffline(project.clone()));
        let transfers = snapshot::restores(state, view, project, data).unwrap_or_default();
        let volumes = transfers.iter().flat_map(|transfer| &transfer.volumes);
        let names: BTreeSet<String> = volumes.map(|(volume, _)| volume.describe()).collect();
        effects.extend(
            names
                .into_iter()
                .map(|name| Effect::VolumeReplaced { volume: name.into(), at: data.at }),
        );
        // No service is updated while it runs.
        own.retain(|effect| {
            !matches!(
                effect,
                Effect::Service(
                    _,
                    Transition::Rolling
                        | Transition::Reduced
                        | Transition::Offline(_)
                        | Transition::Redefined
                )
            )
        });
        let stop = |(name, _): &(crate::model::JobName, _)| {
            jobs::decide(&after, view, &jobs::Command::Stop(name.clone())).ok()
        };
        let stops: Vec<Event> = request.jobs.iter().filter_map(stop).flatten().collect();
        own.extend(services::effects(&after, &after, &stops));
    }
    let names = contents.commands.iter().filter_map(|command| match command {
        platform_state::Command::Secrets(SetSecret { name, .. }) => Some(name),
        _ => None,
    });
    effects.extend(names.filter_map(|name| secret((state, &after), proposal, name)));
    effects.extend(own);
    Plan { effects }
}

/// Lists the running steps, and the earlier releases that do not finish.
fn displaced(state: &State, proposal: &Proposal, events: &[Event]) -> Vec<Effect> {
    let Proposal { project, kind, request, .. } = proposal;
    let step = if request.interrupts { Effect::StepInterrupted } else { Effect::StepAwaited };
    let steps = running_steps(state, project).map(|service| step(service.id.clone()));
    let is_ended = |id| {
        events.iter().any(|event| {
            matches!(event, Event::DeploymentEnded { deployment, outcome: Outcome::Superseded(_) } if *deployment == id)
        })
    };
    let active = state.projects.get(project).into_iter().flat_map(|history| history.active());
    let superseded = active.filter(|earlier| match earlier.stage.deployment() {
        _ if earlier.stage.replaces_data() => false,
        Some(id) => *kind != Kind::Up || is_ended(id),
        None => *kind != Kind::Up || request.interrupts,
    });
    steps.chain(superseded.map(|earlier| Effect::ReleaseSuperseded(earlier.number))).collect()
}

/// Describes the change of a stored secret, if there is one.
fn secret((state, after): (&State, &State), proposal: &Proposal, name: &Name) -> Option<Effect> {
    let version = after.platform.secrets.secrets.get(name)?.current;
    let value = match state.platform.secrets.secrets.get(name) {
        None => Value::First,
        Some(stored) if stored.current == version => return None,
        Some(stored) if stored.values.contains_key(&version) => Value::Earlier,
        Some(_) => Value::New,
    };
    let restarts = proposal.request.services.iter().filter(|new| {
        let running = state.service(&new.id).filter(|old| !old.current.runs_nothing());
        new.spec.template.delivers(name)
            && running
                .is_some_and(|old| old.current.spec.secrets.get(name) != new.spec.secrets.get(name))
    });
    Some(Effect::Secret {
        name: name.clone(),
        value,
        restarts: restarts.map(|new| new.id.clone()).collect(),
    })
}
