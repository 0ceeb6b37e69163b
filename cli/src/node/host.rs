//! A host's work directory, and what `init` or `join` has stored in it.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::Context;
pub(crate) use cli_client::host::WORK_DIR;
use pki::client::ClientError;
use pki::{NodeDir, Profile};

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

    /// Returns the host's own address, which differs from the node's behind NAT.
    pub(crate) fn local_ip(&self) -> IpAddr {
        self.profile.local_ip.unwrap_or(self.profile.node.ip)
    }

    /// Sets the host's own address, and the node's unless that is of a NAT.
    pub(super) fn set_addresses(&mut self, local: IpAddr, advertised: Option<IpAddr>) {
        let profile = &mut self.profile;
        profile.node.ip = advertised.or(profile.local_ip.map(|_| profile.node.ip)).unwrap_or(local);
        profile.local_ip = Some(local).filter(|it| *it != profile.node.ip);
    }

    /// Returns the `host:port` of the master that this node has or would have.
    pub(crate) fn master_address(&self) -> String {
        protocol::address::join(&self.profile.node.ip.to_string(), self.profile.port)
    }

    pub(crate) fn dir(&self) -> NodeDir {
        node_dir(&self.work_dir)
    }

    /// Stores the profile.
    pub(crate) fn save(&self) -> anyhow::Result<()> {
        Ok(self.dir().set_profile(&self.profile)?)
    }
}
