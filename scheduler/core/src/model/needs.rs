//! What one instance requires of an agent.

use std::fmt;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use statemachine::Role;

use statemachine::resources::{Name, Scalar};

use crate::pattern::Pattern;

/// The role of a stateful service that would otherwise have `*`, for which nothing can be reserved.
pub const STATEFUL_ROLE: &str = "marathon";

/// The resource from which agents derive a container's rate limits, in Mbit/s.
pub static BANDWIDTH: LazyLock<Name> = LazyLock::new(|| Name::Other("network_bandwidth".into()));

/// The resources and constraints of one instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Needs {
    /// The role that the resources are allocated to.
    pub role: Role,
    /// Whether unreserved resources may be used.
    pub accepts_unreserved: bool,
    /// Whether resources that are reserved for the role may be used.
    pub accepts_reserved: bool,
    /// The resources of each task; at least one.
    pub tasks: Vec<Amounts>,
    /// The resources of the executor, if the tasks have one.
    pub executor: Option<Amounts>,
    /// The host ports.
    pub ports: Vec<Port>,
    /// The persistent volumes. They belong to the executor if there is one, and otherwise to the first task.
    pub volumes: Vec<Volume>,
    /// The placement constraints, which must all hold.
    pub constraints: Vec<Constraint>,
    /// The fields over whose values instances are spread if possible.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub preferences: Vec<Field>,
}

impl Needs {
    /// Creates empty needs that may use all resources of a role.
    pub(crate) fn of_role(role: Role) -> Self {
        Self {
            role,
            accepts_unreserved: true,
            accepts_reserved: true,
            tasks: vec![Amounts::default()],
            executor: None,
            ports: Vec::new(),
            volumes: Vec::new(),
            constraints: Vec::new(),
            preferences: Vec::new(),
        }
    }

    /// Returns whether instances reserve their resources and stay on one agent.
    pub fn is_stateful(&self) -> bool {
        !self.volumes.is_empty()
    }

    /// Returns whether instances that satisfy these needs can stay under `other`. A preference may be
    /// stored as `GROUP_BY`.
    pub fn runs_like(&self, other: &Self) -> bool {
        let required = |needs: &Self| {
            let mut needs = Self { preferences: Vec::new(), ..needs.clone() };
            let is_preferred =
                |field| self.preferences.contains(&field) || other.preferences.contains(&field);
            needs.constraints.retain(|rule| {
                rule.operator != Operator::GroupBy(0) || !is_preferred(rule.field.clone())
            });
            needs
        };
        self == other || required(self) == required(other)
    }

    /// Iterates over the preferences that group agents. Instances are spread over the agents of a group in any case.
    pub(crate) fn groupings(&self) -> impl Iterator<Item = &Field> {
        self.preferences.iter().take_while(|field| **field != Field::Hostname)
    }

    /// Returns the role that its new volumes are reserved for.
    pub(crate) fn volume_role(&self) -> Role {
        if &*self.role == "*" { STATEFUL_ROLE.into() } else { self.role.clone() }
    }

    /// Sums the tasks and the executor, without the volumes.
    pub fn total(&self) -> Amounts {
        self.tasks.iter().chain(&self.executor).fold(Amounts::default(), |sum, it| Amounts {
            cpus: Scalar(sum.cpus.0.saturating_add(it.cpus.0)),
            mem: Scalar(sum.mem.0.saturating_add(it.mem.0)),
            disk: Scalar(sum.disk.0.saturating_add(it.disk.0)),
            gpus: Scalar(sum.gpus.0.saturating_add(it.gpus.0)),
            bandwidth: Scalar(sum.bandwidth.0.saturating_add(it.bandwidth.0)),
        })
    }
}

/// Scalar resources. Memory and disk are in MB.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amounts {
    pub cpus: Scalar,
    pub mem: Scalar,
    pub disk: Scalar,
    pub gpus: Scalar,
    #[serde(default, skip_serializing_if = "crate::template::is_default")]
    pub bandwidth: Scalar,
}

impl Amounts {
    /// Iterates over the amounts that are not zero.
    pub fn named(self) -> impl Iterator<Item = (Name, Scalar)> {
        let all = [
            (Name::Cpus, self.cpus),
            (Name::Mem, self.mem),
            (Name::Disk, self.disk),
            (Name::Gpus, self.gpus),
        ];
        let bandwidth = (self.bandwidth.0 > 0 && !crate::planted("BandwidthIgnored"))
            .then(|| (BANDWIDTH.clone(), self.bandwidth));
        all.into_iter().filter(|(_, amount)| amount.0 > 0).chain(bandwidth)
    }
}

/// A host port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Port {
    /// The position in [`Needs::tasks`] of the task that uses it.
    pub task: usize,
    /// The required number; any free port if `None`.
    pub fixed: Option<u16>,
}

/// A persistent volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// Distinguishes the volume within its instance. It is part of the persistence id.
    pub name: Arc<str>,
    /// The size in MB. A MOUNT disk is used whole, and must be at least this large.
    pub size: Scalar,
    /// The size of the largest acceptable MOUNT disk.
    pub max_size: Option<Scalar>,
    pub disk: DiskType,
    /// The encoded v1 `Volume`, which has the container path.
    pub mount: Bytes,
    /// The conditions on the root of a PATH or MOUNT disk: `Like` and `Unlike`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub roots: Vec<Operator>,
}

/// The kind of disk that a volume is created on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskType {
    Root,
    Path,
    Mount,
}

/// A placement constraint with Marathon's semantics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    pub field: Field,
    pub operator: Operator,
}

/// A property of an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Field {
    Hostname,
    Region,
    Zone,
    Attribute(Arc<str>),
    /// `master` on the host of a master, and otherwise `agent`.
    Role,
}

/// A condition on a [`Field`]. An agent without the field satisfies only `Unlike`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operator {
    /// At most this many instances per value. UNIQUE is `MaxPer(1)`.
    MaxPer(u32),
    /// All instances have the value of the first.
    Cluster,
    /// Instances are spread evenly over at least this many values.
    GroupBy(u32),
    /// The value is this text.
    Is(Arc<str>),
    /// The whole value matches.
    Like(Pattern),
    /// The whole value does not match.
    Unlike(Pattern),
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match &self.field {
            Field::Hostname => "hostname",
            Field::Region => "@region",
            Field::Zone => "@zone",
            Field::Role => "@role",
            Field::Attribute(name) => name,
        })?;
        match &self.operator {
            Operator::MaxPer(1) => f.write_str(":UNIQUE"),
            Operator::MaxPer(count) => write!(f, ":MAX_PER:{count}"),
            Operator::Cluster => f.write_str(":CLUSTER"),
            Operator::GroupBy(0) => f.write_str(":GROUP_BY"),
            Operator::GroupBy(count) => write!(f, ":GROUP_BY:{count}"),
            Operator::Is(value) => write!(f, ":IS:{value}"),
            Operator::Like(pattern) => write!(f, ":LIKE:{}", pattern.as_str()),
            Operator::Unlike(pattern) => write!(f, ":UNLIKE:{}", pattern.as_str()),
        }
    }
}
