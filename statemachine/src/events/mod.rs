//! The event kinds, their journal numbers, and [`apply()`].
//!
//! Kind numbers are permanent and never reused. A new kind or field needs a new feature level, and a new field
//! needs a default. `docs/internals/journal-format.md` specifies the encoding.

pub(crate) mod adoption;
pub(crate) mod agent;
mod apply;
pub(crate) mod cluster;
pub(crate) mod framework;
pub(crate) mod maintenance;
pub(crate) mod offer;
pub(crate) mod operation;
pub(crate) mod outstanding;
pub(crate) mod task;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::model::effect::Effect;
use crate::model::state::State;
use crate::types::feature_level::FeatureLevel;
use crate::types::time::Time;
use apply::Apply;

macro_rules! events {
    ($($(#[$doc:meta])* $number:literal => $name:ident($path:path) $(since $level:ident)?),* $(,)?) => {
        /// A committed fact.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Event {
            $($(#[$doc])* $name($path),)*
        }

        impl Event {
            /// Every kind, with its number.
            pub const KINDS: &[(u16, &str)] = &[$(($number, stringify!($name)),)*];

            /// Returns the kind number stored in the journal.
            pub fn kind(&self) -> u16 {
                match self {
                    $(Self::$name(_) => $number,)*
                }
            }

            /// Returns the feature level that the cluster must have before this event is recorded.
            pub fn feature_level(&self) -> FeatureLevel {
                match self {
                    $(Self::$name(_) => FeatureLevel::INITIAL$(.max(FeatureLevel::$level))?,)*
                }
            }

            /// Returns the kind's name, for logs and metrics.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$name(_) => stringify!($name),)*
                }
            }

            /// Passes the event's content to an encoder.
            pub(crate) fn encode<E: Encoder>(&self, encoder: E) -> E::Output {
                match self {
                    $(Self::$name(event) => encoder.encode(event),)*
                }
            }

            /// Decodes an event of the given kind. Returns none for an unknown kind.
            pub(crate) fn decode<D: Decoder>(kind: u16, decoder: D) -> Option<Result<Self, D::Error>> {
                match kind {
                    $($number => Some(decoder.decode().map(Self::$name)),)*
                    _ => None,
                }
            }
        }

        fn apply_event(event: &Event, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
            match event {
                $(Event::$name(event) => event.apply(state, at, effects),)*
            }
        }

        $(impl From<$path> for Event {
            fn from(event: $path) -> Self {
                Self::$name(event)
            }
        })*
    };
}

/// Serializes an event's content.
pub(crate) trait Encoder {
    type Output;
    fn encode<T: Serialize>(self, content: &T) -> Self::Output;
}

/// Deserializes an event's content.
pub(crate) trait Decoder {
    type Error;
    fn decode<T: DeserializeOwned>(self) -> Result<T, Self::Error>;
}

events! {
    /// A master became leader.
    1 => LeaderElected(cluster::LeaderElected),
    /// Role weights changed.
    2 => WeightsUpdated(cluster::WeightsUpdated),
    /// Quotas changed.
    3 => QuotasUpdated(cluster::QuotasUpdated),
    /// Completed tasks and frameworks were pruned.
    4 => HistoryForgotten(cluster::HistoryForgotten),
    /// An idempotent call was recorded, so that a retry has no effect.
    5 => CallRemembered(crate::model::calls::CallRemembered),
    /// A framework subscribed for the first time.
    10 => FrameworkSubscribed(crate::events::framework::subscription::FrameworkSubscribed),
    /// A framework resubscribed.
    11 => FrameworkResubscribed(crate::events::framework::subscription::FrameworkResubscribed),
    /// A scheduler disconnected, or did not resubscribe to a new leader.
    12 => FrameworkDisconnected(crate::events::framework::removal::FrameworkDisconnected),
    /// A framework was removed.
    13 => FrameworkRemoved(crate::events::framework::removal::FrameworkRemoved),
    /// A framework suppressed offers for some roles.
    14 => RolesSuppressed(crate::events::framework::subscription::RolesSuppressed),
    /// A framework revived offers and cleared its filters.
    15 => RolesRevived(crate::events::framework::subscription::RolesRevived),
    /// A framework updated its `FrameworkInfo`.
    16 => FrameworkUpdated(crate::events::framework::subscription::FrameworkUpdated),
    /// A removed framework's containers on an agent stopped.
    17 => FrameworkStopped(crate::events::framework::removal::FrameworkStopped),
    /// An agent registered.
    20 => AgentRegistered(crate::events::agent::registration::AgentRegistered),
    /// An agent re-registered.
    21 => AgentReregistered(crate::events::agent::registration::AgentReregistered),
    /// An agent disconnected.
    22 => AgentDisconnected(crate::events::agent::removal::AgentDisconnected),
    /// An agent was marked unreachable.
    23 => AgentUnreachable(crate::events::agent::removal::AgentUnreachable),
    /// An agent left the cluster.
    24 => AgentUnregistered(crate::events::agent::removal::AgentUnregistered),
    /// An agent was marked gone.
    25 => AgentGone(crate::events::agent::removal::AgentGone),
    /// An unreachable or gone agent was pruned.
    26 => AgentForgotten(crate::events::agent::removal::AgentForgotten),
    /// An agent was deactivated.
    27 => AgentDeactivated(crate::events::agent::drain::AgentDeactivated),
    /// An agent was reactivated, which also cancels its drain.
    28 => AgentReactivated(crate::events::agent::drain::AgentReactivated),
    /// An agent started draining.
    29 => AgentDraining(crate::events::agent::drain::AgentDraining),
    /// Resources were offered: one event per allocation cycle.
    30 => OffersMade(offer::OffersMade),
    /// A framework accepted offers. The events of its operations follow.
    31 => OffersAccepted(offer::OffersAccepted),
    /// A framework declined offers.
    32 => OffersDeclined(offer::OffersDeclined),
    /// The master rescinded offers.
    33 => OffersRescinded(offer::OffersRescinded),
    /// Offer filters were set.
    34 => OffersFiltered(offer::OffersFiltered),
    /// A task was launched.
    40 => TaskLaunched(crate::events::task::launch::TaskLaunched),
    /// A task was rejected.
    41 => TaskRefused(crate::model::framework::outcome::TaskRefused),
    /// A task's status changed.
    42 => TaskUpdated(crate::events::task::status::TaskUpdated),
    /// A framework acknowledged a task status update.
    43 => TaskAcknowledged(crate::events::task::status::TaskAcknowledged),
    /// A framework requested a task kill.
    44 => TaskKillRequested(crate::events::task::status::TaskKillRequested),
    /// A framework requested an executor shutdown.
    45 => ExecutorShutdownRequested(crate::events::task::status::ExecutorShutdownRequested),
    /// An executor terminated.
    46 => ExecutorEnded(crate::events::task::status::ExecutorEnded),
    /// A task group was launched.
    47 => GroupLaunched(crate::events::task::launch::GroupLaunched),
    /// An agent's reservations or volumes changed.
    50 => ResourcesConverted(operation::ResourcesConverted),
    /// A draining agent became empty.
    60 => AgentDrained(crate::events::agent::drain::AgentDrained),
    /// The maintenance schedule was replaced.
    61 => MaintenanceScheduled(maintenance::MaintenanceScheduled),
    /// Machines went down for maintenance.
    62 => MachinesDowned(maintenance::MachinesDowned),
    /// Machines came back up.
    63 => MachinesUpped(maintenance::MachinesUpped),
    /// Inverse offers were made.
    64 => InverseOffersMade(maintenance::InverseOffersMade),
    /// A framework accepted or declined inverse offers.
    65 => InverseOffersAnswered(maintenance::InverseOffersAnswered),
    /// A drain asked frameworks before it kills their tasks.
    68 => DrainConsentRequested(crate::events::agent::consent::DrainConsentRequested) since SAFE_DEFAULTS,
    /// A drain no longer waits for a framework.
    69 => DrainConsentResolved(crate::events::agent::consent::DrainConsentResolved) since SAFE_DEFAULTS,
    /// An operation was rejected.
    51 => OperationRefused(crate::model::framework::outcome::OperationRefused),
    /// A removal limit deferred marking agents unreachable.
    67 => AgentsSpared(crate::events::agent::removal::AgentsSpared),
    /// An agent's oversubscription estimate changed.
    66 => AgentOversubscribed(crate::events::agent::registration::AgentOversubscribed),
    /// An agent confirmed operations.
    52 => OperationsFinished(operation::OperationsFinished),
    /// A framework acknowledged an operation status update.
    53 => OperationAcknowledged(operation::OperationAcknowledged),
    /// The feature level was raised. The leader checks the members' support itself before it records this.
    6 => FeatureLevelRaised(cluster::FeatureLevelRaised),
    /// Ids and directive numbers moved past any that a lost history may have used.
    7 => EpochStarted(crate::model::cluster::EpochStarted),
    /// An agent's wire id was recorded.
    70 => AgentNamed(crate::events::agent::registration::AgentNamed),
    /// An agent's reservations and volumes were adopted.
    71 => AgentAdopted(adoption::AgentAdopted),
    /// A framework was recovered from an agent.
    72 => FrameworkAdopted(adoption::FrameworkAdopted),
    /// An executor was recovered from an agent.
    73 => ExecutorAdopted(adoption::ExecutorAdopted),
    /// A task was recovered from an agent.
    74 => TaskAdopted(adoption::TaskAdopted),
}

/// Applies an event decided at `at` to the state, and appends the messages that the leader must send. Leaders,
/// followers, recovery, replay and tests all use this function.
pub fn apply(state: &mut State, at: Time, event: &Event, effects: &mut Vec<Effect>) {
    state.cluster.now = state.cluster.now.max(at);
    state.cluster.events.0 += 1;
    #[cfg(not(any(test, feature = "testing")))]
    apply_event(event, state, at, effects);
    #[cfg(any(test, feature = "testing"))]
    crate::mutation::applied(event, state, effects, |state, effects| {
        apply_event(event, state, at, effects);
    });
}
