//! Nested containers that join their parent's namespaces, privileges and limits. Each has its own command, streams and
//! exit status, and terminates with its parent. For those that need more, see `nested_isolated`.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;

use agent_model::launch::{IsolateError, NestedLaunch, Process};
use agent_model::{container_id, environment, tokens};
use agent_shim::container::spec::{Spec, Streams, nest_cgroup};
use agent_sys::file::{open, proc_fd_path};
use agent_sys::impersonate::{Credentials, as_user};
use agent_sys::passwd;
use agent_sys::remove::remove;
use agent_sys::root::Root;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::{Mode, fstat, mkdirat};
use protocol::access::user_of;
use protocol::v1;
use protocol::v1::linux_info::IpcMode;
use task_tools::Builtin;

use crate::container::adapter::terminal;
use crate::container::base_spec::command_line;
use crate::container::secrets;
use crate::container::user::SwitchUser;
use crate::storage::confined_path::{check_writable, open_below};
use crate::storage::sandbox;

/// Subdirectory of a sandbox that holds the nested sandboxes.
const CONTAINERS: &str = "containers";
/// Grace period of a kill that the agent did not request.
pub(crate) const GRACE: Duration = Duration::from_secs(3);

/// Builds the spec of a nested container from its parent's `spec` and init process.
pub(crate) fn specify(
    nested_launch: &NestedLaunch,
    first: Process,
    spec: Spec,
    users: &SwitchUser,
) -> Result<Spec, IsolateError> {
    check_joinable(&nested_launch.command, nested_launch.info.as_ref())?;
    let parent_user = spec.user.clone();
    // An empty name would mean the agent's user.
    let spec = match user_of(Some(&nested_launch.command)) {
        Some(name)
            if nested_launch.owner.is_some()
                && spec.docker.as_ref().is_some_and(|it| it.has_root_authority) =>
        {
            with_image_user(spec, first, name).map_err(IsolateError::Refused)?
        }
        Some(name) => with_user(spec, users.credentials(name)?, nested_launch.owner.is_some()),
        None => spec,
    };
    let (terminal, is_session) =
        (terminal(nested_launch.info.as_ref()), nested_launch.owner.is_some());
    let has_no_input = terminal.is_none() && !is_session;
    let streams = Streams { terminal, is_session, has_no_input };
    let (parent_sandbox, mut inside) = (spec.directory.clone(), spec.sandbox().to_owned());
    let (mut start, mut environment) = (spec.working_directory.clone(), spec.environment.clone());
    let own = container_id::own(&nested_launch.id);
    let name = (!is_session).then(|| Path::new(CONTAINERS).join(own));
    if let Some(name) = &name {
        (inside, start) = (inside.join(name), None);
        environment::set_sandbox(&mut environment, &inside);
    }
    let (mut program, mut arguments) = command_line(&nested_launch.command, None)?;
    let builtin = Builtin::take(&mut program, &mut arguments).map_err(IsolateError::Refused)?;
    let spec = Spec {
        program: Some(program),
        arguments,
        environment: environment::merge(environment, &nested_launch.command)?,
        has_secrets: spec.has_secrets || secrets::has_variables(&nested_launch.command),
        directory: name.iter().fold(parent_sandbox.clone(), |parent, name| parent.join(name)),
        sandbox_inside: Some(inside),
        working_directory: start,
        joined_parent: Some(first),
        builtin,
        output: None,
        ends_with: None,
        streams: (!has_no_input || spec.rotations.are_any()).then_some(streams),
        awaits_owner: false,
        max_completion_ms: None,
        stop_signal: None,
        grace_ms: GRACE.as_millis() as u64,
        ..spec
    };
    if name.is_some() {
        make_sandbox(&parent_sandbox, parent_user.as_ref(), own, spec.user.as_ref()).map_err(
            |source| {
                let doing = format!("cannot create the sandbox {}", spec.directory.display());
                IsolateError::Io { doing, source }
            },
        )?;
    }
    nest_cgroup(spec, own)
}

/// Sets the user of a session as `docker exec` does: from the container's own `/etc/passwd`, with all its variables.
fn with_image_user(mut spec: Spec, first: Process, name: &str) -> Result<Spec, String> {
    let root = Root::open(Path::new(&format!("/proc/{}/root", first.pid)));
    let root = root.map_err(|error| format!("cannot open the container's filesystem: {error}"))?;
    // An image need not have `/etc/passwd`.
    let group = name.strip_prefix("root").filter(|it| it.is_empty() || it.starts_with(':'));
    let user = passwd::look_up(&group.map_or(name.to_owned(), |it| format!("0{it}")), &root)?;
    let added = spec.docker.as_ref().map_or(&[][..], |it| &it.added_groups);
    let user = passwd::add_groups(user, added, &root)?;
    let is_root = user.user == 0;
    // ACLs and `--root-submissions` know root by its name.
    if is_root && group.is_none() && !spec.is_root() {
        return Err(format!("the user '{name}' is root in the container; use that name"));
    }
    if spec.user.as_ref().is_none_or(|it| it.user != user.user) {
        spec.environment.retain(|(name, _)| name != tokens::VARIABLE);
        if let Some(capabilities) = &mut spec.capabilities {
            capabilities.effective = if is_root { capabilities.bounding } else { 0 };
        }
    }
    Ok(Spec { user: Some(user), ..spec })
}

/// Sets the user of a nested container. A user other than the parent's does not inherit its capabilities: root gets the
/// parent's bounding set, and other users get none and `no_new_privs`.
fn with_user(parent: Spec, user: Option<Credentials>, is_session: bool) -> Spec {
    let id = |user: &Option<Credentials>| user.as_ref().map(|user| user.user);
    if id(&user) == id(&parent.user) {
        return Spec { user, ..parent };
    }
    let was_root = parent.is_root();
    let mut spec = Spec { user, ..parent };
    let is_root = spec.is_root();
    spec.no_new_privileges |= !is_root;
    if let Some(capabilities) = &mut spec.capabilities {
        capabilities.effective = if is_root { capabilities.bounding } else { 0 };
    }
    // The token would allow launching containers as the parent's user.
    spec.environment.retain(|(name, _)| name != tokens::VARIABLE);
    // Variables can inject code, and the parent's user chooses them. A root parent's variables include its secrets,
    // which debug sessions may see, but not its less privileged children.
    if !was_root {
        spec.image_environment.clear();
    }
    if !was_root || !is_session {
        let address = spec.environment.iter().filter(|(name, _)| name == "MESOS_CONTAINER_IP");
        let own = environment::of_standalone(&spec.agent, spec.sandbox());
        let of_image = spec.image_environment.iter();
        spec.environment = own.into_iter().chain(of_image.chain(address).cloned()).collect();
    }
    spec
}

/// Rejects a container that requests more than joining its parent's namespaces can provide, as a session must not.
pub(super) fn check_joinable(
    command: &v1::CommandInfo,
    info: Option<&v1::ContainerInfo>,
) -> Result<(), IsolateError> {
    let info = info.cloned().unwrap_or_default();
    let mut linux = info.linux_info.clone().unwrap_or_default();
    linux.share_cgroups.take_if(|shares| *shares);
    linux.share_pid_namespace.take_if(|shares| *shares);
    linux.ipc_mode.take_if(|mode| *mode == IpcMode::ShareParent as i32);
    let mesos = info.mesos.clone().unwrap_or_default();
    let requested = [
        (info.docker.is_some() || mesos.image.is_some(), "image"),
        (!info.volumes.is_empty(), "volumes"),
        (!info.network_infos.is_empty() || info.hostname.is_some(), "networks"),
        (info.rlimit_info.is_some() || linux != v1::LinuxInfo::default(), "privileges and limits"),
        (!command.uris.is_empty(), "URIs"),
    ];
    match requested.into_iter().find(|(is_requested, _)| *is_requested) {
        Some((_, what)) => {
            Err(IsolateError::Refused(format!("a session cannot have its own {what}")))
        }
        None => Ok(()),
    }
}

/// Creates a sandbox inside the parent's. The parent's user may have put anything there, including other users' files,
/// so it is created with that user's permissions and changes owner only if that user owns it.
fn make_sandbox(
    parent: &Path,
    parent_user: Option<&Credentials>,
    own: &str,
    owner: Option<&Credentials>,
) -> io::Result<()> {
    let parent = open_containers(parent, parent_user)?;
    let created = as_user(parent_user, || {
        mkdirat(&parent, own, Mode::from_bits_truncate(0o755))?;
        let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let created = openat(&parent, own, flags, Mode::empty())?;
        let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_WRONLY | OFlag::O_CLOEXEC;
        let open = |name| Ok(openat(&created, name, flags, Mode::from_bits_truncate(0o644))?);
        let files = ["stdout", "stderr"].into_iter().map(open).collect::<io::Result<Vec<_>>>()?;
        Ok(files.into_iter().chain([created]).collect::<Vec<_>>())
    })?;
    for file in created {
        if parent_user
            .is_some_and(|parent_user| fstat(&file).is_ok_and(|it| it.st_uid != parent_user.user))
        {
            return Err(io::Error::other("the directory exists and belongs to another user"));
        }
        sandbox::set_owner(file, owner)?;
    }
    Ok(())
}

/// Opens the parent's directory of nested sandboxes with the permissions of its user.
pub(crate) fn open_containers(
    parent: &Path,
    parent_user: Option<&Credentials>,
) -> io::Result<OwnedFd> {
    let parent = open(parent).map_err(io::Error::other)?;
    check_writable(open_below(parent, Path::new(CONTAINERS), parent_user, false)?, parent_user)
}

/// Recursively removes a sandbox that is inside another sandbox.
pub fn remove_sandbox(directory: &Path) -> io::Result<()> {
    let (Some(parent), Some(name)) = (directory.parent(), directory.file_name()) else {
        return Ok(());
    };
    if directory.symlink_metadata().is_err() {
        return Ok(());
    }
    let parent = open(parent).map_err(io::Error::other)?;
    let path = proc_fd_path(&parent).join(name);
    // Removes a symlink, not its target.
    fs::remove_file(&path).or_else(|_| remove(&path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_user_inherits_neither_secrets_nor_untrusted_variables() {
        let check = |parent, is_session, expected: &[&str]| {
            let user = |user| Some(Credentials { user, group: user, groups: Vec::new() });
            let all =
                ["IMAGE", "SECRET", tokens::VARIABLE].map(|name| (name.to_owned(), String::new()));
            let (environment, image_environment) = (all.to_vec(), all[..1].to_vec());
            let parent =
                Spec { user: user(parent), environment, image_environment, ..Spec::default() };
            let nested_launch = with_user(parent, user(2), is_session).environment;
            let kept: Vec<_> =
                all.iter().filter(|it| nested_launch.contains(it)).map(|it| &it.0).collect();
            assert_eq!(kept, expected);
        };
        check(2, false, &["IMAGE", "SECRET", tokens::VARIABLE]);
        check(0, true, &["IMAGE", "SECRET"]);
        check(0, false, &["IMAGE"]);
        check(1, true, &[]);
    }
}
