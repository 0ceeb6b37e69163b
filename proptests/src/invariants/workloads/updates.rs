//! A bad release of a monitored server neither replaces the good one, nor hands its data back to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use scheduler_core::model::{EndCause, Path, Service, Uuid};
use scheduler_core::{Event, State};
use statemachine::{Reason, TaskState, Time};

use crate::client::Program;
use crate::client::site_file::{MONITOR_MS, SERVERS, WRITER, program};
use crate::invariants::{Violation, require};
use crate::plan::Release;

/// `REASON_CONTAINER_LAUNCH_FAILED`.
const LAUNCH_FAILED: Reason = Reason(21);

/// What the site's servers have done on their hosts.
#[derive(Debug, Default)]
pub struct Updates {
    /// The tasks that have accepted a connection.
    opened: BTreeSet<String>,
    /// The releases of which the masters know that, by the time of their writing.
    answered: BTreeSet<(String, u64)>,
    /// The release that wrote last to the writer's data.
    last_writer: Option<Program>,
    /// The servers before the current entry.
    before: BTreeMap<Path, Arc<Service>>,
}

impl Updates {
    /// Records that a process has accepted a connection.
    pub fn opened(&mut self, task: &str) {
        self.opened.insert(task.to_owned());
    }

    /// Records a process whose task the masters still know.
    pub(super) fn started(&mut self, program: &Program) {
        if program.workload == WRITER && !program.spares_data() {
            self.last_writer = Some(program.clone());
        }
    }

    /// Forgets what restored masters cannot know.
    pub(super) fn restored(&mut self) {
        *self = Self { opened: std::mem::take(&mut self.opened), ..Self::default() };
    }

    /// Lists the deployments whose own release crashes or fails to launch in the next entry. A lost host or a kill is neither.
    pub(super) fn crashed(&self, events: &[Event]) -> Vec<Uuid> {
        let deployment_of = |event: &Event| {
            let Event::FailureRecorded { failure, .. } = event else { return None };
            let service = self.before.get(event.service()?)?;
            let instance = service
                .instances
                .values()
                .find(|instance| instance.tasks.iter().any(|task| task.id == failure.task))?;
            let is_crash = failure.state == TaskState::Failed
                && (failure.cause() == EndCause::Exited || failure.reason == Some(LAUNCH_FAILED));
            (is_crash && program(service.version_of(instance)) == program(&service.current))
                .then_some(service.rollout?.deployment)
        };
        events.iter().filter_map(deployment_of).collect()
    }

    pub(super) fn entry(
        &mut self,
        state: &State,
        at: Time,
        events: &[Event],
    ) -> Result<(), Violation> {
        let finding =
            events.iter().try_for_each(|event| self.event(state, at, event).unwrap_or(Ok(())));
        let servers =
            state.services.values().filter(|service| SERVERS.contains(&service.id.as_str()));
        self.before = servers.map(|service| (service.id.clone(), service.clone())).collect();
        finding
    }

    fn event(&mut self, state: &State, at: Time, event: &Event) -> Option<Result<(), Violation>> {
        let id = event.service()?;
        let (before, after) = (self.before.get(id)?.clone(), state.service(id)?);
        let (stable, current) =
            (before.stable_version().and_then(program), program(&before.current)?);
        let is_update = stable.as_ref().is_some_and(|stable| *stable != current)
            && after.current.at == before.current.at;
        let is_first =
            stable.is_none() && !before.is_removed && after.current.at == before.current.at;
        Some(match event {
            Event::PortsProbed { instance, ports, .. }
                if ports.values().any(|is_open| *is_open) =>
            {
                let instance =
                    before.instances.get(instance).filter(|instance| !instance.is_adopted)?;
                self.answered
                    .insert((id.to_string(), program(before.version_of(instance))?.written_at));
                return None;
            }
            Event::InstanceReady { instance, .. } => {
                let instance =
                    before.instances.get(instance).filter(|instance| !instance.is_adopted)?;
                let task = &instance.tasks.first()?.id;
                let has_answered = self.answered.contains(&(id.to_string(), stable?.written_at));
                require(
                    !has_answered || self.opened.contains(&**task),
                    "an instance is ready only once it answers",
                    || task.to_string(),
                )
            }
            Event::RolloutFinished { .. }
                if is_update
                    && fails_alone(&before, &current)
                    && after.instances.values().any(|instance| !instance.is_adopted) =>
            {
                require(false, "an update with server errors never succeeds", || id.to_string())
            }
            Event::RolloutFinished { .. } if is_update || is_first => {
                let mut times = after.instances.values().filter_map(|instance| instance.ready_at);
                let is_proven =
                    times.any(|ready_at| ready_at > at || at.since_ms(ready_at) >= MONITOR_MS);
                require(is_proven, "an update succeeds only after its monitoring", || {
                    id.to_string()
                })
            }
            Event::FailureRecorded { failure, .. }
                if is_update && before.active_rollout().is_some() =>
            {
                let mut own = before.instances.values().filter(|instance| !instance.is_adopted);
                let is_crash = (failure.state, failure.cause())
                    == (TaskState::Failed, EndCause::Exited)
                    && failure.version == before.current.at
                    && own
                        .any(|instance| instance.tasks.iter().any(|task| task.id == failure.task));
                require(
                    !is_crash || after.failed_update.is_some(),
                    "a crash fails its update",
                    || failure.task.to_string(),
                )
            }
            Event::InstanceLaunched { instance, .. } if is_update && id.as_str() == WRITER => {
                let is_old = program(after.version_of(instance)) == stable;
                let has_written = self.last_writer.as_ref() == Some(&current);
                require(
                    !(is_old && has_written),
                    "an old version never returns to newer data",
                    || format!("{instance:?}"),
                )
            }
            _ => return None,
        })
    }
}

/// Returns whether a release responds with server errors to a route that the masters know its predecessor to serve.
fn fails_alone(service: &Service, program: &Program) -> bool {
    program.release == Release::Erroring
        && service.trial.as_ref().is_some_and(|trial| !trial.served.is_empty())
}
