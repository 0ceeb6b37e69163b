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

/// How a nested container is launched.
pub(crate) enum NestedPlan {
    /// It joins its parent's namespaces.
    Joined(Box<NestedLaunch>, Box<Spec>),
    Isolated(Box<Container>),
}

/// Plans the launch of a nested container whose parent has `resources`.
pub(crate) fn describe(
    nested_launch: NestedLaunch,
    resources: Vec<v1::Resource>,
    launcher: &dyn Launcher,
    users: &SwitchUser,
) -> Result<NestedPlan, IsolateError> {
    let directory = launcher.directory(container_id::parent(&nested_launch.id).unwrap_or_default());
    let spec_of = |id: &str| launcher.directory(id).read_spec().ok();
    let (Ok(Some(first)), Ok(spec), Some(sandbox)) =
        (directory.started(), directory.read_spec(), place(&nested_launch.id, spec_of))
    else {
        return Err(IsolateError::Refused("the parent container has terminated".into()));
    };
    if nested_launch.owner.is_some()
        || check_joinable(&nested_launch.command, nested_launch.info.as_ref()).is_ok()
    {
        let spec = specify(&nested_launch, first, spec, users)?;
        return Ok(NestedPlan::Joined(Box::new(nested_launch), Box::new(spec)));
    }
    Ok(NestedPlan::Isolated(Box::new(Container {
        environment: environment::of_standalone(&spec.agent, &sandbox),
        sandbox,
        is_standalone: true,
        running_parent: Some(RunningParent { first, spec, resources }),
        share: nested_launch.share,
        user: nested_launch.command.user.clone().unwrap_or_default(),
        id: nested_launch.id,
        command: nested_launch.command,
        info: nested_launch.info,
        grace: GRACE,
        ..Container::default()
    })))
}

impl RunningParent {
    /// Places a container under this parent's limits, and in its network unless the container names its own.
    pub(crate) fn confine(&self, container: &Container, spec: Spec) -> Result<Spec, IsolateError> {
        let parent = self.spec.clone();
        let has_own_network = container.networks().is_some();
        let spec = Spec {
            ends_with: Some(ParentProcess {
                first: self.first,
                shares_pids: false,
                shares_ipc: false,
            }),
            cgroups: parent.cgroups,
            tree: parent.tree,
            oom_score: parent.oom_score,
            network: parent.network.filter(|_| !has_own_network),
            hostname: parent.hostname.filter(|_| !has_own_network),
            ..spec
        };
        if container.shares_cgroups() {
            return nest_cgroup(spec, container_id::own(&container.id));
        }
        Ok(Spec { tree: None, ..spec })
    }
}

/// Returns the sandbox path, which need not exist. `spec_of` returns the spec of a running container.
pub fn place(id: &str, spec_of: impl Fn(&str) -> Option<Spec>) -> Option<PathBuf> {
    let ancestors = successors(container_id::parent(id), |id| container_id::parent(id));
    let mut ancestors = ancestors.filter_map(|parent| Some((parent, spec_of(parent)?)));
    // Skips ancestors that joined their parent's namespaces: their sandboxes are inside another one.
    let (parent, spec) = ancestors.find(|(_, spec)| spec.joined_parent.is_none())?;
    let mut name = spec.directory.into_os_string();
    name.push(id.strip_prefix(parent)?);
    Some(name.into())
}

/// Creates the symlink to a nested sandbox in the parent's sandbox.
pub(crate) fn link(parent: &RunningParent, id: &str, directory: &Path) -> io::Result<()> {
    let parent = open_containers(&parent.spec.directory, parent.spec.user.as_ref())?;
    match symlinkat(directory, &parent, container_id::own(id)) {
        Err(Errno::EEXIST) => Ok(()),
        result => Ok(result?),
    }
}
