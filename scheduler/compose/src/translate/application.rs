//! What a translation takes and returns.

use scheduler_core::template::FileOwner;

use super::existing::Existing;
use super::workload::Workload;
use crate::node::{Diagnostic, Place};

/// Where a project is deployed, and which part of it.
#[derive(Clone, Debug, Default)]
pub struct Target {
    /// The translation fails early once this is dropped, because the client that waited for it has left.
    pub client: Option<std::sync::Weak<()>>,
    /// The namespace that contains the project's group.
    pub namespace: Option<String>,
    /// All enabled services if empty.
    pub services: Vec<String>,
    pub one_off: Option<OneOff>,
    /// Whether the services that those depend on are left out.
    pub skips_dependencies: bool,
    /// The numbers of instances that replace those of the files.
    pub scales: Vec<(String, u32)>,
    pub existing: Existing,
    /// Whether the `external` volumes that do not exist are created.
    pub creates_external: bool,
    /// The absolute patterns of the deployed files that volumes lose if their local paths lack them.
    pub deletes_missing: Vec<std::path::PathBuf>,
    /// Whether the files are unchanged since a release that is not [strict](crate::Bundle::is_strict). The restrictions
    /// that it ignored then stay ignored, with a warning, so that nothing restarts or fails.
    pub is_lenient: bool,
}

/// A copy of a service that runs once.
#[derive(Clone, Debug, Default)]
pub struct OneOff {
    pub service: String,
    /// The name of the copy.
    pub name: String,
    pub command: Vec<String>,
    pub entrypoint: Option<String>,
    pub environment: Vec<(String, String)>,
    pub user: Option<String>,
    pub working_directory: Option<String>,
    /// Whether it waits for a client, which provides its input and receives all its output.
    pub has_input: bool,
    pub has_terminal: bool,
}

/// A translated project.
#[derive(Clone, Debug)]
pub struct Application {
    /// Each comes after those that it needs.
    pub workloads: Vec<Workload>,
    pub secrets: Vec<Secret>,
    /// The harmless keys that have no effect.
    pub warnings: Vec<Diagnostic>,
    /// What becomes of each local bind mount.
    pub notes: Vec<Diagnostic>,
}

/// How a [`Workload`] runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Service,
    /// A service that runs once in each deployment, and must succeed.
    Step,
    /// A job with a schedule.
    Scheduled,
    /// The job of a [`OneOff`].
    Run,
}

impl Kind {
    /// Returns whether the definition is that of a service, and not of a job.
    pub fn is_service(self) -> bool {
        matches!(self, Self::Service | Self::Step)
    }
}

/// Content that is versioned with a service.
#[derive(Clone, Debug)]
pub struct Upload {
    pub source: Source,
    pub target: String,
    pub mode: Option<u32>,
    pub owner: Option<FileOwner>,
    /// Whether it is a bind mount, whose files keep their metadata.
    pub is_bind: bool,
    pub is_writable: bool,
    /// The relative patterns of the deployed files that its volume loses if it lacks them.
    pub prunes: Vec<String>,
    /// The files of secrets in it, which are uploaded without their content.
    pub secrets: Vec<String>,
    pub place: Place,
}

/// A secret to store.
#[derive(Clone, Debug)]
pub struct Secret {
    pub name: String,
    pub source: Source,
    pub place: Place,
}

/// Where content comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A local file or directory.
    Path(String),
    Content(String),
}
