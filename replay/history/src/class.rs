//! Classifies the cluster's events by their effect on offers, frameworks and tasks.
//!
//! Readers match on a [`Class`] instead of listing events, so a new event is classified once, here.

#![deny(clippy::wildcard_enum_match_arm)]

use statemachine::framework::Description;
use statemachine::resources::Resources;
use statemachine::task::Grouped;
use statemachine::{AgentId, Event, ExecutorId, FrameworkId, OfferId, Role, TaskId, TaskKey};

/// What an event does.
#[derive(Clone, Copy, Debug)]
pub enum Class<'a> {
    /// Creates offers or inverse offers, which share one id sequence. Old masters did not store the first id.
    OffersCreated { first: Option<OfferId>, count: usize },
    /// Answers or rescinds offers or inverse offers.
    OffersRemoved(&'a [OfferId]),
    /// A scheduler subscribes or updates its framework, which can remove offers.
    Subscription { framework: FrameworkId, description: &'a Description, removed: &'a [OfferId] },
    /// Adds tasks to an agent, by a launch or an adoption.
    Launch(Launch<'a>),
    /// Changes a task.
    Task(&'a TaskKey),
    /// Does none of these by naming their ids. It may still affect them through an agent or a framework.
    Other,
}

/// One task or one task group on an agent.
#[derive(Clone, Copy, Debug)]
pub struct Launch<'a> {
    pub framework: FrameworkId,
    pub agent: AgentId,
    pub role: &'a Role,
    /// `None` for a command task.
    pub executor: Option<&'a ExecutorId>,
    single: Option<(&'a TaskId, &'a Resources)>,
    group: &'a [Grouped],
}

impl<'a> Launch<'a> {
    /// Iterates over the ids and resources of its tasks.
    pub fn tasks(self) -> impl Iterator<Item = (&'a TaskId, &'a Resources)> {
        self.single.into_iter().chain(self.group.iter().map(|it| (&it.id, &it.resources)))
    }

    /// Returns the resources of one of its tasks.
    pub fn resources_of(self, task: &str) -> Option<&'a Resources> {
        self.tasks().find(|(id, _)| &***id == task).map(|(_, resources)| resources)
    }
}

impl<'a> Class<'a> {
    /// Classifies an event.
    #[expect(clippy::too_many_lines, reason = "one short arm per event")]
    pub fn of(event: &'a Event) -> Self {
        match event {
            Event::OffersMade(it) => {
                Self::OffersCreated { first: it.first, count: it.offers.len() }
            }
            Event::InverseOffersMade(it) => {
                Self::OffersCreated { first: it.first, count: it.offers.len() }
            }
            Event::OffersAccepted(it) => Self::OffersRemoved(&it.offers),
            Event::OffersDeclined(it) => Self::OffersRemoved(&it.offers),
            Event::OffersRescinded(it) => Self::OffersRemoved(&it.offers),
            Event::InverseOffersAnswered(it) => Self::OffersRemoved(&it.offers),
            Event::FrameworkSubscribed(it) => Self::subscription(it.id, &it.description, &[]),
            Event::FrameworkResubscribed(it) => {
                Self::subscription(it.id, &it.description, &it.discarded)
            }
            Event::FrameworkUpdated(it) => {
                Self::subscription(it.id, &it.description, &it.rescinded)
            }
            Event::TaskLaunched(it) => Self::Launch(Launch {
                framework: it.key.framework,
                agent: it.agent,
                role: &it.role,
                executor: it.executor.as_ref(),
                single: Some((&it.key.task, &it.resources)),
                group: &[],
            }),
            Event::TaskAdopted(it) => Self::Launch(Launch {
                framework: it.key.framework,
                agent: it.agent,
                role: &it.task.role,
                executor: it.task.executor.as_ref(),
                single: Some((&it.key.task, &it.task.resources)),
                group: &[],
            }),
            Event::GroupLaunched(it) => Self::Launch(Launch {
                framework: it.framework,
                agent: it.agent,
                role: &it.role,
                executor: Some(&it.executor),
                single: None,
                group: &it.tasks,
            }),
            Event::TaskUpdated(it) => Self::Task(&it.key),
            Event::TaskAcknowledged(it) => Self::Task(&it.key),
            Event::TaskKillRequested(it) => Self::Task(&it.key),
            Event::AgentAdopted(_)
            | Event::AgentDeactivated(_)
            | Event::AgentDisconnected(_)
            | Event::AgentDrained(_)
            | Event::AgentDraining(_)
            | Event::AgentForgotten(_)
            | Event::AgentGone(_)
            | Event::AgentNamed(_)
            | Event::AgentOversubscribed(_)
            | Event::AgentReactivated(_)
            | Event::AgentRegistered(_)
            | Event::AgentReregistered(_)
            | Event::AgentUnreachable(_)
            | Event::AgentUnregistered(_)
            | Event::AgentsSpared(_)
            | Event::CallRemembered(_)
            | Event::DrainConsentRequested(_)
            | Event::DrainConsentResolved(_)
            | Event::EpochStarted(_)
            | Event::ExecutorAdopted(_)
            | Event::ExecutorEnded(_)
            | Event::ExecutorShutdownRequested(_)
            | Event::FeatureLevelRaised(_)
            | Event::FrameworkAdopted(_)
            | Event::FrameworkDisconnected(_)
            | Event::FrameworkRemoved(_)
            | Event::FrameworkStopped(_)
            | Event::HistoryForgotten(_)
            | Event::LeaderElected(_)
            | Event::MachinesDowned(_)
            | Event::MachinesUpped(_)
            | Event::MaintenanceScheduled(_)
            | Event::OffersFiltered(_)
            | Event::OperationAcknowledged(_)
            | Event::OperationRefused(_)
            | Event::OperationsFinished(_)
            | Event::QuotasUpdated(_)
            | Event::ResourcesConverted(_)
            | Event::RolesRevived(_)
            | Event::RolesSuppressed(_)
            | Event::TaskRefused(_)
            | Event::WeightsUpdated(_) => Self::Other,
        }
    }

    fn subscription(
        framework: FrameworkId,
        description: &'a Description,
        removed: &'a [OfferId],
    ) -> Self {
        Self::Subscription { framework, description, removed }
    }

    /// Returns the offers and inverse offers that the event removes by id.
    pub fn removed_offers(self) -> &'a [OfferId] {
        if let Self::OffersRemoved(removed) | Self::Subscription { removed, .. } = self {
            removed
        } else {
            &[]
        }
    }

    /// Returns the launch, if the event is one.
    pub fn launch(self) -> Option<Launch<'a>> {
        if let Self::Launch(launch) = self { Some(launch) } else { None }
    }
}
