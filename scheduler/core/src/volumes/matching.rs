//! Finds the backups that have earlier states of volumes.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::backups::{Backup, Phase, Source, Transfer, Volume};
use statemachine::Time;

use super::units::{Part, Unit};
use crate::model::State;
use crate::stored::is_saved_as;

/// Volumes, each with its id in a backup.
pub(super) type Pairs = Vec<(Volume, Arc<str>)>;

fn parts(units: &[Unit]) -> impl Iterator<Item = &Part> {
    units.iter().flat_map(|it| &it.parts)
}

/// Returns whether a saved volume is one of the part itself.
fn is_own(saved: &Volume, part: &Part) -> bool {
    if part.owner.is_empty() {
        saved.host == part.host && is_namesake(saved, part) && part.names.contains(&saved.name)
    } else {
        saved.labels() == part.labels
    }
}

/// Returns whether a saved volume had the place of a part: its owner and index, or the role of a framework.
fn is_namesake(saved: &Volume, part: &Part) -> bool {
    (&saved.owner, saved.index) == (&part.owner, part.index)
        && (!part.owner.is_empty()
            || part.resources.iter().any(|it| it.role() == saved.resource.role()))
}

/// Returns whether a saved volume still exists, or a service has a successor for it.
pub(super) fn is_present(saved: &Volume, units: &[Unit]) -> bool {
    parts(units).any(|part| {
        (is_own(saved, part) || !part.owner.is_empty() && is_namesake(saved, part))
            && part.names.iter().any(|name| is_saved_as(saved, name))
    })
}

/// Returns whether only one host has a framework's role and id now, and only one in the backups. A framework can use an id
/// on many hosts at the same time.
fn has_one_predecessor<'a>(
    part: &Part,
    units: &[Unit],
    saved: impl Iterator<Item = &'a Volume>,
) -> bool {
    let is_alike = |it: &Volume| is_namesake(it, part) && part.names.contains(&it.name);
    let hosts: BTreeSet<_> = saved.filter(|it| is_alike(it)).map(|it| &it.host).collect();
    let foreign = parts(units).filter(|it| it.owner.is_empty()).flat_map(Part::volumes);
    hosts.len() == 1 && foreign.filter(is_alike).count() == 1
}

/// Pairs the volumes of a part with their content in a backup.
fn pair(part: &Part, backup: &Backup, accepts: fn(&Volume, &Part) -> bool) -> Pairs {
    let paired = backup.volumes().iter().filter(|it| accepts(it, part)).filter_map(|saved| {
        let current = part.volumes().find(|it| is_saved_as(saved, &it.name));
        let is_lost = part.agent.is_none() && is_own(saved, part);
        let volume = current.or_else(|| is_lost.then(|| part.describe(saved.resource.clone())))?;
        Some((volume, saved.id().into()))
    });
    paired.collect()
}

/// Selects the first backups that have some of the parts. There are several if a release has joined volumes that were
/// saved separately. A backup that overlaps an earlier one is passed over, so no instant is restored in part.
///
/// Only a part without a backup of its own takes that of a namesake, such as the volume that it has replaced.
pub(super) fn newest<'a>(
    units: &[Unit],
    parts: &[&Part],
    catalog: &[&'a Backup],
) -> Vec<(&'a Backup, Pairs)> {
    let saved = || catalog.iter().flat_map(|it| it.volumes());
    let takes_namesake = |part: &Part| {
        // An unused volume has not replaced one that still exists.
        let is_rival = |it: &Volume| {
            is_namesake(it, part)
                && part.names.iter().any(|name| is_saved_as(it, name))
                && self::parts(units).any(|other| is_own(it, other))
        };
        !saved().any(|it| is_own(it, part) || part.users.is_empty() && is_rival(it))
            && (!part.owner.is_empty() || has_one_predecessor(part, units, saved()))
    };
    let parts: Vec<(&Part, bool)> = parts.iter().map(|it| (*it, takes_namesake(it))).collect();
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    for backup in catalog {
        let pairs = parts.iter().flat_map(|&(part, takes_namesake)| {
            pair(part, backup, if takes_namesake { is_namesake } else { is_own })
        });
        let pairs: Pairs = pairs.collect();
        let saved: BTreeSet<_> = pairs.iter().map(|(it, _)| it.labels().to_vec()).collect();
        if !saved.is_empty() && seen.is_disjoint(&saved) {
            found.push((*backup, pairs));
        }
        seen.extend(saved);
    }
    found
}

/// Lists the volumes of planned restores that were created again, each with the time of its predecessor's newest backup
/// after `since`. The first backups of such a volume are empty, so either could be meant. An earlier restore has settled that
/// for the backups that followed it.
pub fn recreated(
    state: &State,
    units: &[Unit],
    planned: &[Transfer],
    since: Time,
) -> Vec<(String, Time)> {
    let (backups, mut found) = (&state.platform.backups, Vec::new());
    for transfer in planned {
        let Source::Backup { at, .. } = transfer.source else { continue };
        let is_settled = |volume: &Volume| {
            backups.transfers.values().any(|it| {
                matches!(
                    (&it.source, &it.phase),
                    (Source::Backup { .. } | Source::Kept { .. }, Phase::Done(_))
                ) && it.at < at
                    && it.has(volume)
            })
        };
        let own = transfer.volumes.iter().filter(|(it, saved)| it.id() == &**saved);
        for (volume, _) in own.filter(|(it, _)| !it.owner.is_empty() && !is_settled(it)) {
            let Some(part) = parts(units).find(|it| is_own(volume, it)) else { continue };
            let is_predecessor = |saved: &Volume| {
                is_namesake(saved, part)
                    && is_saved_as(saved, &volume.name)
                    && !parts(units).any(|other| is_own(saved, other))
            };
            let mut recent = backups.catalog.values().rev().filter(|it| it.at >= since);
            let newest = recent.find(|it| it.volumes().iter().any(is_predecessor));
            found.extend(newest.map(|it| (volume.describe(), it.at)));
        }
    }
    found
}

/// Adds the host to `ROLE:ID`, and fails if that can mean several volumes. Any other name is returned as it is.
pub fn complete_name(state: &State, units: &[Unit], name: &str) -> Result<String, String> {
    let full_name = |it: &Volume| {
        let is_meant = it.host.is_some() && Volume { host: None, ..it.clone() }.describe() == name;
        is_meant.then(|| it.describe())
    };
    let existing: BTreeSet<_> =
        parts(units).flat_map(Part::volumes).filter_map(|it| full_name(&it)).collect();
    let saved =
        state.platform.backups.catalog.values().flat_map(|it| it.volumes()).filter_map(full_name);
    // Backups that precede all those of an existing volume are from its former host.
    let concurrent = saved.skip_while(|it| !existing.is_empty() && !existing.contains(it));
    let names = Vec::from_iter(concurrent.chain(existing.clone()).collect::<BTreeSet<_>>());
    match names.as_slice() {
        [] => Ok(name.to_owned()),
        [only] => Ok(only.clone()),
        names => Err(format!("{name} is ambiguous; use one of {}", names.join(", "))),
    }
}
