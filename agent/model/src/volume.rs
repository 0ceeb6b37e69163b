//! Identity of persistent volumes and of the disks that hold them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use protocol::v1;
use protocol::v1::resource::disk_info::source::Type;
use serde::{Deserialize, Serialize};

use crate::container_id;

/// The parent of a disk's volumes. See `VolumePath::directory`.
pub const ROLES: &str = "volumes/roles";

/// One persistent volume of the agent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Volume {
    pub role: String,
    pub id: String,
    pub disk: DiskSource,
}

impl Volume {
    /// Returns the volume of a resource, if it is one and its role and id are valid path components.
    pub fn of(resource: &v1::Resource) -> Option<Self> {
        let mut resource = resource.clone();
        protocol::resource::upgrade(&mut resource);
        let role = resource.reservations.last().and_then(|reservation| reservation.role.clone())?;
        let persistence = resource.disk.as_ref()?.persistence.as_ref()?;
        let is_safe =
            container_id::is_name(&persistence.id) && role.split('/').all(container_id::is_name);
        let disk = DiskSource::of(&resource)?;
        is_safe.then(|| Self { role, id: persistence.id.clone(), disk })
    }

    /// Returns the volume's path relative to the disk's `volumes` directory.
    pub fn place(&self) -> PathBuf {
        // Slashes in a role must not create directories that another role could share.
        let role = self.role.replace('/', " ");
        Path::new("roles").join(role).join(&self.id)
    }
}

/// The disk that holds a volume. Paths may be relative to the work directory.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DiskSource {
    /// The root of a PATH disk, which has many volumes, or the work directory itself.
    Shared(PathBuf),
    /// The root of a MOUNT disk, which holds a single volume.
    Whole(PathBuf),
}

impl DiskSource {
    /// Returns the disk of a resource, if it can hold volumes.
    pub fn of(resource: &v1::Resource) -> Option<Self> {
        let source = resource.disk.as_ref().and_then(|disk| disk.source.as_ref());
        let Some(source) = source else { return Some(Self::Shared(PathBuf::new())) };
        match source.r#type() {
            Type::Path => {
                let root = source.path.as_ref().and_then(|path| path.root.as_ref());
                Some(Self::Shared(root.map_or_default(PathBuf::from)))
            }
            Type::Mount => {
                let root = source.mount.as_ref().and_then(|mount| mount.root.as_ref());
                root.filter(|root| !root.is_empty()).map(|root| Self::Whole(root.into()))
            }
            Type::Unknown | Type::Block | Type::Raw => None,
        }
    }

    /// Returns whether this is the work directory's disk, which is always present.
    pub fn is_work_dirs(&self) -> bool {
        matches!(self, Self::Shared(root) if root.as_os_str().is_empty())
    }
}

/// Volumes, each with the index of the directive that created it.
pub type VolumeGenerations = BTreeMap<Volume, u64>;
