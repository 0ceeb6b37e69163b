//! The record of persistent volumes, whatever they belong to.

use std::sync::Arc;

use bytes::Bytes;
use statemachine::{AgentId, Principal, Role, Time};

use super::id::{Path, Uuid};
use super::instance::{Instance, StopCause};
use super::needs::Needs;
use super::replica::Replica;
use crate::template::VolumeKind;

/// The volumes of one reservation. The module `stored` has its stored form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeRecord {
    /// Identifies the reservation. An instance or a replica has the id of its reservation.
    pub id: Uuid,
    pub owner: VolumeOwner,
    /// The id of the service or group.
    pub service: Path,
    /// The index of the instance that has or had them.
    pub index: Option<u32>,
    pub principal: Option<Principal>,
    pub role: Role,
    /// The names of the volumes.
    pub volumes: Vec<Arc<str>>,
    /// What they are for. Only a group volume can be other than named.
    pub kind: VolumeKind,
    /// The kind in the definition that created a group volume. Without one, `kind` was imported from the name.
    pub stated_kind: Option<VolumeKind>,
    /// The service and the number of the replica whose anonymous volumes a group volume has.
    pub replica: Option<(Path, u32)>,
    /// What a group volume stands for, from the definition that created it.
    pub origin: Option<String>,
    /// The agent that has them, or that had them last.
    pub agent: AgentId,
    /// The encoded labels of the reservation, once it exists.
    pub labels: Option<Bytes>,
    /// See [`Place::home`].
    pub home: Option<Arc<str>>,
    /// When a group volume was created, or an instance last launched.
    pub since: Time,
    /// Whether they were found on an agent. Such volumes keep the rest of their reservation.
    pub is_found: bool,
    /// Whether an operator requested their destruction.
    pub is_discarded: bool,
    pub last_use: LastUse,
}

/// What volumes belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumeOwner {
    /// An instance of the service. Its record is derived from the instance, and never stored.
    Instance,
    /// The service, which takes them up when it needs another instance.
    Service,
    /// The group, whose services and jobs mount them by name.
    Group,
}

/// What the instance that takes up retained volumes continues with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastUse {
    /// The number of launches on them, so that no task id is repeated.
    pub launches: u32,
    /// The host ports in their reservation, in the order of the definition.
    pub ports: Vec<u16>,
    /// The container and the anonymous volumes that are kept beside them.
    pub replica: Option<Replica>,
    /// Whether the service was scaled below their instance.
    pub is_surplus: bool,
}

/// Where the volumes of one reservation are, whatever they belong to.
#[derive(Clone, Copy, Debug)]
pub struct Place<'a> {
    pub id: Uuid,
    pub index: Option<u32>,
    pub agent: AgentId,
    pub labels: Option<&'a Bytes>,
    /// The host that they were last moved or restored to. Copies on other hosts are outdated, and all are if it is empty.
    pub home: Option<&'a Arc<str>>,
}

impl Place<'_> {
    /// Returns whether no copy on any host is valid.
    pub fn awaits_restore(self) -> bool {
        self.home.is_some_and(|home| home.is_empty())
    }
}

impl Instance {
    /// Returns where its own volumes are.
    pub fn place(&self) -> Place<'_> {
        let (labels, home) = (self.reservation.as_ref(), self.home.as_ref());
        Place { id: self.id, index: self.index, agent: self.agent, labels, home }
    }
}

impl LastUse {
    /// Describes volumes of which only the number of launches is known.
    pub(crate) fn counted(launches: u32) -> Self {
        Self { launches, ..Self::default() }
    }

    pub(crate) fn of(instance: &Instance) -> Self {
        Self {
            launches: instance.incarnation,
            ports: instance.ports.clone(),
            replica: instance.replica,
            is_surplus: instance.is_stopped_for(StopCause::Surplus),
        }
    }
}

/// Why a service cannot take up retained volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    #[error("they have another owner")]
    Owner,
    #[error("they belong to another role")]
    Role,
    #[error("the definition names none of them")]
    Names,
}

impl VolumeRecord {
    /// Describes the volumes of `needs` in a new reservation on an agent.
    pub(crate) fn new(
        (owner, service): (VolumeOwner, &Path),
        principal: Option<&Principal>,
        needs: &Needs,
        (id, agent): (Uuid, AgentId),
        since: Time,
    ) -> Self {
        Self {
            id,
            owner,
            service: service.clone(),
            index: None,
            principal: principal.cloned(),
            role: needs.role.clone(),
            volumes: needs.volumes.iter().map(|volume| volume.name.clone()).collect(),
            kind: VolumeKind::Named,
            stated_kind: None,
            replica: None,
            origin: None,
            agent,
            labels: None,
            home: None,
            since,
            is_found: false,
            is_discarded: false,
            last_use: LastUse::counted(1),
        }
    }

    /// Describes the volumes of `needs` in the reservation of an instance.
    pub(crate) fn of_instance(
        service: &Path,
        principal: Option<&Principal>,
        needs: &Needs,
        instance: &Instance,
    ) -> Self {
        let place = (instance.id, instance.agent);
        Self {
            index: instance.index,
            labels: instance.reservation.clone(),
            home: instance.home.clone(),
            last_use: LastUse::of(instance),
            ..Self::new(
                (VolumeOwner::Instance, service),
                principal,
                needs,
                place,
                instance.launched_at,
            )
        }
    }

    /// Returns where the volumes are.
    pub fn place(&self) -> Place<'_> {
        let (labels, home) = (self.labels.as_ref(), self.home.as_ref());
        Place { id: self.id, index: self.index, agent: self.agent, labels, home }
    }

    /// Creates the stopped instance that takes up the volumes.
    pub(crate) fn instance(&self, version: Time) -> Instance {
        Instance {
            incarnation: self.last_use.launches,
            ports: self.last_use.ports.clone(),
            replica: self.last_use.replica,
            reservation: self.labels.clone(),
            index: self.index,
            home: self.home.clone(),
            ..Instance::new(self.id, self.agent, version, self.since)
        }
    }

    /// Returns whether the volumes wait for a service.
    pub fn is_for(&self, service: &Path) -> bool {
        self.service == *service && !self.is_discarded && self.owner == VolumeOwner::Service
    }

    /// Returns why a service with these needs and this owner cannot take up the volumes.
    pub fn mismatch(&self, needs: &Needs, owner: Option<&Principal>) -> Option<Mismatch> {
        if self.principal.as_ref().is_some_and(|it| Some(it) != owner) {
            Some(Mismatch::Owner)
        } else if !needs.role.is_within(&self.role) {
            Some(Mismatch::Role)
        } else if !needs.volumes.iter().any(|it| self.volumes.contains(&it.name)) {
            Some(Mismatch::Names)
        } else {
            None
        }
    }
}
