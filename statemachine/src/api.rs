//! The public modules. Each collects the data, commands and events of one subject from the layers.

/// Adoption of agents that are ahead of the journal, after a restore or a migration.
pub mod adoption {
    pub use crate::commands::adoption::admit::AdmitAgent;
    pub use crate::events::adoption::{
        AgentAdopted, ExecutorAdopted, FrameworkAdopted, TaskAdopted,
    };
    pub use crate::model::agent::lifecycle::Adoption;
    pub use crate::model::inventory::{FrameworkInventory, Inventory, TaskInventory};
}

/// Agents: their resources, connection state and lifecycle.
pub mod agent {
    pub use crate::commands::agent::deactivate::{Deactivate, Reactivate};
    pub use crate::commands::agent::disconnect::{Cause, Disconnect};
    pub use crate::commands::agent::drain::DrainAgent;
    pub use crate::commands::agent::drain::consent::DrainWithConsent;
    pub use crate::commands::agent::force_unreachable::GiveUp;
    pub use crate::commands::agent::gone::MarkGone;
    pub use crate::commands::agent::oversubscribe::Oversubscribe;
    pub use crate::commands::agent::register::{ExecutorReport, Register, TaskReport};
    pub use crate::commands::agent::unregister::Unregister;
    pub use crate::events::agent::consent::{
        DrainConsentRequested, DrainConsentResolved, Resolution,
    };
    pub use crate::events::agent::drain::{
        AgentDeactivated, AgentDrained, AgentDraining, AgentReactivated,
    };
    pub use crate::events::agent::registration::{
        AgentNamed, AgentOversubscribed, AgentRegistered, AgentReregistered,
    };
    pub use crate::events::agent::removal::{
        AgentDisconnected, AgentForgotten, AgentGone, AgentUnreachable, AgentUnregistered,
        AgentsSpared,
    };
    pub use crate::model::agent::counters::AgentCounts;
    pub use crate::model::agent::lifecycle::{Drain, DrainState, GoneAgent, Lingering, Spared};
    pub use crate::model::agent::{Agent, Attribute, Description, Destroyed, Domain};
}

/// Cluster-wide state: identity, leader, feature level and id counters.
pub mod cluster {
    pub use crate::commands::cluster::elect::Lead;
    pub use crate::commands::cluster::feature_level::RaiseFeatureLevel;
    pub use crate::commands::cluster::tick::{DEADLINES_PER_TICK_MAX, Tick};
    pub use crate::commands::cluster::weights::Weigh;
    pub use crate::events::cluster::{
        FeatureLevelRaised, HistoryForgotten, LeaderElected, WeightsUpdated,
    };
    pub use crate::model::cluster::{Cluster, EPOCHS_MAX, EpochStarted};
    pub use crate::types::feature_level::{FeatureLevel, UnsupportedLevel};
}

/// Frameworks: their subscriptions, roles and lifecycle.
pub mod framework {
    pub use crate::commands::framework::disconnect::Disconnect;
    pub use crate::commands::framework::remove::Teardown;
    pub use crate::commands::framework::revive::Revive;
    pub use crate::commands::framework::stop::Stopped;
    pub use crate::commands::framework::subscribe::{ROLE_BYTES_MAX, ROLES_MAX, Subscribe};
    pub use crate::commands::framework::suppress::Suppress;
    pub use crate::commands::framework::tenancy::TENANT_FRAMEWORKS_MAX;
    pub use crate::commands::framework::update::Update;
    pub use crate::events::framework::removal::{
        FrameworkDisconnected, FrameworkRemoved, FrameworkStopped,
    };
    pub use crate::events::framework::subscription::{
        FrameworkResubscribed, FrameworkSubscribed, FrameworkUpdated, RolesRevived, RolesSuppressed,
    };
    pub use crate::model::framework::counters::FrameworkCounts;
    pub use crate::model::framework::outcome::{Fate, OUTCOMES_MAX, Outcome};
    pub use crate::model::framework::tenant::{NAMESPACE_PREFIX, Tenant};
    pub use crate::model::framework::{CompletedFramework, Description, Framework, UNHEARD_MAX};
}

/// Maintenance schedules, machine modes and inverse offers.
pub mod maintenance {
    pub use crate::commands::maintenance::consent::CONSENT_TIMEOUT_MS;
    pub use crate::commands::maintenance::modes::{StartMaintenance, StopMaintenance};
    pub use crate::commands::maintenance::respond::AnswerInverseOffers;
    pub use crate::commands::maintenance::schedule::UpdateSchedule;
    pub use crate::events::maintenance::{
        InverseOffersAnswered, InverseOffersMade, MachinesDowned, MachinesUpped,
        MaintenanceScheduled,
    };
    pub use crate::model::maintenance::{
        Consent, Inverse, InverseOffer, Machine, Maintenance, Mode, Unavailability, Window,
    };
}

/// Offers, offer constraints and offer filters.
pub mod offer {
    pub use crate::commands::offer::accept::{Accept, OfferReference, Operation};
    pub use crate::commands::offer::allocate::TENANT_OFFER_TIMEOUT_MS;
    pub use crate::commands::offer::builtin::{LendResources, PreemptOffers};
    pub use crate::commands::offer::decline::Decline;
    pub use crate::commands::offer::filter::{REFUSE_DEFAULT_MS, REFUSE_MAX_MS, refusal_ms};
    pub use crate::events::offer::{
        OffersAccepted, OffersDeclined, OffersFiltered, OffersMade, OffersRescinded,
    };
    pub use crate::model::constraints::{
        Constraint, Group, OfferConstraints, PATTERN_BYTES_MAX, PATTERNS_MAX, Pattern,
        PatternError, Predicate, Selector,
    };
    pub use crate::model::offer::{Offer, OfferSpec};
}

/// Resource operations: reservations and persistent volumes.
pub mod operation {
    pub use crate::commands::operation::acknowledge::Acknowledge;
    pub use crate::commands::operation::confirm::Confirm;
    pub use crate::commands::operation::error::ConversionError;
    pub use crate::commands::operation::operate::Operate;
    pub use crate::commands::operation::reconcile::{Question, Reconcile};
    pub use crate::commands::operation::resend::Retell;
    pub use crate::commands::operation::{Given, Request};
    pub use crate::events::operation::{
        Label, OperationAcknowledged, OperationsFinished, ResourcesConverted,
    };
    pub use crate::model::framework::outcome::OperationRefused;
    pub use crate::model::operation::{Conversion, Followed, OperationState, OperationUpdate};
}

/// Quota guarantees and limits.
pub mod quota {
    pub use crate::allocator::headroom::{Bound, Headroom};
    pub use crate::commands::quota::set::{Before, SetQuotas};
    pub use crate::events::cluster::QuotasUpdated;
    pub use crate::model::quota::{Amounts, PassedLimit, Quota, counts};
}

/// Tasks and the executors that run them.
pub mod task {
    pub use crate::commands::task::acknowledge::Acknowledge;
    pub use crate::commands::task::executor::{ExecutorExited, ShutdownExecutor};
    pub use crate::commands::task::kill::Kill;
    pub use crate::commands::task::message::{MessageExecutor, MessageFramework};
    pub use crate::commands::task::reconcile::{Question, Reconcile};
    pub use crate::commands::task::spec::{ExecutorSpec, Fault, GroupSpec, TaskSpec};
    pub use crate::commands::task::update::Update;
    pub use crate::events::task::launch::{GroupLaunched, Grouped, TaskLaunched};
    pub use crate::events::task::status::{
        ExecutorEnded, ExecutorShutdownRequested, TaskAcknowledged, TaskKillRequested, TaskUpdated,
    };
    pub use crate::model::framework::outcome::TaskRefused;
    pub use crate::model::task::{Executor, KillIntent, NewExecutor, Task};
}
