//! Resource types and their arithmetic.

mod algebra;
mod list;
mod quantities;
mod ranges;
mod reservation;
mod scalar;
mod size;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::id::{Principal, Role};
use super::shared;
use list::List;

pub use quantities::{Quantities, amount_of};
pub use ranges::Ranges;
pub use scalar::Scalar;
pub use size::AGENT_BYTES_MAX;

/// A resource name. The common names need no allocation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Name {
    /// CPU shares.
    Cpus,
    /// Memory, in MB.
    Mem,
    /// Disk space, in MB.
    Disk,
    /// Whole GPUs.
    Gpus,
    /// Network ports, as ranges.
    Ports,
    /// A custom resource.
    Other(Arc<str>),
}

impl Name {
    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Cpus => "cpus",
            Self::Mem => "mem",
            Self::Disk => "disk",
            Self::Gpus => "gpus",
            Self::Ports => "ports",
            Self::Other(name) => name,
        }
    }
}

impl From<&str> for Name {
    fn from(name: &str) -> Self {
        match name {
            "cpus" => Self::Cpus,
            "mem" => Self::Mem,
            "disk" => Self::Disk,
            "gpus" => Self::Gpus,
            "ports" => Self::Ports,
            other => Self::Other(other.into()),
        }
    }
}

impl Serialize for Name {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        shared::text(deserializer)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The amount of a resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Value {
    /// A quantity with three decimals.
    #[serde(rename = "s")]
    Scalar(Scalar),
    /// Disjoint, ascending, coalesced ranges.
    #[serde(rename = "r")]
    Ranges(Ranges),
    /// Distinct items.
    #[serde(rename = "i")]
    Set(BTreeSet<Arc<str>>),
}

/// The origin of a reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ReservationKind {
    /// Configured by the agent's flags. It cannot be unreserved.
    #[serde(rename = "s")]
    Static,
    /// Created by RESERVE.
    #[serde(rename = "d")]
    Dynamic,
}

/// One entry of a reservation stack.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reservation {
    /// Static or dynamic.
    #[serde(rename = "k")]
    pub kind: ReservationKind,
    /// The role that the resource is reserved for.
    #[serde(rename = "r")]
    pub role: Role,
    /// The principal that made the reservation.
    #[serde(rename = "p", default, skip_serializing_if = "Option::is_none")]
    pub principal: Option<Principal>,
    /// The labels, an encoded v1 `Labels`; empty for none.
    #[serde(rename = "l", default, skip_serializing_if = "Bytes::is_empty")]
    pub labels: Bytes,
}

/// A disk resource's source and volume (v1 `Resource.DiskInfo`).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Disk {
    /// The source; none for the agent's root disk.
    #[serde(rename = "s", default, skip_serializing_if = "Option::is_none")]
    pub source: Option<DiskSource>,
    /// Set for a persistent volume.
    #[serde(rename = "p", default, skip_serializing_if = "Option::is_none")]
    pub persistence: Option<Persistence>,
    /// How the volume is mounted, an encoded v1 `Volume`; empty for none.
    #[serde(rename = "v", default, skip_serializing_if = "Bytes::is_empty")]
    pub volume: Bytes,
}

/// Volumes compare by source and id. Each task may choose its own mount point, and need not repeat the creator's
/// principal.
impl Ord for Disk {
    fn cmp(&self, other: &Self) -> Ordering {
        let id = |disk: &'_ Self| disk.persistence.as_ref().map(|it| Arc::clone(&it.id));
        self.source.cmp(&other.source).then_with(|| id(self).cmp(&id(other)))
    }
}

impl PartialOrd for Disk {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Disk {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Disk {}

/// A persistent volume's identity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Persistence {
    /// The id, unique per role and agent.
    #[serde(rename = "i")]
    pub id: Arc<str>,
    /// The principal that created the volume.
    #[serde(rename = "p", default, skip_serializing_if = "Option::is_none")]
    pub principal: Option<Principal>,
}

/// A disk's source (v1 `Resource.DiskInfo.Source`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DiskSource {
    /// PATH, MOUNT, BLOCK or RAW.
    #[serde(rename = "k")]
    pub kind: DiskKind,
    /// The encoded v1 `Source`. Equal sources have equal bytes.
    #[serde(rename = "b")]
    pub payload: Bytes,
}

/// The kinds of disk source. MOUNT, BLOCK, and RAW with an id are indivisible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DiskKind {
    /// A directory.
    #[serde(rename = "p")]
    Path,
    /// A whole mounted file system.
    #[serde(rename = "m")]
    Mount,
    /// A block device.
    #[serde(rename = "b")]
    Block,
    /// Raw capacity of a storage provider.
    #[serde(rename = "r")]
    Raw,
    /// Raw capacity that has an id at its storage provider, and is therefore indivisible.
    #[serde(rename = "i")]
    RawWithId,
}

impl DiskKind {
    /// Returns whether a disk of this kind can only be allocated whole.
    fn is_indivisible(self) -> bool {
        matches!(self, Self::Mount | Self::Block | Self::RawWithId)
    }
}

/// One resource, without its allocation role: an offer, task or executor has one role for all of its resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resource {
    /// The name.
    #[serde(rename = "n")]
    pub name: Name,
    /// The amount.
    #[serde(rename = "v")]
    pub value: Value,
    /// The reservation stack, innermost last; empty if unreserved.
    #[serde(rename = "r", default, skip_serializing_if = "<[Reservation]>::is_empty")]
    pub reservations: Arc<[Reservation]>,
    /// Set for a disk resource with a source or a volume.
    #[serde(rename = "d", default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<Arc<Disk>>,
    /// The resource provider.
    #[serde(rename = "p", default, skip_serializing_if = "Option::is_none")]
    pub provider: Option<Arc<str>>,
    /// Whether several tasks can use it at once (persistent volumes only).
    #[serde(rename = "s", default, skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
    /// Whether it can be preempted.
    #[serde(rename = "x", default, skip_serializing_if = "std::ops::Not::not")]
    pub revocable: bool,
}

/// A sum of resources in normal form: sorted by kind, merged where possible, and without empty entries. Equal sums
/// compare and encode equally. Clones are copy-on-write, so one sum passes cheaply from agent to offer to task.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "Vec<Resource>")]
pub struct Resources(List);
