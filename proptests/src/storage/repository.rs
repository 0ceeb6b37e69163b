//! A repository that fails and stalls, and the adapter through which the leader uses it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controllers::Adapter;
use controllers::backups::{
    Assignments, Backups, Description, Done, Order, Outcome, Reports, Snapshot, Task,
};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use journal::runtime;
use platform_state::backups::{self, Listing, Source};
use scheduler_core::volumes::units::units;
use scheduler_core::{State, View};
use statemachine::Time;

use super::Storage;
use crate::environment::Environment;
use crate::executor::lock;
use crate::invariants::{Violation, require};

#[derive(Debug, Default)]
pub(super) struct Repository {
    snapshots: BTreeMap<Arc<str>, Stored>,
    /// Until this virtual time, requests fail. A deletion then removes some of its snapshots.
    pub(super) failing_until: u64,
    /// Until this virtual time, requests get no response.
    pub(super) stalled_until: u64,
    /// Whether no verification ever ends, even after the other faults.
    pub(super) hangs_verification: bool,
    is_healed: bool,
    restores: u32,
    /// The committed epoch of the cluster, and that of a copy which it knows to have taken over.
    epoch: Time,
    displaced_by: Option<Time>,
    /// A task that changes the repository, and has started while the cluster knew of that copy.
    trespass: Option<Task>,
}

#[derive(Clone, Debug)]
struct Stored {
    location: Arc<str>,
    original: Option<Arc<str>>,
    epoch: Time,
    description: Option<Arc<Description>>,
    is_after_faults: bool,
    /// Once it is deleted, the number of restores of the masters before that.
    deleted_in: Option<u32>,
    /// Whether another program has deleted it.
    is_removed: bool,
}

impl Stored {
    fn exists(&self) -> bool {
        self.deleted_in.is_none() && !self.is_removed
    }
}

fn snapshot(id: &Arc<str>) -> Snapshot {
    Snapshot { id: id.clone(), bytes: 1, allocated_bytes: Some(1), ..Snapshot::default() }
}

impl Repository {
    pub(super) fn observe(&mut self, env: &Environment) {
        let state = &env.oracle.services.state().platform.backups;
        (self.is_healed, self.restores) = (env.healed, env.oracle.workloads.restores);
        (self.epoch, self.displaced_by) = (state.epoch(), state.displaced_by);
        if env.healed {
            (self.failing_until, self.stalled_until) = (0, 0);
        }
    }

    fn insert(&mut self, stored: Stored) -> Snapshot {
        let id: Arc<str> = format!("{:08x}", self.snapshots.len()).into();
        self.snapshots.insert(id.clone(), stored);
        snapshot(&id)
    }

    pub(super) fn store(
        &mut self,
        location: &Arc<str>,
        description: Option<&Arc<Description>>,
    ) -> Snapshot {
        self.insert(Stored {
            location: location.clone(),
            original: None,
            epoch: description.map_or(self.epoch, |it| it.epoch),
            description: description.cloned(),
            is_after_faults: self.is_healed,
            deleted_in: None,
            is_removed: false,
        })
    }

    fn at<'a>(&'a self, location: &'a str) -> impl Iterator<Item = (&'a Arc<str>, &'a Stored)> {
        self.snapshots.iter().filter(move |(_, it)| *it.location == *location && it.exists())
    }

    /// Copies the snapshots that another location lacks under new ids, as `restic copy` does.
    pub(super) fn copy(&mut self, from: &str, to: &Arc<str>) {
        let first =
            |(id, it): (&Arc<str>, &Stored)| it.original.clone().unwrap_or_else(|| id.clone());
        let present: Vec<_> = self.at(to).map(first).collect();
        let copies = self.at(from).map(|it| Stored {
            location: to.clone(),
            original: Some(first(it)),
            ..it.1.clone()
        });
        for copy in copies.collect::<Vec<_>>() {
            if !present.iter().any(|id| copy.original.as_ref() == Some(id)) {
                self.insert(copy);
            }
        }
    }

    /// Deletes a snapshot behind the cluster's back.
    pub(super) fn remove(&mut self, snapshot: &str) {
        if let Some(stored) = self.snapshots.get_mut(snapshot) {
            stored.is_removed = true;
        }
    }

    /// Stores the journal of a restored copy of the cluster.
    pub(super) fn usurp(&mut self, location: &Arc<str>, now: Time) {
        let own = self.epoch;
        self.epoch = now.max(own.max(self.list(location).owner).after_ms(1));
        self.store(location, None);
        self.epoch = own;
    }

    pub(super) fn list(&self, location: &str) -> Listing {
        let describe = |(id, it): (&Arc<str>, &Stored)| {
            let mut backup =
                it.description.as_ref().map(|description| description.backup(snapshot(id)));
            if let Some(backup) = &mut backup {
                backup.details.original.clone_from(&it.original);
            }
            backups::Stored {
                id: id.clone(),
                original: it.original.clone(),
                epoch: it.epoch,
                backup,
            }
        };
        let of_masters = self.at(location).filter(|(_, it)| it.description.is_none());
        let owner = of_masters.map(|(_, it)| it.epoch).max().unwrap_or_default();
        Listing { snapshots: self.at(location).map(describe).collect(), owner }
    }

    pub(super) fn has(&self, snapshot: &str) -> bool {
        self.snapshots.get(snapshot).is_some_and(Stored::exists)
    }

    fn perform(&mut self, location: &Arc<str>, task: &Task, now: u64) -> Outcome {
        let fails = now < self.failing_until;
        let done = match task {
            Task::Open => Done::Opened { owner: self.list(location).owner },
            Task::List | Task::Verify { .. } => Done::Listed(Arc::new(self.list(location))),
            Task::StoreBlob(_) => Done::Blob(self.store(location, None)),
            Task::StoreJournal => Done::Journal {
                keys: self.store(location, None),
                journal: self.store(location, None),
            },
            Task::Delete(backups) => {
                for backup in backups.iter().step_by(if fails { 2 } else { 1 }) {
                    if let Some(stored) = self
                        .snapshots
                        .get_mut(&backup.snapshot)
                        .filter(|it| it.location == *location)
                    {
                        stored.deleted_in.get_or_insert(self.restores);
                    }
                }
                Done::Nothing
            }
        };
        if fails { Err("the storage is unavailable".into()) } else { Ok(done) }
    }

    /// Checks that the catalog and the active restores name only snapshots that the cluster has not deleted. Restored masters
    /// do not know what the lost ones have deleted.
    pub(super) fn check(&self, state: &backups::State) -> Result<(), Violation> {
        let Some(policy) = &state.policy else { return Ok(()) };
        let stored = |id: &Arc<str>| {
            self.snapshots.get(id).filter(|it| it.deleted_in != Some(self.restores))
        };
        let mut listed = state.catalog.values().map(|backup| &backup.snapshot);
        let missing =
            listed.find(|id| stored(id).is_none_or(|it| it.location != policy.repository));
        let missing = missing.or_else(|| {
            state.active().find_map(|(_, transfer)| match &transfer.source {
                Source::Backup { snapshot, .. } => stored(snapshot).is_none().then_some(snapshot),
                Source::Agent(_) | Source::Kept { .. } => None,
            })
        });
        require(missing.is_none(), "a listed backup is in the repository", || {
            format!("snapshot {missing:?}")
        })?;
        require(self.trespass.is_none(), "only its owner changes a repository", || {
            format!("{:?}", self.trespass)
        })
    }

    pub(super) fn unfinished(
        &self,
        scheduler: &State,
        cluster: &statemachine::State,
    ) -> Option<String> {
        let state = Some(&scheduler.platform.backups).filter(|state| state.policy.is_some())?;
        let is_fresh = |backup: &backups::Backup| {
            self.snapshots.get(&backup.snapshot).is_some_and(|it| it.is_after_faults)
        };
        if let Some(transfer) = state.running().next() {
            return Some(format!("a restore is {}", transfer.phase.name()));
        } else if !state.journal().is_some_and(|journal| is_fresh(journal)) {
            return Some("the journal has no new backup".into());
        } else if !state.expired.is_empty() && !self.hangs_verification {
            return Some("expired snapshots are not deleted".into());
        } else if !self.hangs_verification
            && let Some(gone) = state.catalog.values().find(|it| !self.has(&it.snapshot))
        {
            return Some(format!("the deleted snapshot {} is listed", gone.snapshot));
        }
        let fresh = state.catalog.values().filter(|backup| is_fresh(backup));
        let saved: Vec<&str> =
            fresh.flat_map(|backup| backup.volumes()).map(backups::Volume::id).collect();
        let parts = units(scheduler, cluster).into_iter().flat_map(|unit| unit.parts);
        let mut reachable = parts
            .filter(|part| part.agent.and_then(|id| cluster.agents.get(&id)?.session()).is_some());
        let unsaved = reachable
            .find_map(|part| part.volumes().find(|volume| !saved.contains(&volume.id())))?;
        Some(format!("{} has no new backup", unsaved.describe()))
    }
}

/// Waits until the repository responds.
pub(super) async fn delay(storage: &Storage) {
    loop {
        runtime::sleep(Duration::from_millis(50 + runtime::random() % 500)).await;
        let model = lock(&storage.0);
        if model.now >= model.repository.stalled_until {
            return;
        }
    }
}

pub(super) struct BackupAdapter(pub(super) Storage);

impl Adapter<Backups> for BackupAdapter {
    fn is_used(&self, state: &State) -> bool {
        state.platform.backups.is_used()
    }

    fn reports(&self, state: &State, view: View<'_>) -> Reports {
        let location =
            state.platform.backups.policy.as_ref().map(|policy| policy.repository.to_string());
        Reports {
            free_bytes: std::collections::BTreeMap::new(),
            units: units(state, view.cluster).into(),
            agents: lock(&self.0.0).hosts.reports(),
            access: location.ok_or_else(|| "backups are off".to_owned()),
            is_recovering: false,
        }
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        self.0.changes()
    }

    fn perform(&self, _: u64, order: Order) -> BoxFuture<'static, Outcome> {
        let storage = self.0.clone();
        Box::pin(async move {
            let Order::Repository(policy, task) = order else {
                return Err("no recovery is pending".into());
            };
            {
                let repository = &mut lock(&storage.0).repository;
                let writes =
                    matches!(task, Task::StoreBlob(_) | Task::StoreJournal | Task::Delete(_));
                if writes && repository.displaced_by.is_some() {
                    repository.trespass = Some(task.clone());
                }
            }
            delay(&storage).await;
            if matches!(task, Task::Verify { .. }) && lock(&storage.0).repository.hangs_verification
            {
                std::future::pending::<()>().await;
            }
            let outcome = {
                let model = &mut *lock(&storage.0);
                model.is_changed = true;
                model.repository.perform(&policy.repository, &task, model.now)
            };
            // The leader can fail between the effect and the response.
            delay(&storage).await;
            outcome
        })
    }

    fn publish(&self, _: u64, assignments: Option<Assignments>) {
        lock(&self.0.0).hosts.assignments = assignments.unwrap_or_default();
    }
}
