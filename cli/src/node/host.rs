//! A host's work directory, and what `init` or `join` has stored in it.

use std::path::{Path, PathBuf};

use anyhow::Context;
use pki::client::ClientError;
use pki::{NodeDir, Profile};

/// The default of `--work-dir`.
pub(crate) const WORK_DIR: &str = "/var/lib/mesolith";

/// A host that is a node.
#[derive(Clone, Debug)]
pub(crate) struct Host {
    /// An absolute path.
    pub(crate) work_dir: PathBuf,
    pub(crate) profile: Profile,
}

/// Returns the directory with the keys of the host at `work_dir`.
pub(crate) fn node_dir(work_dir: &Path) -> NodeDir {
    NodeDir::new(work_dir.join("node"))
}

impl Host {
    /// Fails if the leader no longer accepts this node. Masters that do not respond are no error.
    pub(crate) async fn check_membership(&self) -> anyhow::Result<()> {
        match pki::client::status(&self.dir()).await {
            Err(error @ ClientError::Rejected(_)) => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Reads a work directory. Returns `None` if it holds no node.
    pub(crate) fn find(work_dir: &Path) -> anyhow::Result<Option<Self>> {
        let work_dir = std::path::absolute(work_dir).context("invalid --work-dir")?;
        Ok(node_dir(&work_dir).profile()?.map(|profile| Self { work_dir, profile }))
    }

    /// Reads a work directory that must hold a node.
    pub(crate) fn open(work_dir: &Path) -> anyhow::Result<Self> {
        let shown = work_dir.display();
        Self::find(work_dir)?.with_context(|| {
            format!("{shown} holds no node; set --work-dir, or run `mesolith init`")
        })
    }

    pub(crate) fn dir(&self) -> NodeDir {
        node_dir(&self.work_dir)
    }

    /// Stores the profile.
    pub(crate) fn save(&self) -> anyhow::Result<()> {
        Ok(self.dir().set_profile(&self.profile)?)
    }
}
