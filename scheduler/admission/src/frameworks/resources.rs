//! The resources that a namespace's framework may use, reserve and create volumes on.

use protocol::v1::offer::Operation;
use protocol::v1::resource::reservation_info::Type;
use protocol::v1::{self, Resource};
use scheduler_core::template::{Amount, Disk, Resources, Volume};
use statemachine::framework::Tenant;

use super::fields::Fields;

/// The resources that a service can request.
const NAMES: [&str; 5] = ["cpus", "mem", "disk", "gpus", "network_bandwidth"];
/// Starts the keys of the labels by which the built-in scheduler recognizes its reservations.
const RESERVED_LABELS: &str = "marathon_";
const VOLUME_ID_BYTES_MAX: usize = 128;

/// Makes the namespace the principal of an operation's reservations and volumes, whichever member sends it.
pub fn claim(tenant: &Tenant, operation: &mut Operation) {
    let owner = tenant.owner().to_string();
    let own = |resource: &mut Resource| {
        let stack = resource.reservations.iter_mut().filter(|it| it.r#type() == Type::Dynamic);
        for reservation in stack.chain(&mut resource.reservation) {
            reservation.principal = Some(owner.clone());
        }
        if let Some(persistence) = resource.disk.as_mut().and_then(|it| it.persistence.as_mut()) {
            persistence.principal = Some(owner.clone());
        }
    };
    converted(operation).for_each(own);
    let Operation { launch, launch_group, .. } = operation;
    let mut tasks: Vec<_> = launch.iter_mut().flat_map(|it| &mut it.task_infos).collect();
    if let Some(group) = launch_group {
        group.executor.resources.iter_mut().for_each(own);
        tasks.extend(&mut group.task_group.tasks);
    }
    for task in tasks {
        let of_executor = task.executor.iter_mut().flat_map(|it| &mut it.resources);
        task.resources.iter_mut().chain(of_executor).for_each(own);
    }
}

/// Iterates over the resources that an operation converts.
fn converted(operation: &mut Operation) -> impl Iterator<Item = &mut Resource> {
    let Operation {
        reserve,
        unreserve,
        create,
        destroy,
        grow_volume,
        shrink_volume,
        r#type: _,
        id: _,
        launch: _,
        launch_group: _,
        // No agent supports these.
        create_disk: _,
        destroy_disk: _,
    } = operation;
    (reserve.iter_mut().flat_map(|it| it.source.iter_mut().chain(&mut it.resources)))
        .chain(unreserve.iter_mut().flat_map(|it| &mut it.resources))
        .chain(create.iter_mut().flat_map(|it| &mut it.volumes))
        .chain(destroy.iter_mut().flat_map(|it| &mut it.volumes))
        .chain(grow_volume.iter_mut().flat_map(|it| [&mut it.volume, &mut it.addition]))
        .chain(shrink_volume.iter_mut().map(|it| &mut it.volume))
}

/// Returns why a namespace's framework may not convert an operation's resources. Only its own reservations are offered to it.
pub fn check_conversion(operation: &mut Operation) -> Result<(), String> {
    let mut fields = Fields::default();
    converted(operation).for_each(|resource| check(resource, &mut fields));
    let first = fields.refused.first();
    first.map_or(Ok(()), |refused| Err(format!("{}: {}", refused.path, refused.message)))
}

fn check(resource: &Resource, fields: &mut Fields) {
    let name = resource.name.as_str();
    if name == "ports" {
        let cause = "a container has its own address and no host ports; listen on any port, and remove the resource 'ports'";
        fields.refuse("resources", cause);
    } else if !NAMES.contains(&name) || resource.scalar.is_none() {
        let cause = format!("a namespace has no '{name:.64}'; use only {}", NAMES.join(", "));
        fields.refuse("resources", cause);
    }
    let special = [
        ("revocable", resource.revocable.is_some()),
        ("provider_id", resource.provider_id.is_some()),
    ];
    fields.unsupported("resources.", &special);
    let reservations = resource.reservations.iter().chain(&resource.reservation);
    let mut labels = reservations.flat_map(|it| &it.labels).flat_map(|it| &it.labels);
    if labels.any(|label| label.key.starts_with(RESERVED_LABELS)) {
        let cause =
            format!("keys that start with '{RESERVED_LABELS}' are those of services; use another");
        fields.refuse("resources.reservations.labels", cause);
    }
    let Some(disk) = &resource.disk else { return };
    // The ids of the services' volumes have a '#'.
    let is_plain = |id: &str| {
        id.len() <= VOLUME_ID_BYTES_MAX
            && id.starts_with(|first: char| first.is_ascii_alphanumeric())
            && id.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it))
    };
    if disk.persistence.as_ref().is_some_and(|persistence| !is_plain(&persistence.id)) {
        let cause =
            format!("must be at most {VOLUME_ID_BYTES_MAX} letters, digits, '-', '_' and '.'");
        fields.refuse("resources.disk.persistence.id", cause);
    }
    if let Some(v1::Volume { host_path, image, source, mode: _, container_path: _ }) = &disk.volume
    {
        let sources = [
            ("host_path", host_path.is_some()),
            ("image", image.is_some()),
            ("source", source.is_some()),
        ];
        fields.unsupported("resources.disk.volume.", &sources);
    }
}

/// Sums the resources of a task or an executor, and adds its persistent volumes to those of the template.
pub(super) fn translate(
    given: &[Resource],
    volumes: &mut Vec<Volume>,
    fields: &mut Fields,
) -> Resources {
    let amount = |resource: &Resource| resource.scalar.as_ref().map_or(0.0, |it| it.value);
    let mount =
        |resource: &Resource| Some(resource.disk.as_ref()?.volume.as_ref()?.container_path.clone());
    for resource in given {
        check(resource, fields);
        // Several tasks of a group can use a shared volume.
        if let Some(name) = mount(resource).filter(|name| volumes.iter().all(|it| it.name != *name))
        {
            let size = amount(resource).ceil() as u64;
            volumes.push(Volume {
                name,
                size,
                max_size: None,
                disk: Disk::Root,
                constraints: Vec::new(),
            });
        }
    }
    let [cpus, mem, disk, gpus, bandwidth] = NAMES.map(|name| {
        given.iter().filter(|it| it.name == name && mount(it).is_none()).map(amount).sum::<f64>()
    });
    Resources {
        cpus: Amount::of(cpus),
        mem: Amount::of(mem),
        disk: Amount::of(disk),
        gpus: gpus.ceil() as u32,
        bandwidth: Amount::of(bandwidth),
    }
}
