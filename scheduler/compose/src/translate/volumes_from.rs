//! Replaces `volumes_from` with the mounts that it stands for.

use std::collections::BTreeSet;

use scheduler_core::template::VolumeKind;

use crate::node::{Node, Result};
use crate::syntax::growth::Growth;

/// Returns the service of an entry, and whether its mounts become read-only.
fn parse(entry: &Node) -> (&str, bool) {
    let text = entry.as_str();
    text.split_once(':').map_or((text, false), |(name, mode)| (name, mode == "ro"))
}

/// Adds to each service the mounts of those that it names. Their anonymous volumes get names, so that they are shared.
pub(super) fn expand(model: &mut Node, growth: &mut Growth) -> Result<()> {
    let entries = model.entries_of("services").flat_map(|(_, it)| it.items_of("volumes_from"));
    let sources: BTreeSet<String> = entries.map(|it| parse(it).0.to_owned()).collect();
    if sources.is_empty() {
        return Ok(());
    }
    for (name, service) in model.entries_of_mut("services").filter(|(it, _)| sources.contains(*it))
    {
        let mut mounts = service.items_of("volumes").to_vec();
        for it in mounts.iter_mut().filter(|it| it.str_of("type") == "volume") {
            let key = it.place.text(format!(
                "{name}{}{}",
                it.str_of("target"),
                VolumeKind::Anonymous.suffix()
            ));
            growth.add_node(&key)?;
            it.make_map().entry("source".into()).or_insert(key);
        }
        *service.entry("volumes") = service.place.list(mounts);
    }
    let written = model.clone();
    for (name, service) in model.entries_of_mut("services") {
        *service.entry("volumes") = service.place.list(mounts_of(&written, name));
        growth.add_node(service.entry("volumes"))?;
    }
    Ok(())
}

/// Lists the own and the inherited mounts of a service. The first one at each path counts.
fn mounts_of(model: &Node, name: &str) -> Vec<Node> {
    let (mut mounts, mut visited) = (Vec::<Node>::new(), BTreeSet::new());
    let (mut pending, mut targets) = (vec![(name, false)], BTreeSet::new());
    while let Some((next, is_read_only)) = pending.pop() {
        let service = model.get("services").and_then(|it| it.get(next));
        let Some(service) = service.filter(|_| visited.insert(next)) else { continue };
        for mount in service.items_of("volumes") {
            if next != name && mount.str_of("type") == "tmpfs"
                || !targets.insert(mount.str_of("target"))
            {
                continue;
            }
            let mut mount = mount.clone();
            if is_read_only {
                *mount.entry("read_only") = mount.place.plain(true);
            }
            mounts.push(mount);
        }
        let sources = service.items_of("volumes_from").iter().map(parse);
        pending.extend(sources.map(|(name, is_own)| (name, is_own || is_read_only)));
    }
    mounts
}
