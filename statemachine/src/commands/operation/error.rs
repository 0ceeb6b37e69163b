//! Validation errors of resource operations. A framework receives them only for operations with an id.

use std::sync::Arc;

use crate::model::quota::PassedLimit;
use crate::types::id::{OperationId, Principal, Role};
use crate::types::resources::{AGENT_BYTES_MAX, Resource, Resources, Scalar};

/// Why a resource operation is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConversionError {
    /// The resources are malformed.
    #[error("Operation attempted with invalid resources: {0}")]
    Unreadable(Arc<str>),
    /// The operation names no resources.
    #[error("no resources specified")]
    Nothing,
    /// The agent is gone or not connected.
    #[error("the agent is not connected")]
    AgentAway,
    /// The consumed resources are not available.
    #[error("the offered resources, after the preceding operations, do not contain {0}")]
    NotOffered(Resources),
    /// The resource has no dynamic reservation.
    #[error("{0} is not dynamically reserved")]
    NotReserved(Resource),
    /// The reservation's role differs from the offer's.
    #[error("{resource} must be reserved for {role}, the role it was offered for")]
    OtherRole {
        /// The offending resource.
        resource: Resource,
        /// The offer's role.
        role: Role,
    },
    /// The framework has left the role since the offer was made.
    #[error("the framework is no longer subscribed to role {0}")]
    NotSubscribed(Role),
    /// A reservation's role is not a descendant of the previous reservation's.
    #[error("the reservations of {0} do not refine one another")]
    NotRefined(Resource),
    /// The principal of the reservation or volume is missing or differs from the caller's.
    #[error("{resource} does not specify principal {principal}")]
    OtherPrincipal {
        /// The offending resource.
        resource: Resource,
        /// The caller's principal.
        principal: Principal,
    },
    /// Revocable resources cannot be reserved or become volumes.
    #[error("{0} is revocable")]
    Revocable(Resource),
    /// All resources must have the same provider.
    #[error("{0} has a different resource provider than the preceding resources")]
    OtherProvider(Resource),
    /// A volume's reservations cannot be changed.
    #[error("{0} is a persistent volume, whose reservations cannot be changed")]
    IsVolume(Resource),
    /// A volume cannot be unreserved.
    #[error("{0} cannot be unreserved directly. Please destroy the persistent volume first")]
    HoldsVolume(Resource),
    /// The resource does not fully describe a persistent volume.
    #[error("{0} does not describe a persistent volume")]
    NotVolume(Resource),
    /// Creating a shared volume requires `SHARED_RESOURCES`.
    #[error("{0} is shared, but the framework lacks the SHARED_RESOURCES capability")]
    NotCapable(Resource),
    /// The persistence id is in use.
    #[error(
        "Persistence ID '{id}' is not unique: role {role} already has a volume with that ID on this agent"
    )]
    VolumeExists {
        /// The persistence id.
        id: Arc<str>,
        /// The volume's role.
        role: Role,
    },
    /// The scheduler API cannot update reservations.
    #[error(
        "Reservation updates are not yet implemented for the scheduler API. Use the operator API"
    )]
    Rereserved,
    /// A reservation update's target differs from its source in more than reservations.
    #[error("{0} does not match the source resources of the reservation update")]
    OtherAmount(Resources),
    /// The added disk does not match the volume's source and reservations.
    #[error("{0} does not match the volume's disk and reservations")]
    OtherSpace(Resource),
    /// A volume must shrink by more than zero and less than its size.
    #[error("{volume} cannot shrink by {by}")]
    OtherSize {
        /// The volume.
        volume: Resource,
        /// The requested reduction, in MB.
        by: Scalar,
    },
    /// Shared, MOUNT and resource provider volumes cannot be resized.
    #[error("{0} cannot be resized: {1}")]
    Fixed(Resource, &'static str),
    /// The agent's offers would no longer fit into a journal entry.
    #[error(
        "the names, labels and principals of the agent's resources would exceed {AGENT_BYTES_MAX} bytes: use \
         fewer reservations and volumes, or shorter labels"
    )]
    TooMuch,
    /// The operation requires a resource provider, which is not supported.
    #[error("{0} needs a resource provider, and the agent has none")]
    Unsupported(&'static str),
    /// The agent lacks a capability that the operation requires.
    #[error("the agent does not have the capability {0}")]
    AgentNotCapable(&'static str),
    /// The caller is not authorized.
    #[error("{0}")]
    Unauthorized(Arc<str>),
    /// The operation id is in use.
    #[error("operation id {0} is in use")]
    IdInUse(OperationId),
    /// A role would exceed its quota limit.
    #[error("{0}")]
    PassesLimit(PassedLimit),
    /// The volume does not exist.
    #[error("Persistent volumes not found: {0}")]
    VolumeUnknown(Resource),
    /// A task or executor uses the volume.
    #[error("Persistent volumes in use: {0}")]
    VolumeInUse(Resource),
}
