//! What an instance of a service, or a task of a job, runs. Every format translates to this one model.
//!
//! These types are a stored format and part of the typed API. A new field needs a default that is left out of the
//! encoding, and a new feature level once the current one is released.

mod autoscale;
mod backing;
mod checks;
mod cluster_network;
mod compose;
mod container;
mod contents;
mod entrances;
mod equivalence;
mod failover;
mod lifecycle;
mod members;
mod network;
mod placement;
mod route;
mod storage;
mod units;

use std::collections::BTreeMap;

pub use autoscale::Autoscale;
pub use backing::{Backing, Medium, MountPoint};
pub use checks::{HealthCheck, PortReference, Probe, ReadinessCheck, Vantage};
pub use cluster_network::{CLUSTER_NETWORK, ClusterNetwork, PublishedPort, Transport};
pub use compose::{COPY_OF_LABEL, is_system_path};
pub use container::{
    Artifact, Command, Container, Image, Ipc, IpcMode, Limit, Limits, Linux, Resources, Runtime,
    Seccomp, Variable,
};
pub use container_model::{Flag, NODE_HOSTNAME, Parameter, expand};
pub use entrances::{Entrance, PROBED_PORTS_MAX};
pub use failover::Failover;
pub use lifecycle::{Hook, Lifecycle, Milestone, Pace, Prerequisite, Restart};
pub use members::Members;
pub use network::{NamedNetwork, Network, Port};
pub use placement::{Placement, Rule};
pub use route::{Route, RouteProtocol, Sticky};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
pub use storage::{
    Disk, ExternalVolume, File, FileMetadata, FileOwner, GroupVolume, Mount, MountSource, Volume,
};
pub use task_preparation::VolumeKind;
pub use units::{Amount, SECONDS_MAX, Seconds, is_default};

/// Keys and values that the scheduler does not interpret.
pub type Labels = BTreeMap<String, String>;

/// The containers of one instance, and what they share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Template {
    /// Exactly one, unless `pod` is set.
    pub containers: Vec<Container>,
    /// Launches the containers as one task group.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pod: Option<Box<Pod>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub network: Network,
    /// The persistent volumes. Each instance has its own, and stays on their agent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub volumes: Vec<Volume>,
    /// The requests that the ingress sends to it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub routes: Vec<Route>,
}

/// The executor of a task group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Pod {
    /// In addition to those of the containers.
    pub resources: Resources,
    #[serde(default, skip_serializing_if = "is_default")]
    pub labels: Labels,
    #[serde(default, skip_serializing_if = "is_default")]
    pub linux: Option<Linux>,
}

impl Template {
    /// Returns whether it has no container. Only a definition of journal format 5 has none, until it is converted.
    pub fn is_empty(&self) -> bool {
        self.containers.is_empty()
    }

    /// Returns whether any container has an [identity](Container::identity).
    pub fn has_identity(&self) -> bool {
        self.containers.iter().any(|container| container.identity)
    }

    /// Iterates over all ports, each with the position of its container.
    pub fn ports(&self) -> impl Iterator<Item = (usize, &Port)> {
        let containers = self.containers.iter().enumerate();
        containers.flat_map(|(index, it)| it.ports.iter().map(move |port| (index, port)))
    }

    /// Iterates over the group volumes that it mounts, with repetitions.
    pub fn group_volumes(&self) -> impl Iterator<Item = &GroupVolume> {
        let mounts = self.containers.iter().flat_map(|it| &it.mounts);
        mounts.filter_map(
            |it| if let MountSource::Group(it) = &it.source { Some(&**it) } else { None },
        )
    }

    /// Iterates over the group volumes that it mounts as writable or exclusive, with repetitions.
    pub fn written_volumes(&self) -> impl Iterator<Item = &GroupVolume> {
        let mounts = self.containers.iter().flat_map(|container| &container.mounts);
        mounts.filter_map(|mount| match &mount.source {
            MountSource::Group(volume) if volume.exclusive || !mount.read_only => Some(&**volume),
            _ => None,
        })
    }

    /// Returns whether it mounts the same group volume as exclusive.
    pub fn is_exclusive_on(&self, GroupVolume { group, name, .. }: &GroupVolume) -> bool {
        self.group_volumes().any(|own| own.exclusive && own.group == *group && own.name == *name)
    }

    /// Returns whether it mounts any group volume.
    pub fn has_group_volumes(&self) -> bool {
        self.group_volumes().next().is_some()
    }

    /// Returns whether it mounts an external or group volume that only one instance at a time may use.
    pub fn is_exclusive(&self) -> bool {
        let mut mounts = self.containers.iter().flat_map(|it| &it.mounts);
        mounts.any(|it| matches!(&it.source, MountSource::External(volume) if !volume.shared))
            || self.group_volumes().any(|it| it.exclusive)
    }

    /// Returns whether its network or its group volumes have a setting that concerns its project as a whole.
    pub fn has_project_settings(&self) -> bool {
        self.network.cluster().is_some_and(|network| {
            network.private || !network.shared.is_empty() || !network.exposed.is_empty()
        }) || self.group_volumes().any(|volume| volume.kind.is_some() || !volume.prunes.is_empty())
    }

    /// Returns whether it has hooks, or joins the network namespace of a service.
    pub fn has_hooks_or_joins(&self) -> bool {
        self.network.joined().is_some()
            || self.containers.iter().any(|it| !it.post_start.is_empty() || !it.pre_stop.is_empty())
    }

    /// Returns a copy without the labels of its containers and its pod.
    #[must_use]
    pub fn without_labels(&self) -> Self {
        let mut copy = self.clone();
        copy.containers.iter_mut().for_each(|it| it.labels.clear());
        copy.pod.iter_mut().for_each(|it| it.labels.clear());
        copy
    }

    /// Returns the stored form.
    #[expect(clippy::missing_panics_doc, reason = "writing to memory cannot fail")]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        rmp_serde::encode::write_named(&mut bytes, self).expect("writing to memory cannot fail");
        bytes
    }
}
