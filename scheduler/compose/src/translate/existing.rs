//! What a project already has on the cluster.

use std::collections::BTreeMap;
use std::path::Path;

use scheduler_core::template::{Mount, Resources, Template, VolumeKind};

/// The volumes and the deployed mounts of a project.
#[derive(Clone, Debug, Default)]
pub struct Existing {
    /// The origin of each group volume, by its name. It is absent if none was recorded.
    pub volumes: BTreeMap<String, Option<String>>,
    /// The kinds of those volumes whose records have one.
    pub kinds: BTreeMap<String, VolumeKind>,
    /// Where services have, or had, the files of their host paths.
    pub homes: Vec<Home>,
    /// The hostname of each group volume's agent, as far as it is known.
    pub hosts: BTreeMap<String, String>,
    /// Whether the cluster network is known to be unencrypted.
    pub sends_plaintext: bool,
    /// By the id of the service, or the name of the job.
    pub(super) workloads: BTreeMap<String, Deployed>,
}

/// The hosts on which a service has written to host paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Home {
    /// The service's id.
    pub service: String,
    /// Empty if they are unknown.
    pub paths: Vec<String>,
    /// A hostname for each instance.
    pub hosts: Vec<String>,
    /// The `homes` in the lifecycle of a deployed service.
    pub declared: Option<Vec<String>>,
}

/// The current definition of a service or job.
#[derive(Clone, Debug)]
pub(super) struct Deployed {
    pub(super) mounts: Vec<Mount>,
    pub(super) resources: Resources,
    /// The hostname of one of its instances.
    pub(super) host: Option<String>,
    /// Its networks, if other projects can connect to it.
    pub(super) open_segments: Option<Vec<String>>,
}

/// The storage that the source of a bind mount stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Backing {
    /// A path on the agent.
    Host,
    /// A local path, with the name that its volume has or would get.
    Local(String),
    /// A local path that may be new, or that of an `existing` volume from another directory.
    Ambiguous { existing: String, new: String },
}

impl Existing {
    /// Starts with the origin of each group volume.
    pub fn new(volumes: BTreeMap<String, Option<String>>) -> Self {
        Self { volumes, ..Self::default() }
    }

    /// Adds a service or job, with the hostname of one of its instances.
    pub fn add(&mut self, id: &str, template: &Template, host: Option<&str>) {
        let mounts = template.containers.iter().flat_map(|it| it.mounts.clone()).collect();
        let host = host.filter(|it| !it.is_empty()).map(str::to_owned);
        let resources = template.containers.first().map_or_default(|it| it.resources);
        let open = template.network.cluster().filter(|it| !it.private && !it.internal);
        let open_segments = open.map(|it| it.segments.clone());
        self.workloads.insert(id.into(), Deployed { mounts, resources, host, open_segments });
    }

    /// Returns the deployed mount of a service or job at a path.
    pub fn mount(&self, id: &str, path: &str) -> Option<&Mount> {
        self.workloads.get(id)?.mount(path)
    }

    /// Returns what a volume is for, if it exists.
    pub fn kind(&self, name: &str) -> Option<VolumeKind> {
        let origin = self.volumes.get(name)?.as_deref();
        Some(
            self.kinds
                .get(name)
                .copied()
                .unwrap_or_else(|| VolumeKind::of_unrecorded(name, origin)),
        )
    }

    pub(super) fn origin(&self, name: &str) -> Option<&str> {
        self.volumes.get(name)?.as_deref()
    }

    /// Iterates over the names of the volumes with an origin.
    pub(super) fn with_origin<'a>(&'a self, origin: &'a str) -> impl Iterator<Item = &'a String> {
        self.volumes
            .iter()
            .filter(move |(_, it)| it.as_deref() == Some(origin))
            .map(|(name, _)| name)
    }
}

impl Deployed {
    pub(super) fn mount(&self, path: &str) -> Option<&Mount> {
        self.mounts.iter().find(|it| Path::new(&it.path) == Path::new(path))
    }
}
