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
use agent_sys::remove::remove;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::{Mode, fstat, mkdirat};
use protocol::access::user_of;
use protocol::v1;
use protocol::v1::linux_info::IpcMode;

use crate::container::base_spec::{command_line, terminal};
use crate::container::user::SwitchUser;
use crate::storage::confined_path::{check_writable, open_below};
use crate::storage::sandbox;

/// Where containers in another one have their sandboxes, in that one's.
const CONTAINERS: &str = "containers";
/// Grace of a kill that nobody ordered.
pub(crate) const GRACE: Duration = Duration::from_secs(3);

/// What its shim is to run in the container that was made from `spec` and has this first process.
pub(crate) fn specify(
    guest: &NestedLaunch,
    first: Process,
    spec: Spec,
    users: &SwitchUser,
) -> Result<Spec, IsolateError> {
    check_joinable(&guest.command, guest.info.as_ref())?;
    let hosts = spec.user.clone();
    // an empty name would be the agent's
    let spec = match user_of(Some(&guest.command)) {
        Some(name) => with_user(spec, users.credentials(name)?, guest.owner.is_some()),
        None => spec,
    };
    let (terminal, is_session) = (terminal(guest.info.as_ref()), guest.owner.is_some());
    let has_no_input = terminal.is_none() && !is_session;
    let streams = Streams { terminal, is_session, has_no_input };
    let (host_sandbox, mut inside) = (spec.directory.clone(), spec.sandbox().to_owned());
    let (mut start, mut environment) = (spec.working_directory.clone(), spec.environment.clone());
    let own = container_id::own(&guest.id);
    let name = (!is_session).then(|| Path::new(CONTAINERS).join(own));
    if let Some(name) = &name {
        (inside, start) = (inside.join(name), None);
        environment::set_sandbox(&mut environment, &inside);
    }
    let (program, arguments) = command_line(&guest.command, None)?;
    let spec = Spec {
        program: Some(program),
        arguments,
        environment: environment::merge(environment, &guest.command)?,
        directory: name.iter().fold(host_sandbox.clone(), |above, name| above.join(name)),
        sandbox_inside: Some(inside),
        working_directory: start,
        host: Some(first),
        ends_with: None,
        streams: (!has_no_input || spec.rotations.are_any()).then_some(streams),
        max_completion_ms: None,
        stop_signal: None,
        grace_ms: GRACE.as_millis() as u64,
        ..spec
    };
    if name.is_some() {
        make_sandbox(&host_sandbox, hosts.as_ref(), own, spec.user.as_ref()).map_err(|source| {
            let doing = format!("cannot create the sandbox {}", spec.directory.display());
            IsolateError::Io { doing, source }
        })?;
    }
    nest_cgroup(spec, own)
}

/// Has a guest run as this user. Another one than its host's does not have that one's rights but its own, within what the host
/// can ever have: root has all of that, and others nothing, nor a way to more.
fn with_user(host: Spec, user: Option<Credentials>, is_session: bool) -> Spec {
    let id = |user: &Option<Credentials>| user.as_ref().map(|user| user.user);
    if id(&user) == id(&host.user) {
        return Spec { user, ..host };
    }
    let was_root = host.is_root();
    let mut spec = Spec { user, ..host };
    let is_root = spec.is_root();
    spec.no_new_privileges |= !is_root;
    if let Some(capabilities) = &mut spec.capabilities {
        capabilities.effective = if is_root { capabilities.bounding } else { 0 };
    }
    // By that one he could have containers of the host's user launched.
    spec.environment.retain(|(name, _)| name != tokens::VARIABLE);
    // Variables have programs run others' code, and are the host's user's to choose. Among root's are its secrets, which are for
    // who comes to look, and not for what it runs as somebody less.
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
    let asked = [
        (info.docker.is_some() || mesos.image.is_some(), "image"),
        (!info.volumes.is_empty(), "volumes"),
        (!info.network_infos.is_empty() || info.hostname.is_some(), "networks"),
        (info.rlimit_info.is_some() || linux != v1::LinuxInfo::default(), "privileges and limits"),
        (!command.uris.is_empty(), "URIs"),
    ];
    match asked.into_iter().find(|(is_asked, _)| *is_asked) {
        Some((_, what)) => {
            Err(IsolateError::Refused(format!("a session cannot have its own {what}")))
        }
        None => Ok(()),
    }
}

/// Makes a sandbox in that of a container, whose user may have put anything in there, also what is others'. So it is made
/// with his rights, and given away if it is his.
fn make_sandbox(
    host: &Path,
    hosts: Option<&Credentials>,
    own: &str,
    owner: Option<&Credentials>,
) -> io::Result<()> {
    let above = open_containers(host, hosts)?;
    let made = as_user(hosts, || {
        mkdirat(&above, own, Mode::from_bits_truncate(0o755))?;
        let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let made = openat(&above, own, flags, Mode::empty())?;
        let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_WRONLY | OFlag::O_CLOEXEC;
        let open = |name| Ok(openat(&made, name, flags, Mode::from_bits_truncate(0o644))?);
        let files = ["stdout", "stderr"].into_iter().map(open).collect::<io::Result<Vec<_>>>()?;
        Ok(files.into_iter().chain([made]).collect::<Vec<_>>())
    })?;
    for file in made {
        if hosts.is_some_and(|hosts| fstat(&file).is_ok_and(|it| it.st_uid != hosts.user)) {
            return Err(io::Error::other("the directory exists and belongs to another user"));
        }
        sandbox::give(file, owner)?;
    }
    Ok(())
}

/// Opens the directory in which a container has those that live in it, as its user may.
pub(crate) fn open_containers(host: &Path, hosts: Option<&Credentials>) -> io::Result<OwnedFd> {
    let host = open(host).map_err(io::Error::other)?;
    check_writable(open_below(host, Path::new(CONTAINERS), hosts, false)?, hosts)
}

/// Removes a sandbox that lies in another's, with all that is in it.
pub fn remove_sandbox(directory: &Path) -> io::Result<()> {
    let (Some(above), Some(name)) = (directory.parent(), directory.file_name()) else {
        return Ok(());
    };
    if directory.symlink_metadata().is_err() {
        return Ok(());
    }
    let above = open(above).map_err(io::Error::other)?;
    let place = proc_fd_path(&above).join(name);
    // A link goes, and not what it leads to.
    fs::remove_file(&place).or_else(|_| remove(&place))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_user_has_what_is_neither_secret_nor_chosen_by_somebody_less() {
        let check = |host, is_session, expected: &[&str]| {
            let user = |user| Some(Credentials { user, group: user, groups: Vec::new() });
            let all =
                ["IMAGE", "SECRET", tokens::VARIABLE].map(|name| (name.to_owned(), String::new()));
            let (environment, image_environment) = (all.to_vec(), all[..1].to_vec());
            let host = Spec { user: user(host), environment, image_environment, ..Spec::default() };
            let guest = with_user(host, user(2), is_session).environment;
            let kept: Vec<_> = all.iter().filter(|it| guest.contains(it)).map(|it| &it.0).collect();
            assert_eq!(kept, expected);
        };
        check(2, false, &["IMAGE", "SECRET", tokens::VARIABLE]);
        check(0, true, &["IMAGE", "SECRET"]);
        check(0, false, &["IMAGE"]);
        check(1, true, &[]);
    }
}
