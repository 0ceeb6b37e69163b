//! The commands about backups and transfers, and their validation.

use std::sync::Arc;

use statemachine::{AgentId, Time};

use super::{Backup, Comparison, Event, Failure, Phase, Policy, State, Transfer, Volume};
use crate::Rejection;

const INTERVAL_MIN_MS: u64 = 60_000;
const CAUSE_CHARS_MAX: usize = 500;

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Sets the policy. Another repository starts with an empty catalog, unless it `is_copy` of the previous one.
        ConfigureBackups { policy: Arc<Policy>, is_copy: bool },
        /// Sets the policy, and keeps those backups in the catalog that its repository has.
        AttachRepository { policy: Arc<Policy>, comparison: Comparison, takes_over: bool },
        /// Makes the catalog match the repository.
        CompareCatalog { comparison: Comparison },
        /// Makes this cluster the repository's owner, after the one with this epoch.
        ClaimRepository { owner: Time },
        /// Records that this cluster has lost the repository, if its owner has a later epoch.
        RecordOwner { owner: Time },
        /// Asks for new backups of the volumes under a path. The empty path includes the cluster.
        RequestBackup { path: Arc<str> },
        /// Records nothing, and is rejected unless the policy has this repository. It guards the results that follow it.
        CheckRepository { repository: Arc<str> },
        RecordBackup { backup: Arc<Backup> },
        RecordBackupFailure { subjects: Vec<Arc<str>>, failure: Failure },
        /// Records a verification of the repository, and expires backups unless a restore reads them.
        RecordVerification { at: Time, expired: Vec<u64> },
        /// Expires backups unless a restore reads them.
        ExpireBackups { numbers: Vec<u64> },
        /// Records that the snapshots of expired backups no longer exist.
        RecordDeletion { numbers: Vec<u64> },
        /// Starts all of the transfers or none. A restore takes the place of an earlier one of the same volumes.
        StartTransfers { transfers: Vec<Transfer> },
        /// Ends the current phase of a transfer. The scheduler changes the owner of the volumes with [`Phase::Installing`].
        AdvanceTransfer { number: u64, phase: Phase },
        /// Fails a transfer, unless its target already owns the volumes.
        CancelTransfer { number: u64 },
        /// Releases the reservation that an agent has kept of volumes that another agent now owns.
        ReleaseFormerCopy { agent: AgentId, labels: Vec<u8> },
        /// Gives up all disconnected agents of a restored cluster, without replacing their volumes by empty ones.
        AbandonAgents {},
    }
}

pub(crate) fn decide(
    all: &impl AsRef<State>,
    now: Time,
    command: &Command,
) -> Result<Vec<Event>, Rejection> {
    let state = all.as_ref();
    let event = match command {
        Command::ConfigureBackups { policy, is_copy } => {
            policy.check().map_err(Rejection::Invalid)?;
            let is_same =
                state.policy.as_ref().is_some_and(|it| it.repository == policy.repository);
            Event::BackupsConfigured { policy: policy.clone(), keeps_catalog: is_same || *is_copy }
        }
        Command::AttachRepository { policy, comparison, takes_over } => {
            return state.attach(now, (policy, comparison), *takes_over);
        }
        Command::CompareCatalog { comparison } => {
            // Another owner expires backups, so their absence is no loss.
            let is_expected =
                comparison.listing.owner > state.epoch() && comparison.restored_at.is_none();
            return Ok(Vec::from_iter(state.compare(now, comparison, is_expected)));
        }
        Command::ClaimRepository { owner } => state.claim(now, *owner),
        Command::RecordOwner { owner } => return Ok(Vec::from_iter(state.notice(*owner))),
        Command::RequestBackup { path } => {
            check_request(state)?;
            Event::BackupRequested { path: path.clone() }
        }
        Command::CheckRepository { repository } => {
            let is_same = state.policy.as_ref().is_some_and(|it| it.repository == *repository);
            return is_same
                .then(Vec::new)
                .ok_or_else(|| Rejection::Conflict("the repository has changed".into()));
        }
        Command::RecordBackup { backup } => {
            // A comparison can have found it under its full id.
            let is_same = |it: &Backup| {
                it.snapshot == backup.snapshot
                    || it.details.allocated_bytes.is_some()
                        && it.snapshot.starts_with(&*backup.snapshot)
            };
            if state.catalog.values().any(|it| is_same(it)) {
                return Ok(Vec::new());
            }
            Event::BackupTaken { number: state.latest + 1, backup: backup.clone() }
        }
        Command::RecordBackupFailure { subjects, failure } => Event::BackupFailed {
            subjects: subjects.clone(),
            failure: Failure { at: failure.at, cause: shorten(&failure.cause) },
        },
        Command::RecordVerification { at, expired } => {
            let expired = unread(state, expired);
            let mut events = expiry(&expired);
            events.push(Event::BackupsVerified { at: *at, expired });
            return Ok(events);
        }
        Command::ExpireBackups { numbers } => {
            return Ok(expiry(&unread(state, numbers)));
        }
        Command::RecordDeletion { numbers } => Event::BackupsDeleted { numbers: numbers.clone() },
        Command::StartTransfers { transfers } => return start(state, now, transfers),
        Command::AdvanceTransfer { number, phase } => advance(state, *number, phase)?,
        Command::CancelTransfer { number } => cancel(state, *number)?,
        Command::ReleaseFormerCopy { agent, .. } => Event::FormerCopyReleased { agent: *agent },
        Command::AbandonAgents {} => {
            let fail = |(number, _)| Event::TransferAdvanced {
                number,
                phase: Phase::Failed("the cluster was restored".into()),
            };
            return Ok(state.active().map(fail).collect());
        }
    };
    Ok(vec![event])
}

fn check_request(state: &State) -> Result<(), Rejection> {
    let cause = match &state.policy {
        Some(policy) if policy.is_rehearsal => "a rehearsal takes no backups",
        Some(policy) if !policy.is_paused => return Ok(()),
        _ => "backups are off; an administrator turns them on with `mesolith backup enable`",
    };
    Err(Rejection::Conflict(cause.to_owned()))
}

fn cancel(state: &State, number: u64) -> Result<Event, Rejection> {
    if state.transfers.get(&number).is_some_and(|it| matches!(it.phase, Phase::Installing(_))) {
        return Err(Rejection::Conflict(format!(
            "transfer {number} cannot be cancelled, because its volumes lack their data"
        )));
    }
    advance(state, number, &Phase::Failed("it was cancelled".into()))
}

impl Policy {
    /// Validates the schedule.
    pub fn check(&self) -> Result<(), String> {
        let is_valid = (INTERVAL_MIN_MS..=self.retention_ms).contains(&self.interval_ms);
        is_valid.then_some(()).ok_or_else(|| {
            "the interval must be at least a minute, and at most the retention".to_owned()
        })
    }
}

fn shorten(cause: &str) -> Arc<str> {
    cause.chars().take(CAUSE_CHARS_MAX).collect::<String>().into()
}

/// Selects the listed backups that no restore reads.
fn unread(state: &State, numbers: &[u64]) -> Vec<u64> {
    let is_unread =
        |number: &u64| state.catalog.get(number).is_some_and(|backup| !state.is_read(backup));
    numbers.iter().copied().filter(is_unread).collect()
}

fn expiry(numbers: &[u64]) -> Vec<Event> {
    Vec::from_iter(
        (!numbers.is_empty()).then(|| Event::BackupsExpired { numbers: numbers.to_vec() }),
    )
}

fn start(state: &State, now: Time, transfers: &[Transfer]) -> Result<Vec<Event>, Rejection> {
    let mut events = Vec::new();
    for (number, transfer) in (state.latest + 1..).zip(transfers) {
        if let super::Source::Backup { snapshot, .. } = &transfer.source
            && !state.catalog.values().any(|backup| backup.snapshot == *snapshot)
        {
            return Err(Rejection::Conflict(format!(
                "backup {snapshot} has expired; see `mesolith backup list`"
            )));
        }
        for (earlier, other) in state.active() {
            let is_shared = |it: &Volume| {
                other.has(it)
                    || transfer.phase.target().is_some_and(|agent| other.writes(agent, it))
            };
            let Some((volume, _)) = transfer.volumes.iter().find(|(it, _)| is_shared(it)) else {
                continue;
            };
            let is_covered = other.volumes.iter().all(|(it, _)| transfer.has(it));
            if !matches!(transfer.source, super::Source::Backup { .. }) || !is_covered {
                return Err(Rejection::Conflict(format!(
                    "{} is being moved or restored; see `mesolith backup status`",
                    volume.describe()
                )));
            }
            events.push(Event::TransferAdvanced {
                number: earlier,
                phase: Phase::Failed("a later restore has replaced it".into()),
            });
        }
        events.push(Event::TransferStarted {
            number,
            transfer: Arc::new(Transfer { at: now, ..transfer.clone() }),
        });
    }
    Ok(events)
}

fn advance(state: &State, number: u64, phase: &Phase) -> Result<Event, Rejection> {
    let transfer = state
        .transfers
        .get(&number)
        .ok_or_else(|| Rejection::NotFound(format!("transfer {number}")))?;
    let phase = match (&transfer.phase, phase) {
        (before, Phase::Failed(cause)) if before.is_active() => Phase::Failed(shorten(cause)),
        (Phase::Waiting, Phase::Copying(_))
        | (Phase::Copying(_) | Phase::Stopping(_), Phase::Waiting) => phase.clone(),
        (Phase::Copying(before), Phase::Stopping(after))
        | (Phase::Stopping(before), Phase::Installing(after))
        | (Phase::Installing(before), Phase::Done(after))
            if before == after =>
        {
            phase.clone()
        }
        (before, _) => {
            return Err(Rejection::Conflict(format!("transfer {number} is {}", before.name())));
        }
    };
    Ok(Event::TransferAdvanced { number, phase })
}
