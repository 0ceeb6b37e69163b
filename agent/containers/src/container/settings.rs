//! What a container requests, in the one form that the isolators read.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::ops::Deref;

use agent_shim::container::spec::WindowSize;
use container_model::{HostPath, NamedVolume, Options};
use protocol::v1;
use protocol::v1::volume::Mode;

/// A container's [`Options`], and the settings that only Mesos's API can express.
#[derive(Debug, Clone, Default, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "the settings are independent")]
pub(crate) struct Settings {
    /// Their volumes, network and pull policy are resolved in the fields below.
    pub(super) options: Options,
    /// Whether its type is DOCKER.
    pub(crate) is_docker: bool,
    /// Whether it requests Docker's isolation without raw sockets, whatever its type and `--isolation` are.
    pub(crate) is_confined: bool,
    /// The image of its root filesystem.
    pub(crate) image: Option<ImageSource>,
    /// The volumes that the launch message refers to by their index come first.
    pub(crate) volumes: Vec<Volume>,
    /// Its named networks, as CNI plugins and status updates receive them.
    pub(crate) networks: Vec<v1::NetworkInfo>,
    /// The host addresses of published ports, by host port. Other ports are mapped on all addresses.
    pub(crate) host_addresses: BTreeMap<u32, Ipv4Addr>,
    /// The size of its terminal, if it has one.
    pub(crate) terminal: Option<WindowSize>,
    pub(crate) capabilities: RequestedCapabilities,
    /// Whether it must not share a PID namespace, whatever the agent's default is.
    pub(crate) requires_own_pids: bool,
    /// Whether it must not share an IPC namespace, whatever the agent's default is.
    pub(crate) requires_own_ipc: bool,
    /// Whether a nested container has its own cgroups.
    pub(crate) has_own_cgroups: bool,
    /// A requested feature that no agent supports.
    pub(crate) unsupported: Option<&'static str>,
}

impl Deref for Settings {
    type Target = Options;

    fn deref(&self) -> &Options {
        &self.options
    }
}

/// Complete sets of capabilities, as bit masks of the kernel's numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RequestedCapabilities {
    pub(crate) effective: Option<u64>,
    pub(crate) bounding: Option<u64>,
}

impl RequestedCapabilities {
    /// Returns whether the container requests either set.
    pub(crate) fn are_requested(self) -> bool {
        self.effective.is_some() || self.bounding.is_some()
    }
}

/// A Docker or OCI image to provision.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ImageSource {
    pub(crate) name: String,
    pub(crate) may_be_cached: bool,
    /// Registry credentials in Docker's config format.
    pub(crate) login: Option<v1::Secret>,
}

/// A file or directory to mount.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Volume {
    /// Absolute, or relative to the sandbox.
    pub(crate) container_path: String,
    pub(crate) mode: Mode,
    pub(crate) source: Source,
}

/// What a [`Volume`] shows.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Source {
    Host(HostPath),
    /// A Docker volume, or a group volume of the launch message.
    Named(NamedVolume),
    /// A path in the container's own sandbox.
    Sandbox(String),
    /// A path in the sandbox of its parent.
    ParentSandbox(String),
    /// A secret, or stored files of the launch message.
    Secret(Box<v1::Secret>),
    Image(Box<ImageSource>),
    /// A persistent volume among the container's resources.
    Persistent,
    Unsupported,
}

impl Volume {
    /// Returns the path of the host that it mounts, if any.
    pub(crate) fn host_path(&self) -> Option<&str> {
        match &self.source {
            Source::Host(host) => Some(&host.path),
            _ => None,
        }
    }

    /// Returns the secret that it mounts, or that its image is pulled with.
    pub(super) fn secret_mut(&mut self) -> Option<&mut v1::Secret> {
        match &mut self.source {
            Source::Secret(secret) => Some(secret),
            Source::Image(image) => image.login.as_mut(),
            _ => None,
        }
    }
}
