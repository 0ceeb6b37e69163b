//! Translates what each replica has for itself: a volume whose name has `{{.Task.Slot}}`, and a port of a published range.

use container_model::TASK_SLOT;
use scheduler_core::template::{Disk, MountSource, PublishedPort, Volume};

use super::application::Kind;
use super::context::{Context, Draft, add, megabytes};
use super::names::volume_name;
use super::volumes::{VOLUME_MEGABYTES, users};
use crate::node::Node;
use crate::syntax::units;

/// Returns whether an entry of `volumes` stands for one volume per replica.
pub(super) fn is_per_slot(volume: &Node) -> bool {
    volume.str_of("name").contains(TASK_SLOT)
}

/// Gives each replica a persistent volume of its own.
pub(super) fn volume<'a>(
    context: &mut Context<'a>,
    draft: &mut Draft<'a>,
    mount: &Node,
    (key, volume): (&str, &'a Node),
) {
    if draft.kind == Kind::Run {
        return context.warn(mount, "ignored: each of these volumes belongs to one replica");
    }
    let mut others = users(context, mount).iter().map(|(service, _)| *service);
    let is_shared = context.target.one_off.is_none()
        && others.any(|service| !std::ptr::eq(service, draft.node));
    if draft.kind != Kind::Service || draft.is_global() || is_shared {
        let cause = format!("with {TASK_SLOT}, a volume belongs to the replicas of one service");
        return context.error(mount, format!("{cause}; give this service another volume"));
    }
    if volume.is_set("external")
        || !["", "local"].contains(&volume.str_of("driver"))
        || volume.entries_of("driver_opts").next().is_some()
    {
        return context
            .error(volume, format!("{TASK_SLOT} requires a local volume without options"));
    }
    let own = context.extension(volume, &["size"]);
    let size = context
        .setting(own, ("size", "a size such as 10g"), |it| units::bytes(it).filter(|it| *it > 0));
    let size = size.map_or(VOLUME_MEGABYTES, |bytes| megabytes(bytes as f64)) as u64;
    let (name, constraints) = (volume_name(key), Vec::new());
    draft.show(mount, MountSource::Volume(name.clone()));
    draft.has_data = true;
    add(
        &mut draft.service.template.volumes,
        Volume { name, size, max_size: None, disk: Disk::Root, constraints },
    );
}

/// Gives each replica with volumes of its own one port of the range that starts with `first` and ends with `last`.
pub(super) fn ports(
    context: &mut Context<'_>,
    draft: &Draft<'_>,
    (node, last): (&Node, &str),
    first: PublishedPort,
) -> Vec<PublishedPort> {
    let numbers = first.port..=last.parse().unwrap_or(first.port);
    if numbers.len() < draft.instances() as usize {
        context.error(node, "the range has fewer ports than the service has replicas; extend it");
    }
    let own =
        numbers.zip(1..).map(|(port, slot)| PublishedPort { port, slot: Some(slot), ..first });
    own.take(scheduler_admission::schema::ITEMS_MAX).collect()
}
