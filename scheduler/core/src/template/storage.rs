//! Volumes, and their mounts in a container.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::VolumeKind;
use super::placement::Rule;
use super::units::is_default;

const DERIVED_NAME_BYTES_MAX: usize = 63;

/// A persistent volume on the agent. It appears in the sandbox under its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Volume {
    pub name: String,
    /// In MB. A `mount` disk is used whole, and must be at least this large.
    pub size: u64,
    /// The size of the largest acceptable `mount` disk.
    #[serde(default, skip_serializing_if = "is_default")]
    pub max_size: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub disk: Disk,
    /// `LIKE` and `UNLIKE` on the field `path`, the root of a `path` or `mount` disk.
    #[serde(default, skip_serializing_if = "is_default")]
    pub constraints: Vec<Rule>,
}

impl Volume {
    /// Derives the name of a volume from the absolute path that it is mounted at: `/var/lib/db` becomes `var-lib-db`.
    pub fn name_for(path: &str) -> String {
        let words = path.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
        let name = words.filter(|it| !it.is_empty()).collect::<Vec<_>>().join("-");
        if (1..=DERIVED_NAME_BYTES_MAX).contains(&name.len()) {
            return name;
        }
        let hash = blake3::hash(path.as_bytes()).to_hex();
        format!("{}{}", &name[..name.len().min(DERIVED_NAME_BYTES_MAX - 8)], &hash[..8])
    }
}

impl Mount {
    /// Returns whether it shows a persistent volume, or a directory in it.
    pub fn shows(&self, volume: &Volume) -> bool {
        match &self.source {
            MountSource::Host(path) | MountSource::Volume(path) => {
                path.trim_start_matches("./").split('/').next() == Some(&*volume.name)
            }
            MountSource::Scratch(_)
            | MountSource::Secret(_)
            | MountSource::File(_)
            | MountSource::Directory(_)
            | MountSource::External(_)
            | MountSource::Group(_) => false,
        }
    }
}

/// The kind of disk that a volume is created on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Disk {
    #[default]
    Root,
    Path,
    Mount,
}

/// A file or directory in a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Mount {
    /// Absolute, or relative to the sandbox.
    pub path: String,
    pub source: MountSource,
    #[serde(default, skip_serializing_if = "is_default")]
    pub read_only: bool,
    /// The permission bits of a stored secret or a single file, as a number. The defaults are 0o444 and 0o644.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mode: Option<u32>,
    /// The owner of a secret or a single file.
    #[serde(default, skip_serializing_if = "is_default")]
    pub owner: Option<FileOwner>,
}

/// The numeric ids of a file's user and group. Each defaults to that of the container's user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FileOwner {
    #[serde(skip_serializing_if = "is_default")]
    pub uid: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    pub gid: Option<u32>,
}

/// What a [`Mount`] shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum MountSource {
    /// A path on the agent or, if it is relative, in the sandbox.
    Host(String),
    /// One of the template's persistent volumes.
    Volume(String),
    /// A directory with this name that the containers of a pod share while it runs.
    Scratch(String),
    /// A read-only file with the value of a secret.
    Secret(String),
    /// A read-only file that was uploaded, by the SHA-256 hash of its content.
    File(String),
    /// Uploaded files, by their relative paths. Only files with metadata can be writable, as each container's own copy.
    Directory(BTreeMap<String, File>),
    External(ExternalVolume),
    Group(Box<GroupVolume>),
}

/// A persistent volume that the services and jobs of a group share. They all run on its agent, and it outlasts them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GroupVolume {
    /// The id of the group that the service or job is directly in.
    pub group: String,
    pub name: String,
    /// The disk space in MB that is reserved when the volume is created. It is no limit.
    pub size: u64,
    /// Whether the service has at most one instance, which stops before its successor starts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub exclusive: bool,
    /// Whether several instances of the service may write to it at a time. Without it, the only instance is `exclusive`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shared: bool,
    /// Whether the volume starts with `seed`, instead of the image's files at its path.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_copy: bool,
    /// The uploaded files that a new volume starts with, by their relative paths. If they have metadata, later changes
    /// to them are merged into the volume.
    #[serde(default, skip_serializing_if = "is_default")]
    pub seed: BTreeMap<String, File>,
    /// Identifies the client's directory that `seed` was read from. A merge deletes only files that an earlier seed with
    /// the same value had.
    #[serde(default, skip_serializing_if = "is_default")]
    pub checkout: Option<String>,
    /// Patterns such as `*.html` or `docs/**`. A merge deletes the matching files that an earlier seed had and `seed` lacks, unless a
    /// container has changed them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub prunes: Vec<String>,
    /// What a new volume is for. The list of volumes returns it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kind: Option<VolumeKind>,
    /// The file or directory in the volume that is mounted, instead of all of it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub subpath: Option<String>,
    /// What a new volume stands for, such as a client's directory. The list of volumes returns it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub origin: Option<String>,
    /// The hostname of the agent that a new volume is created on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub host: Option<String>,
}

impl GroupVolume {
    /// Returns what it is for. A definition may leave that to the name.
    pub fn kind(&self) -> VolumeKind {
        self.kind.unwrap_or_else(|| VolumeKind::of_unrecorded(&self.name, self.origin.as_deref()))
    }
}

/// An uploaded file in a directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct File {
    /// The SHA-256 hash of its content, in lowercase hexadecimal. A directory and a symlink have none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub digest: String,
    /// The permission bits, as a number.
    pub mode: u32,
    /// If one file has it, all do, every directory is listed, and the empty path is the mounted directory or file itself.
    #[serde(default, skip_serializing_if = "is_default")]
    pub metadata: Option<FileMetadata>,
}

/// The attributes of an uploaded file, directory or symlink.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FileMetadata {
    pub uid: u32,
    pub gid: u32,
    /// In seconds since 1970.
    pub mtime: u32,
    /// The target of a symlink.
    #[serde(default, skip_serializing_if = "is_default")]
    pub link: Option<String>,
}

impl File {
    /// Returns the target of a symlink.
    pub fn link(&self) -> Option<&str> {
        self.metadata.as_ref()?.link.as_deref()
    }

    /// Returns whether it is neither a regular file nor a symlink.
    pub fn is_directory(&self) -> bool {
        self.digest.is_empty() && self.link().is_none()
    }
}

/// A volume of a Docker volume plugin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExternalVolume {
    pub name: String,
    pub driver: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: BTreeMap<String, String>,
    /// In the driver's unit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub size: Option<u64>,
    /// Whether several instances may use it at a time.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shared: bool,
}
