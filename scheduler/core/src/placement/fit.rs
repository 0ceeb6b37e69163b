//! Selects the resources of one instance from those that are available on an agent.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use statemachine::Principal;
use statemachine::resources::{
    Disk, DiskKind, Name, Persistence, Ranges, Reservation, ReservationKind, Resource, Resources,
    Scalar, Value, amount_of,
};

use super::spread::holds;
use crate::host::Wire;
use crate::model::{Amounts, DiskType, Needs, Volume};

/// A resource that an agent lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// Less than the required amount is available.
    Amount { name: Name, needed: Scalar, available: Scalar },
    /// A required host port is in use or outside the agent's range.
    Port(u16),
    /// No disk of the required type and size is available.
    Volume(Arc<str>),
}

/// The resources that an instance may use.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source<'a> {
    /// Those that its role accepts. A stateful instance needs unreserved disk space and ports, because it reserves them.
    Common(&'a dyn Wire),
    /// The reservation with these labels, including these host ports. Port 0 is any. The role's own reservation completes it.
    Reservation(&'a Bytes, &'a [u16]),
}

/// The resources of one instance.
#[derive(Clone, Debug, Default)]
pub(crate) struct Allocation {
    pub(crate) tasks: Vec<Resources>,
    pub(crate) executor: Option<Resources>,
    pub(crate) ports: Vec<u16>,
    /// The persistent volumes or, before they are created, their disk space.
    pub(crate) volumes: Vec<Resource>,
}

/// Returns whether an agent has any resource, used or not, of the roles that a new instance accepts.
pub fn accepts_any(wire: &dyn Wire, needs: &Needs, agent: &statemachine::agent::Agent) -> bool {
    agent.total.iter().any(|it| Source::Common(wire).includes(needs, it))
}

/// Returns whether the innermost reservation of a resource has these labels.
pub(crate) fn reserved_by(resource: &Resource, labels: &Bytes) -> bool {
    resource.dynamic_reservation().is_some_and(|it| it.labels == *labels)
}

/// Returns whether an instance may use a resource that is reserved for its whole role. A reservation with labels belongs to
/// the instance or framework that made it.
pub(crate) fn is_shared_with_role(needs: &Needs, resource: &Resource) -> bool {
    needs.accepts_reserved
        && resource
            .reservations
            .last()
            .is_some_and(|held| held.labels.is_empty() && needs.role.is_within(&held.role))
        && !(needs.is_stateful() && matches!(resource.name, Name::Disk | Name::Ports))
}

/// Returns the name of a volume. It is the second part of the scheduler's persistence ids, and of Marathon's.
pub(crate) fn volume_name(volume: &Resource) -> &str {
    volume.volume_id().map_or("", |(_, id)| id.split('#').nth(1).unwrap_or(id))
}

/// Returns for each volume of a definition the one among `held` that it refers to.
pub(crate) fn match_volumes<'a>(
    needs: &Needs,
    held: impl Iterator<Item = &'a Resource>,
) -> Vec<Option<&'a Resource>> {
    let held: Vec<&Resource> = held.collect();
    // Marathon may have named a volume differently. Its ids name no instance.
    let mut foreign = held.iter().copied().filter(|it| {
        it.volume_id().is_some_and(|(_, id)| !id.contains(".instance-"))
            && needs.volumes.iter().all(|volume| *volume.name != *volume_name(it))
    });
    let named = |volume: &Volume| held.iter().copied().find(|it| *volume.name == *volume_name(it));
    needs.volumes.iter().map(|it| named(it).or_else(|| foreign.next())).collect()
}

/// Turns reserved disk space into a volume that belongs to the reservation's principal.
pub(crate) fn into_volume(space: Resource, volume: &Volume, id: Arc<str>) -> Resource {
    let principal = space.dynamic_reservation().and_then(|it| it.principal.clone());
    let disk = Disk {
        source: space.disk.as_ref().and_then(|disk| disk.source.clone()),
        persistence: Some(Persistence { id, principal }),
        volume: volume.mount.clone(),
    };
    Resource { disk: Some(Arc::new(disk)), ..space }
}

impl Source<'_> {
    fn includes(self, needs: &Needs, resource: &Resource) -> bool {
        if resource.revocable || resource.shared || resource.volume_id().is_some() {
            return false;
        }
        match (self, resource.reservations.last()) {
            (Self::Reservation(labels, _), _) => {
                reserved_by(resource, labels) || is_shared_with_role(needs, resource)
            }
            (Self::Common(_), None) => needs.accepts_unreserved,
            (Self::Common(_), Some(_)) => is_shared_with_role(needs, resource),
        }
    }

    /// Checks the scalar amounts, which is cheap and rules out most agents.
    fn check_amounts(self, needs: &Needs, pool: &Resources) -> Result<(), Shortage> {
        let ports = Scalar(needs.ports.len() as i64 * 1000);
        for (name, needed) in needs.total().named().chain([(Name::Ports, ports)]) {
            let usable = pool.iter().filter(|it| it.disk.is_none() && self.includes(needs, it));
            let available = amount_of(usable, &name);
            if available < needed {
                return Err(Shortage::Amount { name, needed, available });
            }
        }
        Ok(())
    }

    /// Counts the instances whose scalar resources fit into `pool`.
    pub(crate) fn copies(self, needs: &Needs, pool: &Resources) -> usize {
        let usable = pool.iter().filter(|it| it.disk.is_none() && self.includes(needs, it));
        Amounts::of(&statemachine::resources::Quantities::of(usable)).copies(needs.total())
    }

    /// Counts the usable ports of `pool`.
    pub(crate) fn ports(self, needs: &Needs, pool: &Resources) -> usize {
        (amount_of(pool.iter().filter(|it| self.includes(needs, it)), &Name::Ports).0 / 1000)
            as usize
    }

    /// Takes the space for a new volume from `pool`.
    pub(crate) fn take_disk(
        self,
        needs: &Needs,
        pool: &mut Resources,
        volume: &Volume,
    ) -> Result<Resource, Shortage> {
        let mut taking = Taking { source: self, needs, pool: pool.clone() };
        let disk = taking.disk_for(volume)?;
        *pool = taking.pool;
        Ok(disk)
    }

    /// Selects an instance's resources, and returns them with the rest of `pool`. `seed` selects the host ports.
    pub(crate) fn take(
        self,
        needs: &Needs,
        pool: &Resources,
        seed: u64,
    ) -> Result<(Allocation, Resources), Shortage> {
        self.check_amounts(needs, pool)?;
        let mut taking = Taking { source: self, needs, pool: pool.clone() };
        let mut allocation = Allocation { volumes: taking.volumes()?, ..Allocation::default() };
        for amounts in &needs.tasks {
            allocation.tasks.push(taking.amounts(*amounts)?);
        }
        allocation.executor = needs.executor.map(|it| taking.amounts(it)).transpose()?;
        let fixed = |index: usize| match self {
            Self::Reservation(_, ports) => ports.get(index).copied().filter(|it| *it != 0),
            Self::Common(_) => needs.ports[index].fixed,
        };
        // Fixed ports come first, so that a random one cannot take their place.
        let mut order: Vec<usize> = (0..needs.ports.len()).collect();
        order.sort_by_key(|index| fixed(*index).is_none());
        allocation.ports = vec![0; order.len()];
        for index in order {
            let (port, resource) = taking.port(fixed(index), seed)?;
            allocation.ports[index] = port;
            if let Some(task) = allocation.tasks.get_mut(needs.ports[index].task) {
                task.add(&resource);
            }
        }
        Ok((allocation, taking.pool))
    }
}

struct Taking<'a> {
    source: Source<'a>,
    needs: &'a Needs,
    pool: Resources,
}

impl Taking<'_> {
    /// Lists the usable resources of one name, reserved ones first, and among those the instance's own.
    fn usable(&self, name: &Name) -> Vec<Resource> {
        let named = self.pool.iter().rev().filter(|it| it.name == *name);
        let mut usable: Vec<Resource> =
            named.filter(|it| self.source.includes(self.needs, it)).cloned().collect();
        if let Source::Reservation(labels, _) = self.source {
            usable.sort_by_key(|resource| !reserved_by(resource, labels));
        }
        usable
    }

    fn amounts(&mut self, amounts: Amounts) -> Result<Resources, Shortage> {
        let mut taken = Resources::default();
        for (name, needed) in amounts.named() {
            let mut missing = needed.0;
            for resource in self.usable(&name).into_iter().filter(|it| it.disk.is_none()) {
                let amount = size(&resource).0.min(missing);
                let part = Resource { value: Value::Scalar(Scalar(amount)), ..resource };
                self.pool.take(&part);
                taken.add(&part);
                missing -= amount;
            }
            if missing > 0 {
                let available = Scalar(needed.0 - missing);
                return Err(Shortage::Amount { name, needed, available });
            }
        }
        Ok(taken)
    }

    fn port(&mut self, fixed: Option<u16>, seed: u64) -> Result<(u16, Resource), Shortage> {
        for resource in self.usable(&Name::Ports) {
            let Value::Ranges(ranges) = &resource.value else { continue };
            let Some(port) = fixed.or_else(|| random_port(ranges, seed)) else { continue };
            let value = Value::Ranges(Ranges::new([(port.into(), port.into())]));
            let taken = Resource { value, ..resource };
            if self.pool.take(&taken) {
                return Ok((port, taken));
            }
        }
        let (needed, available) = (Scalar(self.needs.ports.len() as i64 * 1000), Scalar(0));
        Err(fixed.map_or(Shortage::Amount { name: Name::Ports, needed, available }, Shortage::Port))
    }

    fn volumes(&mut self) -> Result<Vec<Resource>, Shortage> {
        let needs = self.needs;
        if let Source::Reservation(labels, _) = self.source {
            let held = self.pool.filtered(|it| it.volume_id().is_some() && reserved_by(it, labels));
            self.pool.remove_all(&held);
            let matched = needs.volumes.iter().zip(match_volumes(needs, held.iter()));
            let missing = |volume: &Volume| Shortage::Volume(volume.name.clone());
            return matched.map(|(it, held)| held.cloned().ok_or_else(|| missing(it))).collect();
        }
        needs.volumes.iter().map(|volume| self.disk_for(volume)).collect()
    }

    /// Takes space on the smallest disk that suits a volume.
    fn disk_for(&mut self, volume: &Volume) -> Result<Resource, Shortage> {
        let suits = |disk: &Resource| {
            let source = disk.disk.as_ref().and_then(|it| it.source.as_ref());
            let root = || match self.source {
                Source::Common(wire) => wire.disk_root(source?),
                Source::Reservation(..) => None,
            };
            size(disk) >= volume.size
                && volume.roots.iter().all(|it| holds(it, root().as_deref(), &BTreeMap::new()))
                && match (volume.disk, source.map(|it| it.kind)) {
                    (DiskType::Root, None) | (DiskType::Path, Some(DiskKind::Path)) => true,
                    (DiskType::Mount, Some(DiskKind::Mount)) => {
                        volume.max_size.is_none_or(|maximum| size(disk) <= maximum)
                    }
                    _ => false,
                }
        };
        let disk = self.usable(&Name::Disk).into_iter().filter(suits).min_by_key(size);
        let mut disk = disk.ok_or_else(|| Shortage::Volume(volume.name.clone()))?;
        if !disk.is_indivisible() {
            disk.value = Value::Scalar(volume.size);
        }
        self.pool.take(&disk);
        Ok(disk)
    }
}

pub(crate) fn size(resource: &Resource) -> Scalar {
    if let Value::Scalar(size) = resource.value { size } else { Scalar(0) }
}

/// Chooses at random, so that a load balancer with a stale address rarely reaches another service.
fn random_port(ranges: &Ranges, seed: u64) -> Option<u16> {
    let valid = || ranges.iter().map(|(begin, end)| begin.max(1)..end.min(u16::MAX.into()) + 1);
    let count: u64 = valid().map(|range| range.end.saturating_sub(range.start)).sum();
    let mut position = seed.checked_rem(count)?;
    for range in valid().filter(|range| !range.is_empty()) {
        match position.checked_sub(range.end - range.start) {
            Some(rest) => position = rest,
            None => return u16::try_from(range.start + position).ok(),
        }
    }
    None
}

impl Allocation {
    /// Reserves what is unreserved under `labels`, and turns the disk space into volumes. Returns the arguments of RESERVE
    /// and CREATE.
    pub(crate) fn reserve(
        &mut self,
        needs: &Needs,
        labels: &Bytes,
        principal: Option<&Principal>,
        id: impl Fn(&str) -> Arc<str>,
    ) -> (Resources, Resources) {
        let reservations: Arc<[Reservation]> = Arc::new([Reservation {
            kind: ReservationKind::Dynamic,
            role: needs.role.clone(),
            principal: principal.cloned(),
            labels: labels.clone(),
        }]);
        let reserve = |it: &Resource| Resource { reservations: reservations.clone(), ..it.clone() };
        let mut reserved = Resources::default();
        for resources in self.tasks.iter_mut().chain(&mut self.executor) {
            // A role cannot refine its own reservation, so the instance uses that as it is.
            let own: Resources =
                resources.iter().filter(|part| part.reservations.is_empty()).map(reserve).collect();
            *resources = resources.filtered(|part| !part.reservations.is_empty());
            resources.add_all(&own);
            reserved.add_all(&own);
        }
        for (space, volume) in self.volumes.iter_mut().zip(&needs.volumes) {
            *space = reserve(space);
            reserved.add(space);
            *space = into_volume(space.clone(), volume, id(&volume.name));
        }
        (reserved, self.volumes.iter().cloned().collect())
    }

    /// Moves the volumes to the executor, or to the first task.
    pub(crate) fn attach_volumes(&mut self) {
        if let Some(user) = self.executor.as_mut().or(self.tasks.first_mut()) {
            self.volumes.drain(..).for_each(|volume| user.add(&volume));
        }
    }
}
