//! Converts the stored form of a volume record, which describes the reservation as an instance without tasks.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use statemachine::{Principal, Role};

use super::volume_names::identify;
use crate::model::{Instance, LastUse, Path, StopCause, Stopping, VolumeOwner, VolumeRecord};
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
        // The form requires a version, and has further fields of an instance. No release reads those.
        let stopping =
            self.last_use.is_surplus.then(|| Stopping::new(StopCause::Surplus, self.since));
        let stored = StoredRecord {
            service: self.service.clone(),
            owner: self.principal.clone(),
            role: self.role.clone(),
            volumes: self.volumes.clone(),
            instance: Instance { stopping, is_adopted: self.is_found, ..self.instance(self.since) },
            is_found: self.is_found,
            is_discarded: self.is_discarded,
            is_group: self.owner == VolumeOwner::Group,
            origin: self.origin.clone(),
            kind: self.stated_kind,
        };
        stored.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for VolumeRecord {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = StoredRecord::deserialize(deserializer)?;
        Ok(identify(Self {
            last_use: LastUse::of(&stored.instance),
            id: stored.instance.id,
            owner: if stored.is_group { VolumeOwner::Group } else { VolumeOwner::Service },
            service: stored.service,
            index: stored.instance.index,
            principal: stored.owner,
            role: stored.role,
            volumes: stored.volumes,
            kind: VolumeKind::Named,
            stated_kind: stored.kind,
            replica: None,
            origin: stored.origin,
            agent: stored.instance.agent,
            labels: stored.instance.reservation,
            home: stored.instance.home,
            since: stored.instance.launched_at,
            is_found: stored.is_found,
            is_discarded: stored.is_discarded,
        }))
    }
}

#[cfg(test)]
mod tests {
    use statemachine::{AgentId, Time};

    use super::*;
    use crate::model::{Replica, Uuid};
    use crate::testing::path;

    fn stored(instance: Instance, name: &str, is_group: bool) -> StoredRecord {
        StoredRecord {
            service: path("shop"),
            owner: None,
            role: "svc".into(),
            volumes: vec![name.into()],
            instance,
            is_found: false,
            is_discarded: false,
            is_group,
            origin: None,
            kind: None,
        }
    }

    fn decoded(value: &impl Serialize) -> VolumeRecord {
        rmp_serde::from_slice(&rmp_serde::to_vec_named(value).expect("bytes")).expect("a record")
    }

    #[test]
    fn a_record_keeps_only_what_the_next_instance_continues_with() {
        let id = Uuid::new(1, Time(2));
        let next = Instance {
            incarnation: 7,
            ports: vec![31_000],
            replica: Some(Replica::new(Uuid::new(3, Time(2)), 1, Time(2))),
            reservation: Some("labels".into()),
            index: Some(4),
            home: Some("host2".into()),
            ..Instance::new(id, AgentId(1), Time(9), Time(5))
        };
        let former = Instance {
            version: Time(3),
            stopping: Some(Stopping::new(StopCause::Surplus, Time(6))),
            is_gated: true,
            network_of: Some("vpn".into()),
            ..next.clone()
        };
        let record = decoded(&stored(former, "data", false));
        assert!(record.last_use.is_surplus);
        assert_eq!(record.instance(Time(9)), next);
        assert_eq!(decoded(&record), record);
    }

    #[test]
    fn a_record_without_a_kind_is_identified_when_it_is_read() {
        let id = Uuid::new(1, Time(2));
        let of_replica = Replica::new(id, 2, Time(2)).volume_name(&path("shop/my-db"));
        let of_other =
            Replica::new(Uuid::new(8, Time(2)), 2, Time(2)).volume_name(&path("shop/db"));
        for (name, is_group, stated, kind, replica) in [
            ("data", true, None, VolumeKind::Named, None),
            ("site.bind", true, None, VolumeKind::Directory, None),
            ("site.bind", true, Some(VolumeKind::Named), VolumeKind::Named, None),
            ("site.bind", false, None, VolumeKind::Named, None),
            ("host-paths.db.bind", true, None, VolumeKind::Anchor, None),
            (of_replica.as_str(), true, None, VolumeKind::Anonymous, Some((path("shop/my-db"), 2))),
            (of_other.as_str(), true, None, VolumeKind::Anonymous, None),
        ] {
            let instance = Instance::new(id, AgentId(1), Time(5), Time(5));
            let old = StoredRecord { kind: stated, ..stored(instance, name, is_group) };
            let record = decoded(&old);
            assert_eq!((record.kind, &record.replica), (kind, &replica), "{name}");
            let bytes = [rmp_serde::to_vec_named(&record), rmp_serde::to_vec_named(&old)];
            let [again, original] = bytes.map(|it| it.expect("bytes"));
            assert_eq!(again, original, "{name}");
        }
    }
}
