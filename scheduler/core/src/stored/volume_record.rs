//! Converts the stored form of a volume record, which describes the reservation as an instance without tasks.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use statemachine::{Principal, Role};

use crate::model::{Instance, LastLaunch, Path, VolumeOwner, VolumeRecord};
use crate::template::{VolumeKind, is_default};

#[derive(Serialize, Deserialize)]
struct StoredRecord {
    service: Path,
    owner: Option<Principal>,
    role: Role,
    volumes: Vec<Arc<str>>,
    instance: Instance,
    is_found: bool,
    is_discarded: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    is_group: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    origin: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    kind: Option<VolumeKind>,
}

impl Serialize for VolumeRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let stored = StoredRecord {
            service: self.service.clone(),
            owner: self.principal.clone(),
            role: self.role.clone(),
            volumes: self.volumes.clone(),
            instance: self.to_instance(),
            is_found: self.is_found,
            is_discarded: self.is_discarded,
            is_group: self.owner == VolumeOwner::Group,
            origin: self.origin.clone(),
            kind: self.kind,
        };
        stored.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for VolumeRecord {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = StoredRecord::deserialize(deserializer)?;
        Ok(Self {
            last_launch: LastLaunch::of(&stored.instance),
            id: stored.instance.id,
            owner: if stored.is_group { VolumeOwner::Group } else { VolumeOwner::Service },
            service: stored.service,
            index: stored.instance.index,
            principal: stored.owner,
            role: stored.role,
            volumes: stored.volumes,
            kind: stored.kind,
            origin: stored.origin,
            agent: stored.instance.agent,
            labels: stored.instance.reservation,
            home: stored.instance.home,
            since: stored.instance.launched_at,
            is_found: stored.is_found,
            is_discarded: stored.is_discarded,
        })
    }
}
