//! The event kinds, their journal numbers, and [`apply`].
//!
//! Kind numbers are permanent and never reused. A new kind or field needs a new feature level, and a new field
//! needs a default. `docs/internals/journal-format.md` specifies the encoding.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::cluster::FeatureLevel;
use crate::effect::Effect;
use crate::state::State;
use crate::time::Time;

/// Applies one kind of event.
pub(crate) trait Apply {
    /// Updates `state`. Cannot fail, because a committed event is a fact.
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>);
}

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
    1 => LeaderElected(crate::cluster::LeaderElected),
    /// Role weights changed.
    2 => WeightsUpdated(crate::cluster::WeightsUpdated),
    /// Quotas changed.
    3 => QuotasUpdated(crate::quota::QuotasUpdated),
    /// Completed tasks and frameworks were pruned.
    4 => HistoryForgotten(crate::cluster::HistoryForgotten),
    /// An idempotent call was recorded, so that a retry has no effect.
    5 => CallRemembered(crate::guard::CallRemembered),
    /// A framework subscribed for the first time.
    10 => FrameworkSubscribed(crate::framework::FrameworkSubscribed),
    /// A framework resubscribed.
    11 => FrameworkResubscribed(crate::framework::FrameworkResubscribed),
    /// A scheduler disconnected, or did not resubscribe to a new leader.
    12 => FrameworkDisconnected(crate::framework::FrameworkDisconnected),
    /// A framework was removed.
    13 => FrameworkRemoved(crate::framework::FrameworkRemoved),
    /// A framework suppressed offers for some roles.
    14 => RolesSuppressed(crate::framework::RolesSuppressed),
    /// A framework revived offers and cleared its filters.
    15 => RolesRevived(crate::framework::RolesRevived),
    /// A framework updated its `FrameworkInfo`.
    16 => FrameworkUpdated(crate::framework::FrameworkUpdated),
    /// A removed framework's containers on an agent stopped.
    17 => FrameworkStopped(crate::framework::FrameworkStopped),
    /// An agent registered.
    20 => AgentRegistered(crate::agent::AgentRegistered),
    /// An agent re-registered.
    21 => AgentReregistered(crate::agent::AgentReregistered),
    /// An agent disconnected.
    22 => AgentDisconnected(crate::agent::AgentDisconnected),
    /// An agent was marked unreachable.
    23 => AgentUnreachable(crate::agent::AgentUnreachable),
    /// An agent left the cluster.
    24 => AgentUnregistered(crate::agent::AgentUnregistered),
    /// An agent was marked gone.
    25 => AgentGone(crate::agent::AgentGone),
    /// An unreachable or gone agent was pruned.
    26 => AgentForgotten(crate::agent::AgentForgotten),
    /// An agent was deactivated.
    27 => AgentDeactivated(crate::agent::AgentDeactivated),
    /// An agent was reactivated, which also cancels its drain.
    28 => AgentReactivated(crate::agent::AgentReactivated),
    /// An agent started draining.
    29 => AgentDraining(crate::agent::AgentDraining),
    /// Resources were offered: one event per allocation cycle.
    30 => OffersMade(crate::offer::OffersMade),
    /// A framework accepted offers. The events of its operations follow.
    31 => OffersAccepted(crate::offer::OffersAccepted),
    /// A framework declined offers.
    32 => OffersDeclined(crate::offer::OffersDeclined),
    /// The master rescinded offers.
    33 => OffersRescinded(crate::offer::OffersRescinded),
    /// Offer filters were set.
    34 => OffersFiltered(crate::offer::OffersFiltered),
    /// A task was launched.
    40 => TaskLaunched(crate::task::TaskLaunched),
    /// A task was rejected.
    41 => TaskRefused(crate::task::TaskRefused),
    /// A task's status changed.
    42 => TaskUpdated(crate::task::TaskUpdated),
    /// A framework acknowledged a task status update.
    43 => TaskAcknowledged(crate::task::TaskAcknowledged),
    /// A framework requested a task kill.
    44 => TaskKillRequested(crate::task::TaskKillRequested),
    /// A framework requested an executor shutdown.
    45 => ExecutorShutdownRequested(crate::task::ExecutorShutdownRequested),
    /// An executor terminated.
    46 => ExecutorEnded(crate::task::ExecutorEnded),
    /// A task group was launched.
    47 => GroupLaunched(crate::task::GroupLaunched),
    /// An agent's reservations or volumes changed.
    50 => ResourcesConverted(crate::operation::ResourcesConverted),
    /// A draining agent became empty.
    60 => AgentDrained(crate::agent::AgentDrained),
    /// The maintenance schedule was replaced.
    61 => MaintenanceScheduled(crate::maintenance::MaintenanceScheduled),
    /// Machines went down for maintenance.
    62 => MachinesDowned(crate::maintenance::MachinesDowned),
    /// Machines came back up.
    63 => MachinesUpped(crate::maintenance::MachinesUpped),
    /// Inverse offers were made.
    64 => InverseOffersMade(crate::maintenance::InverseOffersMade),
    /// A framework accepted or declined inverse offers.
    65 => InverseOffersAnswered(crate::maintenance::InverseOffersAnswered),
    /// An operation was rejected.
    51 => OperationRefused(crate::operation::OperationRefused),
    /// A removal limit deferred marking agents unreachable.
    67 => AgentsSpared(crate::agent::AgentsSpared),
    /// An agent's oversubscription estimate changed.
    66 => AgentOversubscribed(crate::agent::AgentOversubscribed),
    /// An agent confirmed operations.
    52 => OperationsFinished(crate::operation::OperationsFinished),
    /// A framework acknowledged an operation status update.
    53 => OperationAcknowledged(crate::operation::OperationAcknowledged),
    /// The feature level was raised. The leader checks the members' support itself before it records this.
    6 => FeatureLevelRaised(crate::cluster::FeatureLevelRaised),
    /// Ids and directive numbers moved past any that a lost history may have used.
    7 => EpochStarted(crate::cluster::EpochStarted) since ADOPTION,
    /// An agent's wire id was recorded.
    70 => AgentNamed(crate::agent::AgentNamed) since ADOPTION,
    /// An agent's reservations and volumes were adopted.
    71 => AgentAdopted(crate::adoption::AgentAdopted) since ADOPTION,
    /// A framework was recovered from an agent.
    72 => FrameworkAdopted(crate::adoption::FrameworkAdopted) since ADOPTION,
    /// An executor was recovered from an agent.
    73 => ExecutorAdopted(crate::adoption::ExecutorAdopted) since ADOPTION,
    /// A task was recovered from an agent.
    74 => TaskAdopted(crate::adoption::TaskAdopted) since ADOPTION,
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
