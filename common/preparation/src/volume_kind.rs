//! What a group volume is for. Only this file derives that from a name, for the volumes whose record lacks it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::replica::ANONYMOUS_SUFFIX;

/// What a group volume stands for in a Compose file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum VolumeKind {
    Named,
    /// A named volume that outlasts its project.
    External,
    /// A directory of the client.
    Directory,
    /// A single file of the client.
    File,
    /// An empty volume that keeps services on the agent of their host paths.
    Anchor,
    /// Data without a name in the file. The origin of a replica's data is the id of its service.
    Anonymous,
    /// An empty volume that stands for the host path in its origin. Backups and restores use that path instead.
    HostPath,
}

impl VolumeKind {
    /// Starts the name of an anchor.
    pub const ANCHOR_PREFIX: &str = "host-paths";
    /// Starts the name of the empty anonymous volume that keeps the users of a tmpfs on one agent.
    pub const TMPFS_PREFIX: &str = "tmpfs";
    /// Starts the origin of an external volume.
    pub const EXTERNAL_PREFIX: &str = "external:";

    /// Returns the end of a new volume's name.
    pub fn suffix(self) -> &'static str {
        match self {
            Self::Named | Self::External => "",
            Self::Directory | Self::Anchor => ".bind",
            Self::File => "--file.bind",
            Self::Anonymous => ANONYMOUS_SUFFIX,
            Self::HostPath => ".host",
        }
    }

    /// Returns whether a volume of this kind only keeps the users of a tmpfs together.
    pub fn joins_tmpfs(self, name: &str) -> bool {
        self == Self::Anonymous && name.strip_suffix(ANONYMOUS_SUFFIX) == Some(Self::TMPFS_PREFIX)
    }

    /// Returns whether an instance's volume with this name and size in MB only keeps it on its agent.
    pub fn anchors_instance(name: &str, megabytes: f64) -> bool {
        name == Self::ANCHOR_PREFIX && megabytes <= 1.0
    }

    /// Returns whether it stands for a path of the client.
    pub fn is_local_path(self) -> bool {
        matches!(self, Self::Directory | Self::File)
    }

    /// Derives the kind of a volume that has no record of it, as after a restore.
    pub fn of_unrecorded(name: &str, origin: Option<&str>) -> Self {
        if origin.is_some_and(|origin| origin.starts_with(Self::EXTERNAL_PREFIX)) {
            return Self::External;
        } else if name.starts_with(Self::ANCHOR_PREFIX) && name.ends_with(Self::Anchor.suffix()) {
            return Self::Anchor;
        }
        let mut kinds = [Self::File, Self::Directory, Self::Anonymous].into_iter();
        kinds.find(|kind| name.ends_with(kind.suffix())).unwrap_or(Self::Named)
    }
}
