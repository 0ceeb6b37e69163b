//! The events about backups and transfers, and how they change the state.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::{AgentId, Time};

use super::ownership::EPOCHS_MAX;
use super::{
    Backup, CLUSTER, Content, DELETION, Differences, Failure, Phase, Policy, REPOSITORY, Source,
    State, Transfer, Volume,
};
use crate::Facts;

/// The number of ended transfers that the state retains.
pub(super) const ENDED_MAX: usize = 100;
/// How long a request is retained. Its backups have begun by then.
const REQUEST_RETENTION_MS: u64 = 86_400_000;

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        BackupsConfigured { policy: Arc<Policy>, keeps_catalog: bool },
        BackupRequested { path: Arc<str> },
        BackupTaken { number: u64, backup: Arc<Backup> },
        BackupFailed { subjects: Vec<Arc<str>>, failure: Failure },
        BackupsVerified { at: Time, expired: Vec<u64> },
        BackupsExpired { numbers: Vec<u64> },
        BackupsDeleted { numbers: Vec<u64> },
        CatalogCompared { differences: Arc<Differences> },
        RepositoryClaimed { epoch: Time },
        RepositoryLost { epoch: Time },
        TransferStarted { number: u64, transfer: Arc<Transfer> },
        TransferAdvanced { number: u64, phase: Phase },
        FormerCopyReleased { agent: AgentId },
    }
}

impl State {
    #[expect(clippy::too_many_lines, reason = "a few lines for each kind of event")]
    pub(crate) fn apply(&mut self, at: Time, event: &Event) {
        match event {
            Event::BackupsConfigured { policy, keeps_catalog } => {
                self.policy = Some(policy.clone());
                self.failures.clear();
                self.accept_losses();
                if !keeps_catalog {
                    self.missing.clear();
                    self.catalog.clear();
                    self.expired.clear();
                }
            }
            Event::BackupRequested { path } => {
                let recent =
                    self.requests.iter().filter(|(_, it)| at.since_ms(**it) < REQUEST_RETENTION_MS);
                self.requests = recent
                    .map(|(path, it)| (path.clone(), *it))
                    .chain([(path.clone(), at)])
                    .collect();
            }
            Event::BackupTaken { number, backup } => {
                // One attempt can save the journal, and fail to save an image.
                let is_complete = backup.content == Content::Journal
                    && self.failures.get(CLUSTER).is_none_or(|it| it.at != backup.at);
                let cluster = is_complete.then_some(CLUSTER.into());
                for subject in backup.volumes().iter().map(Volume::key).chain(cluster) {
                    self.failures.remove(&*subject);
                }
                self.catalog.insert(*number, backup.clone());
                self.latest = *number;
            }
            Event::BackupFailed { subjects, failure } => {
                self.failures.extend(subjects.iter().map(|it| (it.clone(), failure.clone())));
            }
            Event::BackupsVerified { at, expired } => {
                self.verified_at = *at;
                self.failures.remove(REPOSITORY);
                for number in expired {
                    self.catalog.remove(number);
                }
            }
            Event::BackupsExpired { numbers } => {
                self.expired
                    .extend(numbers.iter().filter_map(|it| self.catalog.remove_with_key(it)));
            }
            Event::BackupsDeleted { numbers } => {
                self.failures.remove(DELETION);
                for number in numbers {
                    self.expired.remove(number);
                }
            }
            Event::CatalogCompared { differences } => self.apply_differences(at, differences),
            Event::RepositoryClaimed { epoch } => {
                self.epochs.push(*epoch);
                self.epochs.drain(..self.epochs.len().saturating_sub(EPOCHS_MAX));
                self.displaced_by = None;
                self.failures.remove(CLUSTER);
            }
            Event::RepositoryLost { epoch } => self.displaced_by = Some(*epoch),
            Event::TransferStarted { number, transfer } => {
                let ended = self.transfers.iter().rev().filter(|(_, it)| !it.phase.is_active());
                for old in ended.skip(ENDED_MAX).map(|(it, _)| *it).collect::<Vec<_>>() {
                    self.transfers.remove(&old);
                }
                self.transfers.insert(*number, transfer.clone());
                self.latest = *number;
            }
            Event::TransferAdvanced { number, phase } => {
                if let Some(transfer) = self.transfers.get_mut(number) {
                    Arc::make_mut(transfer).phase = phase.clone();
                }
            }
            Event::FormerCopyReleased { .. } => {}
        }
    }
}

fn names<'a>(volumes: impl Iterator<Item = &'a Volume>) -> String {
    volumes.map(Volume::describe).collect::<Vec<_>>().join(",")
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        match self {
            Self::BackupsConfigured { policy, .. } => {
                vec![
                    ("interval_ms", policy.interval_ms.to_string()),
                    ("paused", policy.is_paused.to_string()),
                ]
            }
            Self::BackupRequested { path } => vec![("path", path.to_string())],
            Self::BackupTaken { backup, .. } => {
                let content = match &backup.content {
                    Content::Volumes(volumes) => names(volumes.iter()),
                    Content::Journal => "journal".to_owned(),
                    Content::Keys => "keys".to_owned(),
                    Content::Blob(key) => key.to_string(),
                };
                vec![("content", content), ("snapshot", backup.snapshot.to_string())]
            }
            Self::BackupFailed { subjects, failure } => {
                vec![("subjects", subjects.join(",")), ("failure", failure.cause.to_string())]
            }
            Self::BackupsVerified { expired, .. } => vec![("expired", expired.len().to_string())],
            Self::BackupsExpired { numbers } | Self::BackupsDeleted { numbers } => {
                vec![("backups", numbers.len().to_string())]
            }
            Self::CatalogCompared { differences } => vec![
                ("located", differences.located.len().to_string()),
                ("found", differences.found.len().to_string()),
                ("missing", differences.missing.len().to_string()),
                ("dropped", differences.dropped.len().to_string()),
            ],
            Self::RepositoryClaimed { epoch } | Self::RepositoryLost { epoch } => {
                vec![("epoch", epoch.0.to_string())]
            }
            Self::TransferStarted { number, transfer } => {
                let source = match &transfer.source {
                    Source::Agent(agent) => ("agent_number", agent.0.to_string()),
                    Source::Backup { snapshot, .. } => ("snapshot", snapshot.to_string()),
                    Source::Kept { at } => ("kept_at", at.0.to_string()),
                };
                vec![
                    ("transfer", number.to_string()),
                    ("volumes", names(transfer.volumes.iter().map(|it| &it.0))),
                    source,
                ]
            }
            Self::TransferAdvanced { number, phase } => {
                let mut facts =
                    vec![("transfer", number.to_string()), ("phase", phase.name().to_owned())];
                facts.extend(phase.target().map(|it| ("agent_number", it.0.to_string())));
                if let Phase::Failed(cause) = phase {
                    facts.push(("failure", cause.to_string()));
                }
                facts
            }
            Self::FormerCopyReleased { agent } => vec![("agent_number", agent.0.to_string())],
        }
    }
}
