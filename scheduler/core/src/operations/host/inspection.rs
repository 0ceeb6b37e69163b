//! Has the running containers of a host inspected, and waits while any has files that the request has not given up.

use statemachine::AgentId;

use crate::host::View;
use crate::model::operations::{Discarded, HostData};
use crate::model::{Instance, Replica, Scale, Service, State};
use crate::operations::driver::{Action, Context};
use crate::operations::wait::Wait;
use crate::services::container_data::needs_inspection;
use crate::services::{Condition, condition, is_in_contact};

/// The interval at which the inspection is repeated while an operation waits for it.
const REPETITION_MS: u64 = 15_000;

/// The inspections of one operation.
#[derive(Clone, Copy, Debug)]
pub(in crate::operations) struct Inspection<'a> {
    pub(in crate::operations) agents: &'a [AgentId],
    pub(in crate::operations) discarded: &'a Discarded,
    /// The number of requests so far. The latest was at the start of the operation's stage.
    pub(in crate::operations) requests: u32,
}

/// What an operation does about its inspections.
#[derive(Debug)]
pub(in crate::operations) enum Progress {
    Request(Vec<Action>),
    Pending,
    Passed,
}

/// Lists the running containers on some agents whose writable layer a move would leave behind.
fn containers<'a>(
    state: &'a State,
    view: View<'_>,
    agents: &[AgentId],
) -> Vec<(&'a Service, &'a Instance, Replica)> {
    let own = agents.iter().filter_map(|id| view.cluster.agents.get(id));
    let tasks = own.flat_map(|agent| &agent.tasks);
    tasks
        .filter(|key| Some(key.framework) == state.framework)
        .filter_map(|key| {
            let (service, instance) = state.instance_of(&key.task)?;
            let (service, instance): (&Service, &Instance) = (service, instance);
            let version = service.version_of(instance);
            let is_inspected = needs_inspection(service)
                && !service.is_removed
                && version.scale != Scale::PerAgent
                && version.spec.template.containers.iter().any(|own| own.image.is_some())
                && instance.stopping.is_none()
                && is_in_contact(view.cluster, instance)
                && condition(state, view.cluster, instance) == Condition::Running;
            is_inspected.then_some((service, instance, instance.replica?))
        })
        .collect()
}

impl Inspection<'_> {
    /// Lists the files of running containers that the request gives up, if they have any.
    pub(in crate::operations) fn given_up(self, state: &State, view: View<'_>) -> Vec<HostData> {
        let all = containers(state, view, self.agents).into_iter();
        let files = all.map(|(service, ..)| HostData::Files(service.id.clone()));
        files.filter(|data| self.discarded.covers(data)).collect()
    }

    fn guarded(self, context: Context<'_>) -> Vec<(&Service, &Instance, Replica)> {
        let mut all = containers(context.state, context.view, self.agents);
        all.retain(|(service, ..)| !self.discarded.covers(&HostData::Files(service.id.clone())));
        all
    }

    pub(in crate::operations) fn progress(self, context: Context<'_>) -> Progress {
        let mut all = self.guarded(context);
        if self.requests > 0 {
            all.retain(|(.., replica)| replica.contents.is_none() || replica.has_files());
        }
        let Context { view, operation, .. } = context;
        if all.is_empty() {
            return Progress::Passed;
        } else if self.requests > 0 && view.now < operation.since.after_ms(REPETITION_MS) {
            return Progress::Pending;
        }
        let mut actions = Vec::new();
        for (service, instance, replica) in all {
            // An earlier result may be outdated.
            if self.requests == 0 && replica.contents.is_some() {
                actions.push(Action::Record(Box::new(crate::event::Event::ReplicaChanged {
                    service: service.id.clone(),
                    instance: instance.id,
                    replica: Replica { contents: None, is_temporary: false, ..replica },
                })));
            }
            actions.push(Action::Inspect(Box::new(instance.clone())));
        }
        Progress::Request(actions)
    }

    pub(in crate::operations) fn waits(self, context: Context<'_>) -> Vec<Wait> {
        let all = self.guarded(context).into_iter().filter(|_| self.requests > 0);
        all.filter_map(|(service, _, replica)| {
            let (service, number) = (service.id.clone(), replica.number);
            match replica.contents {
                None => Some(Wait::Inspection { service, number, is_late: self.requests > 1 }),
                Some(_) => replica.has_files().then_some(Wait::Files { service, number }),
            }
        })
        .collect()
    }
}
