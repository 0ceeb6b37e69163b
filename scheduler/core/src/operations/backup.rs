//! Requests backups, and judges whether everything under a path is saved.

use std::sync::Arc;

use platform_state::backups::{self, CLUSTER, Volume};
use statemachine::Time;

use super::driver::{Action, Context, Driver, Move};
use super::request::{Admitted, Earlier};
use super::wait::{Done, Wait};
use crate::host::View;
use crate::model::State;
use crate::model::operations::{Backup, Effect, Plan, Target, Verdict, Work};
use crate::services::Rejection;
use crate::volumes::restorable::{JOURNAL_FAILED, saved_times};
use crate::volumes::units::{Part, Unit, units};
use crate::volumes::unprotected::unprotected;

/// The results of a request so far.
#[derive(Debug, Default)]
struct Tally {
    /// The number of volumes under its path now.
    volumes: usize,
    pending: Vec<Wait>,
    failures: Vec<String>,
}

impl Backup {
    /// Iterates over the parts that it must save.
    fn parts<'a>(&'a self, units: &'a [Unit]) -> impl Iterator<Item = &'a Part> {
        units.iter().flat_map(move |unit| {
            unit.parts.iter().filter(move |part| {
                part.is_under(&self.path) && !part.is_marker() && !unit.is_excluded(part)
            })
        })
    }

    fn request(&self) -> backups::Command {
        backups::Command::RequestBackup { path: self.path.clone() }
    }

    fn tally(&self, Context { state, view, operation, .. }: Context<'_>) -> Tally {
        let (stored, since) = (&state.platform.backups, Some(operation.at));
        let (all, latest, saved) =
            (units(state, view.cluster), stored.latest_times(), saved_times(stored));
        let failure = |key: &str| stored.failures.get(key).filter(|it| Some(it.at) >= since);
        let (mut tally, mut volumes_at) = (Tally::default(), since);
        for part in self.parts(&all) {
            let owner = &part.owner;
            tally.volumes += part.names.len();
            tally.failures.extend(part.names.iter().filter(|_| part.agent.is_none()).map(|name| {
                format!("{owner}/{name}: no agent has it; see `mesolith service volumes {owner}`")
            }));
            for volume in part.volumes() {
                let (key, name) = (volume.key(), volume.describe());
                let stored_at = latest.get(&*key).copied().filter(|at| Some(*at) >= since);
                // Later ones must not count: a volume with `failover` gets one every minute, and the journal only hourly.
                volumes_at = volumes_at.max(first_backup(stored, &volume, operation.at));
                if saved.get(&*key).copied() >= since {
                    continue;
                }
                match (failure(&key), stored_at) {
                    (Some(failed), _) => tally.failures.push(format!("{name}: {}", failed.cause)),
                    (None, Some(at)) if failure(CLUSTER).is_some_and(|it| it.at >= at) => {
                        tally.failures.push(format!("{name}: {JOURNAL_FAILED}"));
                    }
                    (None, Some(_)) if tally.pending.contains(&Wait::ClusterBackup) => {}
                    (None, Some(_)) => tally.pending.push(Wait::ClusterBackup),
                    (None, None) => {
                        tally.pending.push(Wait::Backup { key: key.into_owned(), volume: name });
                    }
                }
            }
        }
        if self.path.is_empty() {
            // The journal is saved even if an image is not.
            let is_saved = stored.journal().map(|journal| journal.at) >= volumes_at
                && !stored.failures.contains_key(CLUSTER);
            let cause = failure(CLUSTER)
                .map(|failed| failed.cause.to_string())
                .or_else(|| stored.displacement());
            if let Some(cause) = cause {
                tally.failures.push(format!("(cluster): {cause}"));
            } else if !is_saved && !tally.pending.contains(&Wait::ClusterBackup) {
                tally.pending.push(Wait::ClusterBackup);
            }
        }
        tally
    }
}

/// Returns the time of a volume's first backup at or after `since`.
fn first_backup(stored: &backups::State, volume: &Volume, since: Time) -> Option<Time> {
    let key = volume.key();
    let mut recent = stored.catalog.values().filter(|backup| backup.at >= since);
    Some(recent.find(|backup| backup.volumes().iter().any(|saved| saved.key() == key))?.at)
}

impl Driver for Backup {
    fn kind(&self) -> &'static str {
        "backup"
    }

    fn stage(&self) -> &'static str {
        if self.is_requested { "saving" } else { "starting" }
    }

    fn admit(&self, state: &State, view: View<'_>) -> Result<Admitted, Rejection> {
        state.platform.decide(view.now, &self.request().into())?;
        let count = self.parts(&units(state, view.cluster)).map(|part| part.names.len()).sum();
        let unsaved = unprotected(state).into_iter().filter(|mount| mount.is_under(&self.path));
        let mut effects: Vec<Effect> = unsaved
            .map(|mount| Effect::Unsaved {
                cause: mount.describe().into(),
                workload: mount.workload,
                path: mount.path.into(),
                is_at_risk: mount.is_at_risk,
            })
            .collect();
        let target = if self.path.is_empty() {
            effects.push(Effect::ClusterSaved);
            Target::Cluster
        } else if count == 0 {
            let causes = effects.iter().map(|effect| format!("; {effect}")).collect::<Vec<_>>();
            return Err(Rejection::Conflict(format!(
                "{} has no volume that backups include{}",
                self.path,
                causes.concat()
            )));
        } else {
            Target::Path(self.path.parse().map_err(|_| Rejection::NotFound(self.path.to_string()))?)
        };
        effects.extend((count > 0).then_some(Effect::VolumesSaved(count)));
        let (plan, work) = (Plan { effects }, Work::Backup(self.clone()));
        Ok(Admitted { target, plan, work, earlier: Earlier::Unaffected })
    }

    fn next(&self, context: Context<'_>) -> Result<Option<Move>, Rejection> {
        if !self.is_requested {
            let work = Work::Backup(Self { is_requested: true, ..self.clone() });
            return Ok(Some(Move::to(work, vec![Action::platform(self.request())])));
        }
        let policy = context.state.platform.backups.policy.as_ref();
        if policy.is_none_or(|policy| policy.is_paused || policy.is_rehearsal) {
            return Err(Rejection::Conflict("backups were turned off".into()));
        }
        let Tally { volumes, pending, mut failures } = self.tally(context);
        if !pending.is_empty() {
            return Ok(None);
        }
        let effects = context.operation.plan.effects.iter();
        if effects
            .clone()
            .any(|it| matches!(it, Effect::VolumesSaved(planned) if *planned > volumes))
        {
            failures.push("a volume or its service was removed during the backup".into());
        }
        let at_risk = effects.filter(|it| matches!(it, Effect::Unsaved { is_at_risk: true, .. }));
        failures.extend(at_risk.map(ToString::to_string));
        if failures.is_empty() {
            Ok(Some(Move::end(Verdict::Succeeded)))
        } else {
            Err(Rejection::Conflict(failures.join("; ")))
        }
    }

    fn waits(&self, context: Context<'_>) -> Vec<Wait> {
        self.tally(context).pending
    }

    fn done(&self, Context { state, view, operation, .. }: Context<'_>) -> Vec<Done> {
        let (stored, all) = (&state.platform.backups, units(state, view.cluster));
        let (saved, end) = (saved_times(stored), operation.ended_at().unwrap_or(Time(u64::MAX)));
        let is_saved = |volume: &Volume| {
            first_backup(stored, volume, operation.at)
                .is_some_and(|at| at <= end && saved.get(&*volume.key()) >= Some(&at))
        };
        let volumes = self.parts(&all).flat_map(Part::volumes).filter(is_saved);
        let has_cluster = self.path.is_empty() && operation.verdict == Some(Verdict::Succeeded);
        volumes
            .map(|volume| Done::Saved { volume: volume.describe() })
            .chain(has_cluster.then_some(Done::ClusterSaved))
            .collect()
    }

    fn cancel(&self, context: Context<'_>) -> Result<Vec<Action>, Rejection> {
        let keys = self.tally(context).pending.into_iter().filter_map(|wait| match wait {
            Wait::Backup { key, .. } => Some(Arc::from(key)),
            _ => None,
        });
        let subjects: Vec<Arc<str>> = keys.collect();
        if subjects.is_empty() {
            return Ok(Vec::new());
        }
        // The controller withdraws the order of a backup that has failed.
        let failure = backups::Failure { at: context.view.now, cause: "it was cancelled".into() };
        Ok(vec![Action::platform(backups::Command::RecordBackupFailure { subjects, failure })])
    }
}
