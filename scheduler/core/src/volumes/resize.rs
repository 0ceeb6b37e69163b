//! Fits the reservation of a stateful instance to a changed definition.
//!
//! It grows while the instance still runs, so an update that does not fit stops nothing. It shrinks after the update.

use std::fmt;

use statemachine::resources::{Name, Resource, Resources, Scalar, Value};

use super::holding::Holding;
use super::name::persistence_id;
use crate::model::{Instance, Needs, Path};
use crate::placement::{
    Shortage, Source, available, into_volume, is_shared_with_role, match_volumes, reserved_by, size,
};

/// The operations that let a reservation hold a definition, in their order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Resize {
    pub(crate) reserve: Resources,
    pub(crate) create: Resources,
    /// Each volume with its additional space. A volume grows only while it is unused.
    pub(crate) grow: Vec<(Resource, Resource)>,
}

/// Why a reservation cannot grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// `available` includes what the instance has.
    Amount {
        name: &'static str,
        needed: Scalar,
        available: Scalar,
    },
    Port(u16),
    /// No disk has the space for a new or larger volume.
    Space,
    /// A volume must grow, and the previous executor has not exited yet.
    InUse,
    /// The resources are free, but the master has not reserved them.
    Reservation,
}

impl Resize {
    /// Computes the operations, from the instance's reservation and its agent's unused resources.
    pub(crate) fn of(
        cluster: &statemachine::State,
        holding: Holding<'_>,
        (service, instance): (&Path, &Instance),
        needs: &Needs,
    ) -> Result<Self, Lack> {
        let mut own = holding.rest();
        own.add_all(&shared_with_role(cluster, holding, needs));
        let mut pool = own.clone();
        pool.add_all(&reservable(holding, needs));
        let (all, mut resize) = (pool.clone(), Self::default());
        let ports = host_ports(needs, &instance.ports, &own, &pool);
        let source = Source::Reservation(holding.labels, &ports);
        for (volume, held) in needs.volumes.iter().zip(match_volumes(needs, holding.volumes())) {
            let Some(held) = held else {
                let space = source.take_disk(needs, &mut pool, volume)?;
                let id = persistence_id(service, instance.id, &volume.name, instance.index);
                resize.create.add(&into_volume(space, volume, id));
                continue;
            };
            let more = Scalar(volume.size.0 - size(held).0);
            if more.0 > 0 {
                let space = Resource { value: Value::Scalar(more), ..held.without_volume() };
                if space.is_indivisible() || !pool.take(&space) {
                    return Err(Lack::Space);
                }
                resize.grow.push((held.clone(), space));
            }
        }
        let (_, unused) = source.take(&Needs { volumes: Vec::new(), ..needs.clone() }, &pool, 0)?;
        let exceeding = all.without(&unused).filtered(|it| !own.clone().take(it));
        resize.reserve = own.united(&exceeding).without(&own);
        Ok(resize)
    }

    /// Returns whether the instance can restart without anything that another task could take first.
    pub(crate) fn is_reserved(&self) -> bool {
        self.reserve.is_empty() && self.create.is_empty()
    }
}

/// Returns what the instance uses or can use of its role's reservation, as it would be in its own.
fn shared_with_role(
    cluster: &statemachine::State,
    holding: Holding<'_>,
    needs: &Needs,
) -> Resources {
    let Some(volume) = holding.volumes().next() else { return Resources::default() };
    if !holding.agent.total.iter().any(|resource| is_shared_with_role(needs, resource)) {
        return Resources::default();
    }
    let is_own = |resources: &Resources| {
        resources.iter().any(|resource| reserved_by(resource, holding.labels))
    };
    let executors: Vec<_> = cluster
        .executors_on(holding.agent.id)
        .filter(|executor| is_own(&executor.resources))
        .collect();
    let tasks =
        holding.agent.tasks.iter().filter_map(|key| cluster.tasks.get(key)).filter(|task| {
            let is_in_pod = executors
                .iter()
                .any(|executor| task.executor.as_ref() == Some(&executor.key.executor));
            !task.state.is_terminal() && (is_in_pod || is_own(&task.resources))
        });
    let free = available(holding.agent);
    let all = tasks
        .map(|task| &task.resources)
        .chain(executors.iter().map(|executor| &executor.resources))
        .chain([&free]);
    let shared = all.flatten().filter(|resource| is_shared_with_role(needs, resource));
    shared
        .map(|resource| Resource { reservations: volume.reservations.clone(), ..resource.clone() })
        .collect()
}

/// Returns the agent's unused resources as they would be in the reservation.
fn reservable(holding: Holding<'_>, needs: &Needs) -> Resources {
    let Some(volume) = holding.volumes().next() else { return Resources::default() };
    let below = volume.unreserved().reservations;
    let free = available(holding.agent);
    let usable = free.iter().filter(|it| {
        it.reservations == below
            && !is_shared_with_role(needs, it)
            && it.volume_id().is_none()
            && !it.revocable
            && it.provider.is_none()
    });
    usable.map(|it| Resource { reservations: volume.reservations.clone(), ..it.clone() }).collect()
}

/// Returns the reserved resources that a running instance does not use. Volumes never shrink.
pub(crate) fn excess(holding: Holding<'_>, instance: &Instance, needs: &Needs) -> Resources {
    let mut pool = holding.agent.total.filtered(|resource| is_shared_with_role(needs, resource));
    pool.add_all(&holding.rest());
    let needs = Needs { volumes: Vec::new(), ..needs.clone() };
    let taken = Source::Reservation(holding.labels, &instance.ports).take(&needs, &pool, 0);
    let unused = taken.map_or_default(|(_, unused)| {
        unused.filtered(|resource| reserved_by(resource, holding.labels))
    });
    if unused.is_empty() || available(holding.agent).contains(&unused) {
        unused
    } else {
        Resources::default()
    }
}

/// Chooses an instance's host ports, where 0 is any. A dynamic port stays the `previous` one while `pool` has it, and
/// is otherwise one of its `own`.
pub(crate) fn host_ports(
    needs: &Needs,
    previous: &[u16],
    own: &Resources,
    pool: &Resources,
) -> Vec<u16> {
    let is_free = |port: &u16| port_ranges(pool).any(|it| it.contains(&u64::from(*port)));
    let is_fixed = |port: &u16| needs.ports.iter().any(|it| it.fixed == Some(*port));
    let kept = |index| previous.get(index).copied().filter(|it| is_free(it) && !is_fixed(it));
    let ports = needs.ports.iter().enumerate();
    let chosen: Vec<Option<u16>> = ports.map(|(index, it)| it.fixed.or(kept(index))).collect();
    let own = port_ranges(own).flatten().filter_map(|it| u16::try_from(it).ok());
    let mut spare = own.filter(|it| !chosen.contains(&Some(*it)));
    chosen.iter().map(|it| it.or_else(|| spare.next()).unwrap_or(0)).collect()
}

pub(super) fn port_ranges(
    resources: &Resources,
) -> impl Iterator<Item = std::ops::RangeInclusive<u64>> {
    let ports = resources.iter().filter(|it| it.name == Name::Ports).filter_map(|it| {
        if let Value::Ranges(ranges) = &it.value { Some(ranges.iter()) } else { None }
    });
    ports.flatten().map(|(begin, end)| begin..=end)
}

impl From<Shortage> for Lack {
    fn from(shortage: Shortage) -> Self {
        match shortage {
            Shortage::Amount { name, needed, available } => {
                let names = ["cpus", "mem", "disk", "gpus", "network_bandwidth", "ports"];
                let name = names.into_iter().find(|it| *it == name.as_str()).unwrap_or("resources");
                Self::Amount { name, needed, available }
            }
            Shortage::Port(port) => Self::Port(port),
            Shortage::Volume(_) => Self::Space,
        }
    }
}

impl fmt::Display for Lack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Amount { name, needed, available } => {
                write!(f, "it needs {needed} {name}, and the agent can provide {available}")
            }
            Self::Port(port) => write!(f, "port {port} is not free"),
            Self::Space => f.write_str("no disk has the space for its volumes"),
            Self::InUse => f.write_str("its volume grows once the previous task has released it"),
            Self::Reservation => {
                f.write_str("the agent is disconnected, or the role's quota is exhausted")
            }
        }
    }
}
