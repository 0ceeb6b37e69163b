//! Compares the catalog with the snapshots that the repository has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::Time;

use super::{Backup, Event, Failure, Source, State};

/// The maximum number of backups that one comparison adds to the catalog. The newest are preferred.
const FOUND_MAX: usize = 5_000;

/// The content of both repositories.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    pub snapshots: Vec<Stored>,
    /// The highest epoch of the snapshots that only masters can write.
    pub owner: Time,
}

/// A snapshot in a repository.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    pub id: Arc<str>,
    /// Its first id, if it is a copy.
    pub original: Option<Arc<str>>,
    pub epoch: Time,
    /// What its tags describe, if it has volumes of this cluster.
    pub backup: Option<Backup>,
}

/// A listing, and how to read it.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    pub listing: Arc<Listing>,
    /// The [`State::latest_number`] when the listing began. It can lack later backups.
    pub through: u64,
    /// The described snapshots from before this time enter the catalog.
    pub adopts_before: Time,
    /// When the masters were restored, if their predecessors may have expired backups that the catalog has.
    pub restored_at: Option<Time>,
}

/// A backup that has left the catalog, because the repository lacks its snapshot. It returns if that reappears.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Missing {
    pub backup: Arc<Backup>,
    pub since: Time,
    /// Whether it should exist, and no administrator has accepted that it does not.
    pub is_loss: bool,
}

/// What a comparison changes, by the numbers of backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Differences {
    /// The backups that have returned, or whose snapshot has another id, with the current id.
    pub located: Vec<(u64, Arc<str>)>,
    /// The backups that only the repository knew.
    pub found: Vec<(u64, Arc<Backup>)>,
    /// The backups whose snapshot is absent, and whether that is a loss.
    pub missing: Vec<(u64, bool)>,
    /// The backups that are absent, and no longer wanted.
    pub dropped: Vec<u64>,
}

/// The ids of the stored snapshots, by those ids and by their first ones.
struct Index<'a>([BTreeMap<&'a str, &'a Arc<str>>; 2]);

impl<'a> Index<'a> {
    fn new(listing: &'a Listing) -> Self {
        let all = || listing.snapshots.iter();
        let originals = all().filter_map(|it| Some((it.original.as_deref()?, &it.id)));
        Self([all().map(|it| (&*it.id, &it.id)).collect(), originals.collect()])
    }

    /// Returns the full id of a backup's snapshot. Some versions of restic name a new snapshot by the start of its id.
    fn find(&self, backup: &Backup) -> Option<&'a Arc<str>> {
        [&backup.snapshot].into_iter().chain(&backup.details.original).find_map(|id| {
            self.0.iter().find_map(|ids| {
                let (full, current) = ids.range::<&str, _>(&**id..).next()?;
                full.starts_with(&**id).then_some(*current)
            })
        })
    }
}

impl State {
    /// Returns the number of the latest backup or transfer.
    pub fn latest_number(&self) -> u64 {
        self.latest
    }

    /// Describes the backups that have vanished from the repository.
    pub fn loss(&self) -> Option<Failure> {
        let lost = || self.missing.values().filter(|it| it.is_loss);
        let newest = lost().next_back()?;
        let cause = format!(
            "the repository has lost {} snapshot(s), such as {:.8}; put them back, \
             or accept the loss by running `mesolith backup enable` again",
            lost().count(),
            newest.backup.snapshot
        );
        Some(Failure { at: newest.since, cause: cause.into() })
    }

    /// Returns the event that makes the catalog match a listing, if they differ. `is_expected` says that the listing is of
    /// another location, where an absent snapshot is no loss.
    pub(super) fn compare(
        &self,
        now: Time,
        comparison: &Comparison,
        is_expected: bool,
    ) -> Option<Event> {
        let (index, mut changes) = (Index::new(&comparison.listing), Differences::default());
        let retention_ms = self.policy.as_ref().map_or(0, |policy| policy.retention_ms);
        let (mut known, mut absent) = (BTreeSet::new(), Vec::new());
        let missing = self.missing.iter().map(|(number, it)| (number, &it.backup));
        for (number, backup) in self.catalog.iter().chain(&self.expired).chain(missing) {
            match (index.find(backup), self.missing.get(number)) {
                (Some(id), missing) => {
                    known.insert(id);
                    if !id.starts_with(&*backup.snapshot) {
                        changes.located.push((*number, id.clone()));
                    } else if missing.is_some() {
                        changes.located.push((*number, backup.snapshot.clone()));
                    }
                }
                (None, Some(missing)) if now.since_ms(missing.since) >= retention_ms => {
                    changes.dropped.push(*number);
                }
                (None, None)
                    if *number <= comparison.through && self.catalog.contains_key(number) =>
                {
                    absent.push((*number, backup));
                }
                (None, _) => {}
            }
        }
        // An absent backup hides no older one that the repository has.
        let mut present = self.clone();
        let missing = absent.iter().map(|(number, _)| (*number, false)).collect();
        present.apply_differences(now, &Differences { missing, ..changes.clone() });
        changes.found = present.adoptable(comparison, &known);
        if !absent.is_empty() {
            let mut whole = self.clone();
            whole.apply_differences(now, &changes);
            let mut unwanted = BTreeSet::from_iter(whole.expired(now, |_| true));
            unwanted.extend(comparison.restored_at.iter().flat_map(|at| whole.expirable(*at)));
            for (number, backup) in absent {
                if unwanted.contains(&number) && !is_expected {
                    changes.dropped.push(number);
                } else {
                    // The journal that the masters were restored from has superseded the cluster's listed backups.
                    let is_superseded = comparison.restored_at.is_some_and(|at| backup.at < at)
                        && backup.volumes().is_empty();
                    changes
                        .missing
                        .push((number, !(is_expected || is_superseded || self.is_rehearsal())));
                }
            }
        }
        (changes != Differences::default())
            .then(|| Event::CatalogCompared { differences: Arc::new(changes) })
    }

    /// Numbers the described snapshots that are newer than all listed backups of their volumes, so that the order of the
    /// catalog remains that of time.
    fn adoptable(
        &self,
        comparison: &Comparison,
        known: &BTreeSet<&Arc<str>>,
    ) -> Vec<(u64, Arc<Backup>)> {
        let latest = self.latest_times();
        let unknown = comparison.listing.snapshots.iter().filter(|it| !known.contains(&it.id));
        let mut found: Vec<&Backup> = unknown
            .filter_map(|it| {
                it.backup.as_ref().filter(|backup| self.has_owned(it.epoch, backup.at))
            })
            .filter(|backup| backup.at < comparison.adopts_before && !backup.volumes().is_empty())
            .filter(|backup| {
                backup.volumes().iter().all(|it| latest.get(&*it.key()) < Some(&backup.at))
            })
            .collect();
        found.sort_by_key(|backup| backup.at);
        let newest = found.split_off(found.len().saturating_sub(FOUND_MAX));
        (self.latest + 1..).zip(newest.into_iter().cloned().map(Arc::new)).collect()
    }

    pub(super) fn apply_differences(&mut self, at: Time, differences: &Differences) {
        for (number, id) in &differences.located {
            self.catalog.extend(self.missing.remove(number).map(|it| (*number, it.backup)));
            self.rename(*number, id);
        }
        for (number, backup) in &differences.found {
            self.catalog.insert(*number, backup.clone());
            self.latest = *number;
        }
        for &(number, is_loss) in &differences.missing {
            let backup = self.catalog.remove(&number);
            self.missing
                .extend(backup.map(|backup| (number, Missing { backup, since: at, is_loss })));
        }
        for number in &differences.dropped {
            self.catalog.remove(number);
            self.missing.remove(number);
        }
    }

    /// Gives a backup, and the restores that read it, the id of its copy.
    fn rename(&mut self, number: u64, id: &Arc<str>) {
        let backup = self.catalog.get_mut(&number).or_else(|| self.expired.get_mut(&number));
        let Some(backup) = backup.filter(|it| it.snapshot != *id).map(Arc::make_mut) else {
            return;
        };
        let former = std::mem::replace(&mut backup.snapshot, id.clone());
        backup.details.original.get_or_insert_with(|| former.clone());
        for number in self.active().map(|(number, _)| number).collect::<Vec<_>>() {
            if let Some(transfer) = self.transfers.get_mut(&number)
                && let Source::Backup { snapshot, .. } = &mut Arc::make_mut(transfer).source
                && *snapshot == former
            {
                snapshot.clone_from(id);
            }
        }
    }

    /// Ends the warning about the backups that are missing now.
    pub(super) fn accept_losses(&mut self) {
        let accept =
            |(number, it): (&u64, &Missing)| (*number, Missing { is_loss: false, ..it.clone() });
        self.missing = self.missing.iter().map(accept).collect();
    }
}
