//! Translates what each replica has for itself: a volume whose name has `{{.Task.Slot}}`, and a port of a published range.

use container_model::TASK_SLOT;
use scheduler_core::template::{Disk, MountSource, PublishedPort, Volume};

use super::application::Kind;
use super::context::{Context, Draft, add, megabytes};
use super::names::volume_name;
use super::volumes::{VOLUME_MEGABYTES, users};
use crate::node::{Node, Value};
use crate::syntax::units;

/// Removes the spaces that Swarm's templates allow inside the placeholder.
fn respell(text: &str) -> String {
    let mut parts = text.split("{{");
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once("}}").filter(|(inner, _)| inner.trim() == ".Task.Slot") {
            Some((_, rest)) => result.extend([TASK_SLOT, rest]),
            None => result.extend(["{{", part]),
        }
    }
    result
}

/// Gives the placeholder the only spelling that the scheduler replaces.
pub(super) fn normalize(model: &mut Node) {
    let rewrite = |node: &mut Node| {
        if let Value::Plain(text) | Value::Text(text) = &mut node.value {
            *text = respell(text);
        }
    };
    for (_, service) in model.entries_of_mut("services") {
        service.get_mut("hostname").into_iter().for_each(rewrite);
        service.entries_of_mut("environment").for_each(|(_, value)| rewrite(value));
    }
}

/// Warns of the placeholder in a command, where it stays as it is.
pub(super) fn check_command(context: &mut Context<'_>, draft: &Draft<'_>) {
    for node in ["entrypoint", "command"].into_iter().filter_map(|key| draft.node.get(key)) {
        let words: Vec<&str> = node.items().iter().map(Node::as_str).collect();
        if respell(&words.join(" ")).contains(TASK_SLOT) {
            let remedy = "put it in a variable of `environment`, and run `sh -c` with $$VARIABLE";
            context.warn(node, format!("as in Swarm, {TASK_SLOT} is not replaced here; {remedy}"));
        }
    }
}

/// Returns whether an entry of `volumes` stands for one volume per replica.
pub(super) fn is_per_slot(volume: &Node) -> bool {
    respell(volume.str_of("name")).contains(TASK_SLOT)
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
