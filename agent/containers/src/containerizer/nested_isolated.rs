//! Nested containers with their own image, volumes or URIs. They are launched like tasks, but stay within their
//! parent's limits, use its network and terminate with it.
//!
//! The parent could plant symlinks in its sandbox at any time, so the nested sandbox is a sibling directory that only
//! the agent can create. The parent's sandbox contains a symlink to it.

use std::io;
use std::iter::successors;
use std::path::{Path, PathBuf};

use agent_model::launch::{IsolateError, NestedLaunch};
use agent_model::{container_id, environment};
use agent_shim::container::spec::{ParentProcess, Spec, nest_cgroup};
use nix::errno::Errno;
use nix::unistd::symlinkat;
use protocol::v1;

use super::nested::{GRACE, check_joinable, open_containers, specify};
use crate::container::user::SwitchUser;
use crate::container::{Container, RunningParent};
use crate::launcher::Launcher;

/// What a guest turns out to be.
pub(crate) enum NestedPlan {
    /// One that makes do with its host's namespaces.
    Joined(Box<NestedLaunch>, Box<Spec>),
    Apart(Box<Container>),
}

/// What a guest is made from, in a host with these resources.
pub(crate) fn describe(
    guest: NestedLaunch,
    resources: Vec<v1::Resource>,
    launcher: &dyn Launcher,
    users: &SwitchUser,
) -> Result<NestedPlan, IsolateError> {
    let directory = launcher.directory(container_id::parent(&guest.id).unwrap_or_default());
    let spec_of = |id: &str| launcher.directory(id).read_spec().ok();
    let (Ok(Some(first)), Ok(spec), Some(sandbox)) =
        (directory.started(), directory.read_spec(), place(&guest.id, spec_of))
    else {
        return Err(IsolateError::Refused("the parent container has terminated".into()));
    };
    if guest.owner.is_some() || check_joinable(&guest.command, guest.info.as_ref()).is_ok() {
        let spec = specify(&guest, first, spec, users)?;
        return Ok(NestedPlan::Joined(Box::new(guest), Box::new(spec)));
    }
    Ok(NestedPlan::Apart(Box::new(Container {
        environment: environment::of_standalone(&spec.agent, &sandbox),
        sandbox,
        is_standalone: true,
        host: Some(RunningParent { first, spec, resources }),
        share: guest.share,
        user: guest.command.user.clone().unwrap_or_default(),
        id: guest.id,
        command: guest.command,
        info: guest.info,
        grace: GRACE,
        ..Container::default()
    })))
}

impl RunningParent {
    /// Has the host's limits hold for a container, too, and its network be that one's, if that names no other.
    pub(crate) fn lend(&self, container: &Container, spec: Spec) -> Result<Spec, IsolateError> {
        let host = self.spec.clone();
        let has_own_network = container.networks().is_some();
        let spec = Spec {
            ends_with: Some(ParentProcess {
                first: self.first,
                shares_pids: false,
                shares_ipc: false,
            }),
            cgroups: host.cgroups,
            tree: host.tree,
            oom_score: host.oom_score,
            network: host.network.filter(|_| !has_own_network),
            hostname: host.hostname.filter(|_| !has_own_network),
            ..spec
        };
        if container.shares_cgroups() {
            return nest_cgroup(spec, container_id::own(&container.id));
        }
        Ok(Spec { tree: None, ..spec })
    }
}

/// Its sandbox, whether or not that is there. `spec_of` knows containers that run.
pub fn place(id: &str, spec_of: impl Fn(&str) -> Option<Spec>) -> Option<PathBuf> {
    let hosts = successors(container_id::parent(id), |id| container_id::parent(id));
    let mut hosts = hosts.filter_map(|host| Some((host, spec_of(host)?)));
    // The sandbox of a host that is a guest without a place of its own lies in another's.
    let (host, spec) = hosts.find(|(_, spec)| spec.host.is_none())?;
    let mut name = spec.directory.into_os_string();
    name.push(id.strip_prefix(host)?);
    Some(name.into())
}

/// Has a sandbox be found in that of its host, too.
pub(crate) fn link(host: &RunningParent, id: &str, directory: &Path) -> io::Result<()> {
    let above = open_containers(&host.spec.directory, host.spec.user.as_ref())?;
    match symlinkat(directory, &above, container_id::own(id)) {
        Err(Errno::EEXIST) => Ok(()),
        result => Ok(result?),
    }
}
