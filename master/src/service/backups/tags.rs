//! Writes the description of a snapshot as restic's tags, and reads it back.
//!
//! Agents store the snapshots of volumes, so a description is sealed with the recovery key, which they do not have.

use std::collections::{BTreeMap, BTreeSet};

use backup::listing::Listed;
use backup::tags::{ALLOCATED_BYTES, BYTES, CLUSTER, DELAY_MS, EPOCH, SEAL, tag};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use controllers::backups::{Description, Snapshot};
use platform_state::backups::{Backup, Listing, Stored, Volume};
use statemachine::Time;

const ORDERED_MS: &str = "ordered_ms";
const RELEASE: &str = "release";
const SCHEDULED: &str = "scheduled";
/// A volume's name, for people.
const VOLUME: &str = "volume";
/// A volume as the catalog has it.
const RECORD: &str = "record";
const SEALED: [&str; 6] = [CLUSTER, EPOCH, ORDERED_MS, RELEASE, SCHEDULED, RECORD];
/// The tags are arguments of restic. A snapshot with more has no description.
const TAG_BYTES_MAX: usize = 512 << 10;
/// No order lasts longer.
const DELAY_MAX_MS: u64 = 86_400_000;

/// Returns the tags that every snapshot has.
pub(super) fn of_writer(cluster: &str, epoch: Time) -> Vec<String> {
    vec![tag(CLUSTER, cluster), tag(EPOCH, epoch.0)]
}

/// Returns the tags of a snapshot of volumes.
pub(super) fn write(description: &Description, key: &str) -> Vec<String> {
    let mut tags = of_writer(&description.cluster, description.epoch);
    tags.push(tag(ORDERED_MS, description.at.0));
    tags.extend(description.release.map(|number| tag(RELEASE, number)));
    tags.extend(description.is_scheduled.then(|| tag(SCHEDULED, true)));
    for volume in &description.volumes {
        let record = BASE64.encode(serde_json::to_vec(volume).unwrap_or_default());
        tags.extend([tag(VOLUME, volume.describe()), tag(RECORD, record)]);
    }
    if tags.iter().map(String::len).sum::<usize>() > TAG_BYTES_MAX {
        return of_writer(&description.cluster, description.epoch);
    }
    tags.push(tag(SEAL, seal(&tags, key)));
    tags
}

fn seal(tags: &[String], key: &str) -> String {
    let is_sealed =
        |tag: &&str| tag.split_once('=').is_some_and(|(name, _)| SEALED.contains(&name));
    let sealed: BTreeSet<&str> = tags.iter().map(String::as_str).filter(is_sealed).collect();
    let digest = pki::fingerprint(Vec::from_iter(sealed).join(",").as_bytes());
    pki::fingerprint(format!("description:{key}:{digest}").as_bytes())
}

fn read(listed: &Listed, key: &str) -> Option<Backup> {
    listed.values(SEAL).next().filter(|own| *own == seal(&listed.tags, key))?;
    let volume = |record: &str| serde_json::from_slice::<Volume>(&BASE64.decode(record).ok()?).ok();
    let description = Description {
        at: Time(listed.number(ORDERED_MS)?),
        volumes: listed.values(RECORD).map(volume).collect::<Option<_>>()?,
        release: listed.number(RELEASE),
        is_scheduled: listed.values(SCHEDULED).next().is_some(),
        ..Description::default()
    };
    let mut backup = description.backup(Snapshot {
        id: listed.id.as_str().into(),
        bytes: listed.number(BYTES)?,
        delay_ms: listed.number(DELAY_MS).unwrap_or(0).min(DELAY_MAX_MS),
        allocated_bytes: listed.number(ALLOCATED_BYTES),
        ..Snapshot::default()
    });
    backup.details.original = listed.original.as_deref().map(Into::into);
    Some(backup)
}

/// Returns the highest epoch among the snapshots of the repository `cluster`.
pub(super) fn owner(cluster: &[Listed]) -> Time {
    Time(cluster.iter().map(Listed::epoch).max().unwrap_or(0))
}

/// Reads the snapshots of both repositories. A description that several snapshots have counts for none, since one has copied it.
pub(super) fn listing(cluster: &[Listed], volumes: &[Listed], key: &str) -> Listing {
    let mut uses = BTreeMap::<&str, usize>::new();
    for seal in volumes.iter().filter_map(|listed| listed.values(SEAL).next()) {
        *uses.entry(seal).or_default() += 1;
    }
    let stored = |listed: &Listed| Stored {
        id: listed.id.as_str().into(),
        original: listed.original.as_deref().map(Into::into),
        epoch: Time(listed.epoch()),
        backup: listed
            .values(SEAL)
            .next()
            .filter(|seal| uses.get(seal) == Some(&1))
            .and_then(|_| read(listed, key)),
    };
    Listing {
        snapshots: cluster.iter().chain(volumes).map(stored).collect(),
        owner: owner(cluster),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_is_read_back_unless_it_was_changed_or_copied() {
        let resource = statemachine::testing::volume("data", "team", 8)
            .iter()
            .next()
            .expect("a volume")
            .clone();
        let (owner, name) = ("/team/shop".into(), "a, b".into());
        let volumes =
            vec![Volume { resource, owner, name, index: Some(1), users: Vec::new(), host: None }];
        let description = Description {
            at: Time(5),
            volumes,
            release: Some(3),
            is_scheduled: true,
            ..Description::default()
        };
        let mut tags = write(&description, "key");
        assert!(!tags.concat().contains([',', ' ']), "{tags:?}");
        tags.extend([tag(BYTES, 7), tag(DELAY_MS, 2), "own".into()]);
        let listed = Listed { id: "ab".into(), tags, ..Listed::default() };
        let first = |volumes: &[Listed], key| listing(&[], volumes, key).snapshots.remove(0).backup;
        let snapshot = Snapshot { id: "ab".into(), bytes: 7, delay_ms: 2, ..Snapshot::default() };
        assert_eq!(first(std::slice::from_ref(&listed), "key"), Some(description.backup(snapshot)));
        let mut changed = listed.clone();
        changed.tags.insert(0, tag(ORDERED_MS, 9));
        assert_eq!(first(&[changed], "key"), None);
        assert_eq!(first(std::slice::from_ref(&listed), "another key"), None);
        assert_eq!(first(&[listed.clone(), listed], "key"), None);
    }
}
