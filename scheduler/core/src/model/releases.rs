//! The releases of a Compose project. Each names the versions that run together, and records how the leader deploys them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::{Principal, Time};

use super::id::{Path, Uuid};
use super::job::{JobName, JobSpec};
use super::operations::Plan;
use super::service::Version;
use super::spec::{Scale, Spec};
use super::timeline::Timeline;

/// The number of releases that a project retains, in addition to older ones that a rollback needs.
pub const RELEASES_MAX: usize = 20;

/// The retained releases of one project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    pub releases: OrdMap<u64, Arc<Release>>,
    /// The release that succeeded last.
    pub current: Option<u64>,
    /// Whether a rollback has begun to restore volumes, and no release was deployed on them since.
    pub has_unmatched_data: bool,
}

/// One change of a project's definitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    pub number: u64,
    pub at: Time,
    pub author: Option<Principal>,
    pub kind: Kind,
    pub stage: Stage,
    /// Dropped when it ends.
    pub request: Option<Arc<Request>>,
    /// The services that its request has named.
    pub named: BTreeSet<Path>,
    /// Empty until it is deployed.
    pub content: Arc<Content>,
    pub deployment: Option<Uuid>,
    /// The data from just before its deployment.
    pub snapshot: Option<Snapshot>,
    /// The release that was current when its deployment started.
    pub previous: Option<u64>,
    /// The first release with its definitions. That is an earlier one for a rollback or a mere restart.
    pub original: u64,
    /// The release that a rollback returns to while this one is current.
    pub fallback: Option<u64>,
    pub ended_at: Option<Time>,
    /// The transfers that extract the data of a rollback, until they may install it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extractions: Vec<u64>,
    /// What it was admitted to do. It has none below feature level 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<Arc<Plan>>,
}

/// What has caused a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    Up,
    /// It restores the release `to`, and the snapshot of the release `data_of`.
    Rollback {
        to: u64,
        data_of: Option<u64>,
    },
    /// It records what was deployed by other means, so that a rollback can return to that.
    Found,
    /// It undoes the latest deployment of a project without releases, and restores the backups from just before it.
    Undo,
}

impl Kind {
    /// Returns whether it returns the project to earlier definitions.
    pub fn is_rollback(self) -> bool {
        matches!(self, Self::Rollback { .. } | Self::Undo)
    }

    /// Returns whether it replaces the data of the project's volumes.
    pub fn restores_data(self) -> bool {
        matches!(self, Self::Rollback { data_of: Some(_), .. } | Self::Undo)
    }

    /// Returns the release that it restores.
    pub fn restores(self) -> Option<u64> {
        if let Self::Rollback { to, .. } = self { Some(to) } else { None }
    }
}

/// All definitions of a project. A version has the image digests, files, secret versions, ports and names of its service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content {
    pub services: BTreeMap<Path, Arc<Version>>,
    pub jobs: BTreeMap<JobName, Arc<JobSpec>>,
}

/// The backups of a project's volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// They have every write before this time.
    pub at: Time,
    /// Their numbers in the catalog.
    pub backups: BTreeSet<u64>,
}

/// What a release is to change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Request {
    pub services: Vec<Definition>,
    /// Those of them that get new anonymous volumes.
    pub renewed: Vec<Path>,
    pub removed: Vec<Path>,
    /// They are defined once the services are deployed.
    pub jobs: Vec<(JobName, Arc<JobSpec>)>,
    pub removed_jobs: Vec<JobName>,
    pub takes_snapshot: bool,
    /// The data that a rollback restores.
    pub data: Option<Snapshot>,
    /// Whether it may stop a running step.
    pub interrupts: bool,
    /// The deployment that a rollback reverses.
    pub undoes: Option<Uuid>,
    /// The services that the project had when it was admitted.
    pub known: BTreeSet<Path>,
    /// The journal's timeline at that time.
    #[serde(rename = "restored_at")]
    pub timeline: Timeline,
    /// Its plan at that time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plan: Option<Arc<Plan>>,
}

/// The complete new definition of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    pub id: Path,
    pub spec: Arc<Spec>,
    pub scale: Scale,
    /// Whether to replace the instances even if the definition is unchanged.
    pub restart: bool,
    /// The earlier version whose exact images it runs.
    pub restores: Option<Time>,
}

/// How far the leader has carried out a release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// A step is running, or an earlier release has not started its deployment.
    Waiting,
    /// It has requested its snapshot at this time.
    Saving(Time),
    /// These transfers read its data from the repository, while the project keeps running.
    Extracting(Vec<u64>),
    /// This deployment stops the project, so that its volumes can be restored.
    Stopping(Uuid),
    /// These transfers restore them.
    Restoring(Vec<u64>),
    /// This deployment gives the stopped services their earlier definitions, so that no failure falls back to the later ones.
    Reverting(Uuid),
    Deploying(Uuid),
    Succeeded,
    Failed(Arc<str>),
    /// This release has replaced it.
    Superseded(u64),
    /// Something other than a release has ended it.
    Cancelled(Arc<str>),
}

impl Stage {
    /// Returns whether the release has not ended.
    pub fn is_active(&self) -> bool {
        !matches!(
            self,
            Self::Succeeded | Self::Failed(_) | Self::Superseded(_) | Self::Cancelled(_)
        )
    }

    /// Returns whether the release is yet to change anything.
    pub fn is_pending(&self) -> bool {
        matches!(self, Self::Waiting | Self::Saving(_) | Self::Extracting(_))
    }

    /// Returns whether the project must stay stopped.
    pub fn replaces_data(&self) -> bool {
        matches!(self, Self::Stopping(_) | Self::Restoring(_) | Self::Reverting(_))
    }

    /// Returns the deployment that the release waits for.
    pub fn deployment(&self) -> Option<Uuid> {
        match self {
            Self::Stopping(id) | Self::Reverting(id) | Self::Deploying(id) => Some(*id),
            _ => None,
        }
    }

    pub fn name(&self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Saving(_) => "saving",
            Self::Extracting(_) => "extracting",
            Self::Stopping(_) => "stopping",
            Self::Restoring(_) => "restoring",
            Self::Reverting(_) => "reverting",
            Self::Deploying(_) => "deploying",
            Self::Succeeded => "succeeded",
            Self::Failed(_) => "failed",
            Self::Superseded(_) => "superseded",
            Self::Cancelled(_) => "cancelled",
        }
    }

    /// Describes why the release has not succeeded.
    pub fn cause(&self) -> Option<String> {
        match self {
            Self::Failed(cause) | Self::Cancelled(cause) => Some(cause.to_string()),
            Self::Superseded(number) => Some(format!("release {number} has replaced it")),
            _ => None,
        }
    }
}

impl History {
    pub fn get(&self, number: u64) -> Option<&Release> {
        self.releases.get(&number).map(AsRef::as_ref)
    }

    pub fn current(&self) -> Option<&Release> {
        self.get(self.current?)
    }

    pub fn latest(&self) -> Option<&Release> {
        self.all().next_back()
    }

    /// Iterates over the releases, oldest first.
    pub fn all(&self) -> impl DoubleEndedIterator<Item = &Release> {
        self.releases.values().map(AsRef::as_ref)
    }

    /// Iterates over those that have not ended.
    pub fn active(&self) -> impl Iterator<Item = &Release> {
        self.all().filter(|release| release.stage.is_active())
    }

    /// Iterates over the transfers that were started for a rollback which no longer needs their data.
    pub fn abandoned_extractions(&self) -> impl Iterator<Item = u64> {
        self.all()
            .filter(|release| !matches!(release.stage, Stage::Extracting(_) | Stage::Stopping(_)))
            .flat_map(|release| release.extractions.iter().copied())
    }

    /// Iterates over those that the next rollback can return to.
    pub fn fallbacks(&self) -> impl Iterator<Item = &Release> {
        self.current()
            .into_iter()
            .chain(self.current().and_then(|current| self.get(current.fallback?)))
    }

    /// Returns whether no release is active, or has ended badly since the current one.
    pub fn is_settled(&self) -> bool {
        self.active().next().is_none()
            && self.latest().is_some_and(|latest| latest.stage == Stage::Succeeded)
    }
}

impl Content {
    pub fn specs(&self) -> impl Iterator<Item = &Spec> {
        self.services
            .values()
            .map(|version| &*version.spec)
            .chain(self.jobs.values().map(|job| &*job.task))
    }

    /// Returns whether it has this version of a service, apart from its scale and whether it is stopped.
    pub fn includes(&self, id: &Path, version: &Version) -> bool {
        self.services.get(id).is_some_and(|own| {
            is_alike(&own.spec, &version.spec) && !own.images.conflicts_with(&version.images)
        })
    }

    pub(crate) fn is_like(&self, other: &Self) -> bool {
        self.jobs == other.jobs
            && self.services.len() == other.services.len()
            && other.services.iter().all(|(id, version)| self.includes(id, version))
    }
}

/// Returns whether two definitions differ at most in being stopped.
pub(crate) fn is_alike(first: &Arc<Spec>, second: &Arc<Spec>) -> bool {
    first == second || first.started() == second.started()
}
