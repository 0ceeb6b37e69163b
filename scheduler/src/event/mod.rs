//! The scheduler's events. The journal stores them by name, so a variant or field is never renamed.

mod apply;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::{FrameworkId, TaskId, TaskState, Time};

pub use self::apply::apply;
use crate::model::{
    Action, Backoff, Failure, Instance, Outcome, Path, Scale, Spec, Stopping, Uuid,
};

macro_rules! events {
    ($($(#[$doc:meta])* $name:ident { $($(#[$meta:meta])* $field:ident: $type:ty),* $(,)? }),* $(,)?) => {
        /// A committed fact about the scheduler's state.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Event {
            $($(#[$doc])* $name { $($(#[$meta])* $field: $type),* },)*
        }

        impl Event {
            /// The names of all kinds.
            pub const NAMES: &[&str] = &[$(stringify!($name)),*];

            /// Returns the name of its kind.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$name { .. } => stringify!($name),)*
                }
            }
        }
    };
}

events! {
    /// The scheduler subscribed as a new framework.
    SchedulerRegistered { framework: FrameworkId },
    /// A group was created or changed.
    GroupDefined { group: Path, version: Time, dependencies: Vec<Path> },
    /// A group and the groups below it were deleted.
    GroupDeleted { group: Path, version: Time },
    /// A service has a new version.
    ServiceDefined {
        service: Path,
        /// The deployment whose version it gets.
        deployment: Uuid,
        /// `None` keeps the current definition.
        spec: Option<Arc<Spec>>,
        scale: Scale,
        restarted_at: Time,
    },
    /// A service was deleted. Its instances stop next.
    ServiceDeleted { service: Path, version: Time },
    /// The last instance of a deleted service has stopped.
    ServiceTerminated { service: Path },
    /// The launch delay of a service changed.
    BackoffChanged { service: Path, backoff: Option<Backoff> },
    /// A task failed or was rejected.
    FailureRecorded { service: Path, failure: Arc<Failure> },
    /// A deployment locked its services. It precedes the definitions that it deploys.
    DeploymentStarted {
        deployment: Uuid,
        version: Time,
        steps: Vec<Vec<Action>>,
        rollback_of: Option<Uuid>,
    },
    /// A deployment started its next step.
    DeploymentAdvanced { deployment: Uuid },
    /// An operator allowed a service's update to proceed beyond its canaries.
    CanariesPromoted { deployment: Uuid, service: Path },
    /// More new instances are healthy than at any earlier time of the deployment.
    RolloutProgressed { deployment: Uuid, service: Path, healthy: usize },
    /// All instances of a service are current and healthy.
    RolloutFinished { deployment: Uuid, service: Path },
    /// A deployment ended and unlocked its services.
    DeploymentEnded { deployment: Uuid, outcome: Outcome },
    /// An instance's tasks were launched in this entry.
    InstanceLaunched { service: Path, instance: Arc<Instance> },
    /// An agent reported the result of a health check.
    HealthReported {
        service: Path,
        instance: Uuid,
        task: TaskId,
        is_healthy: bool,
        cause: Option<Arc<str>>,
    },
    /// An instance is running, healthy and ready for the first time.
    InstanceReady { service: Path, instance: Uuid },
    /// An instance was withdrawn from discovery, and will be killed.
    InstanceWithdrawn { service: Path, instance: Uuid, stopping: Stopping },
    /// One task of a pod terminated before the others.
    InstanceTaskEnded { service: Path, instance: Uuid, task: TaskId, state: TaskState },
    /// The tasks of a stateful instance terminated. It keeps its reservation.
    InstanceStopped { service: Path, instance: Uuid },
    /// An instance terminated or was expunged. Its reservation, if any, is released next.
    InstanceRemoved { service: Path, instance: Uuid },
    /// The reservation of a removed instance no longer exists.
    ReservationReleased { instance: Uuid },
}

impl Event {
    /// Returns the service that the event is about, if it is about exactly one.
    pub fn service(&self) -> Option<&Path> {
        match self {
            Self::ServiceDefined { service, .. }
            | Self::ServiceDeleted { service, .. }
            | Self::ServiceTerminated { service }
            | Self::BackoffChanged { service, .. }
            | Self::FailureRecorded { service, .. }
            | Self::CanariesPromoted { service, .. }
            | Self::RolloutProgressed { service, .. }
            | Self::RolloutFinished { service, .. }
            | Self::InstanceLaunched { service, .. }
            | Self::HealthReported { service, .. }
            | Self::InstanceReady { service, .. }
            | Self::InstanceWithdrawn { service, .. }
            | Self::InstanceTaskEnded { service, .. }
            | Self::InstanceStopped { service, .. }
            | Self::InstanceRemoved { service, .. } => Some(service),
            Self::SchedulerRegistered { .. }
            | Self::GroupDefined { .. }
            | Self::GroupDeleted { .. }
            | Self::DeploymentStarted { .. }
            | Self::DeploymentAdvanced { .. }
            | Self::DeploymentEnded { .. }
            | Self::ReservationReleased { .. } => None,
        }
    }
}
