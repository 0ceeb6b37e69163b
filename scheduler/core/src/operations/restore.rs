//! Starts the transfers of a restore, and judges their results.

use std::collections::BTreeSet;

use platform_state::backups::{Command, Phase, Source, Transfer};
use statemachine::Time;
use statemachine::framework::Tenant;

use super::driver::{Action, Context, Driver, Move};
use super::request::{Admitted, Earlier};
use super::wait::{Done, Wait};
use crate::host::View;
use crate::model::operations::{Effect, Plan, Restore, RestoreStage, Target, Verdict, Work};
use crate::model::{Path, Service, State};
use crate::services::{Rejection, unreported_data};
use crate::volumes::units::units;
use crate::volumes::unprotected::unrestorable;

/// Transfers that an operation has started.
#[derive(Clone, Copy)]
pub(super) struct Started<'a> {
    pub(super) state: &'a State,
    pub(super) numbers: &'a [u64],
}

fn names(transfer: &Transfer) -> Vec<String> {
    transfer.volumes.iter().map(|(volume, _)| volume.describe()).collect()
}

/// Returns whether a service is meant to run, or still does. A removed member runs until its turn, and can be deployed again.
fn runs(service: &Service) -> bool {
    !service.is_removed && !service.current.spec.lifecycle.stopped
        || service.instances.values().any(|it| it.stopping.is_none() && !it.is_stopped())
}

/// Returns the time of the data that a restore installs.
pub(super) fn data_time(transfer: &Transfer) -> Time {
    match transfer.source {
        Source::Backup { at, .. } | Source::Kept { at } => at,
        Source::Agent(_) => transfer.at,
    }
}

impl<'a> Started<'a> {
    fn known(self) -> impl Iterator<Item = (u64, &'a Transfer)> {
        let all = &self.state.platform.backups.transfers;
        self.numbers.iter().filter_map(move |number| Some((*number, &**all.get(number)?)))
    }

    /// Returns whether all have succeeded, or once all have ended, why they have not.
    pub(super) fn have_succeeded(self) -> Result<bool, Rejection> {
        if self.known().any(|(_, transfer)| transfer.phase.is_active()) {
            return Ok(false);
        }
        let failures = self.known().filter_map(|(_, transfer)| match &transfer.phase {
            Phase::Failed(cause) => Some(format!("{}: {cause}", names(transfer).join(", "))),
            _ => None,
        });
        let mut failures: Vec<String> = failures.collect();
        if self.known().count() < self.numbers.len() {
            failures.push("a result is no longer known; see `mesolith service volumes`".into());
        }
        if failures.is_empty() { Ok(true) } else { Err(Rejection::Conflict(failures.join("; "))) }
    }

    pub(super) fn waits(self) -> Vec<Wait> {
        let active = self.known().filter(|(_, transfer)| transfer.phase.is_active());
        active
            .map(|(number, it)| Wait::Transfer {
                number,
                volumes: names(it),
                phase: it.phase.name(),
            })
            .collect()
    }

    pub(super) fn done(self, view: View<'_>) -> Vec<Done> {
        let done = self.known().filter_map(|(_, transfer)| {
            let Phase::Done(agent) = transfer.phase else { return None };
            let host = view.cluster.agents.get(&agent)?.description.hostname.clone();
            Some(
                names(transfer)
                    .into_iter()
                    .map(move |volume| Done::Moved { volume, host: host.clone() }),
            )
        });
        done.flatten().collect()
    }

    /// Returns the actions that cancel all of them, unless one has begun to install its data.
    pub(super) fn cancel(self, now: Time) -> Result<Vec<Action>, Rejection> {
        let active = self.known().filter(|(_, transfer)| transfer.phase.is_active());
        let cancel = |(number, _): (u64, &Transfer)| -> Result<Action, Rejection> {
            let command = Command::CancelTransfer { number };
            self.state.platform.decide(now, &command.clone().into())?;
            Ok(Action::platform(command))
        };
        active.map(cancel).collect()
    }
}

impl Restore {
    fn started<'a>(&'a self, state: &'a State) -> Started<'a> {
        match &self.stage {
            RestoreStage::Planned(_) => Started { state, numbers: &[] },
            RestoreStage::Started(numbers) => Started { state, numbers },
        }
    }

    /// Returns its path, or else the innermost group that has all its volumes.
    fn target(&self, transfers: &[Transfer]) -> Target {
        let owners =
            || transfers.iter().flat_map(|it| &it.volumes).map(|(volume, _)| volume.path());
        let is_within = |group: &Path| {
            owners().all(|owner| {
                owner
                    .strip_prefix(group.as_str())
                    .is_some_and(|it| it.is_empty() || it.starts_with('/'))
            })
        };
        let first = owners().next().and_then(|owner| owner.parse::<Path>().ok());
        let groups = std::iter::successors(first, Path::parent);
        let common = groups.take_while(|group| !group.is_root()).find(is_within);
        self.path.clone().or(common).map_or(Target::Cluster, Target::Path)
    }

    /// Fails if a service still waits for data that no backup has.
    fn check_services(&self, state: &State, view: View<'_>) -> Result<(), Rejection> {
        let Some(path) = self.path.as_ref().map(Path::as_str) else { return Ok(()) };
        let unreported =
            unreported_data(state, path).map(|(id, hold)| (id.to_string(), hold.describe(view)));
        let unsaved = unrestorable((state, view.cluster), &units(state, view.cluster), path);
        let held: Vec<_> =
            unreported.chain(unsaved).map(|(id, cause)| format!("{id}: {cause}")).collect();
        if held.is_empty() {
            return Ok(());
        }
        Err(Rejection::Conflict(format!(
            "the volumes are restored, but a restore cannot start {}",
            held.join("; ")
        )))
    }
}

impl Driver for Restore {
    fn kind(&self) -> &'static str {
        "restore"
    }

    fn stage(&self) -> &'static str {
        if matches!(self.stage, RestoreStage::Planned(_)) { "starting" } else { "restoring" }
    }

    fn admit(&self, state: &State, view: View<'_>) -> Result<Admitted, Rejection> {
        let RestoreStage::Planned(transfers) = &self.stage else {
            return Err(Rejection::Conflict("the restore has begun".into()));
        };
        state
            .platform
            .decide(view.now, &Command::StartTransfers { transfers: transfers.clone() }.into())?;
        let all = units(state, view.cluster);
        let parts = all.iter().flat_map(|unit| &unit.parts);
        let replaced = parts.filter(|part| transfers.iter().any(|it| it.includes(&part.labels)));
        let users: BTreeSet<Path> =
            replaced.flat_map(|part| &part.users).filter_map(|id| id.parse().ok()).collect();
        let running =
            users.into_iter().filter(|id| state.services.get(id).is_some_and(|it| runs(it)));
        let volumes = transfers.iter().flat_map(|transfer| {
            let at = data_time(transfer);
            names(transfer)
                .into_iter()
                .map(move |name| Effect::VolumeReplaced { volume: name.into(), at })
        });
        let skipped = self.skipped.iter().cloned().map(Effect::NotRestored);
        let killed = (transfers.iter().flat_map(|transfer| &transfer.volumes))
            .filter(|(it, _)| Tenant::of_resource(&it.resource).is_some())
            .map(|(it, _)| Effect::VolumeTasksKilled(it.describe().into()));
        let stops = running.map(Effect::Interrupted).chain(killed);
        let effects = stops.chain(volumes).chain(skipped).collect();
        Ok(Admitted {
            target: self.target(transfers),
            plan: Plan { effects },
            work: Work::Restore(Self { skipped: Vec::new(), ..self.clone() }),
            earlier: Earlier::Unaffected,
        })
    }

    fn next(&self, context: Context<'_>) -> Result<Option<Move>, Rejection> {
        if let RestoreStage::Planned(transfers) = &self.stage {
            let (numbers, action) = context.start_transfers(transfers.clone())?;
            let work =
                Work::Restore(Self { stage: RestoreStage::Started(numbers), ..self.clone() });
            return Ok(Some(Move::to(work, vec![action])));
        } else if !self.started(context.state).have_succeeded()? {
            return Ok(None);
        }
        self.check_services(context.state, context.view)?;
        Ok(Some(Move::end(Verdict::Succeeded)))
    }

    fn waits(&self, context: Context<'_>) -> Vec<Wait> {
        self.started(context.state).waits()
    }

    fn done(&self, context: Context<'_>) -> Vec<Done> {
        self.started(context.state).done(context.view)
    }

    fn cancel(&self, context: Context<'_>) -> Result<Vec<Action>, Rejection> {
        self.started(context.state).cancel(context.view.now)
    }
}
