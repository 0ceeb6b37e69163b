//! Finds the volume that a renamed local path would leave behind. Under Docker, the data would follow the path.

use std::collections::BTreeSet;
use std::path::Path;

use scheduler_core::template::VolumeKind;

use super::context::Context;
use super::existing::Backing;
use super::identity::{group_name, kind_of_path};
use crate::node::Node;

/// Lists the volumes of local paths that neither the enabled services nor the deployed ones of other profiles mount.
pub(super) fn unmounted<'a>(context: &Context<'a>) -> BTreeSet<&'a str> {
    let existing = &context.target.existing;
    let all = existing.volumes.keys().map(String::as_str);
    let mut unmounted: BTreeSet<_> =
        all.filter(|name| existing.kind(name).is_some_and(VolumeKind::is_local_path)).collect();
    for backing in context.binds.values() {
        if let Backing::Local(name) = backing {
            unmounted.remove(name.as_str());
        }
    }
    let disabled = context
        .project
        .service_names
        .iter()
        .filter(|name| !context.services.contains_key(name.as_str()));
    let mounts =
        disabled.filter_map(|name| context.deployed(name)).flat_map(|deployed| &deployed.mounts);
    for name in mounts.filter_map(|mount| group_name(&mount.source)) {
        unmounted.remove(name.as_str());
    }
    unmounted
}

/// Lists the unmounted volumes that may have the data of a mount: the one that it has now or, if it `is_new` as a volume, those
/// whose path the project no longer has.
pub(super) fn candidates<'a>(
    context: &Context<'a>,
    service: &str,
    mount: &Node,
    is_new: bool,
) -> Vec<&'a str> {
    let (project, existing) = (context.project, &context.target.existing);
    let own = kind_of_path(project, mount.str_of("source"));
    let fits = |name: &&str| own.is_none() || existing.kind(name) == own;
    let deployed = context.deployed_at(service, mount.str_of("target")).and_then(group_name);
    if let Some(name) =
        deployed.and_then(|name| context.unmounted.get(name.as_str())).copied().filter(fits)
    {
        return vec![name];
    }
    let is_present = |path: &str| {
        Path::new(path).starts_with(&project.directory) && kind_of_path(project, path).is_some()
    };
    let unmounted = context.unmounted.iter().copied().take_while(|_| is_new);
    unmounted.filter(fits).filter(|name| !existing.origin(name).is_some_and(is_present)).collect()
}
