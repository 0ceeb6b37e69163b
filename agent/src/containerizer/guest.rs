//! Containers that clients launch in others. A guest lives in its host's namespaces, with its rights and within its
//! limits; it has a program, streams and an end of its own, and ends with its host. One that asks for more has a place
//! [apart](super::apart).

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::fcntl::{OFlag, openat};
use nix::sys::stat::{Mode, fstat, mkdirat};
use protocol::access::user_of;
use protocol::v1;
use protocol::v1::linux_info::IpcMode;

use super::inside::{check_writable, open_below};
use super::share::Share;
use super::specify::command_line;
use super::user::SwitchUser;
use super::{IsolateError, container_id, environment, sandbox};
use crate::remove::remove;
use crate::rights::with_rights_of;
use crate::shim::file_system::{by_number, open};
use crate::shim::process::Process;
use crate::shim::spec::{Credentials, Spec, Streams, WindowSize};
use crate::tokens;

/// The size of terminals of which nobody says how large they are.
const WINDOW: WindowSize = WindowSize { rows: 24, columns: 80 };
/// Where containers in another one have their sandboxes, in that one's.
const CONTAINERS: &str = "containers";
/// Grace of a kill that nobody ordered.
pub(super) const GRACE: Duration = Duration::from_secs(3);

/// What a guest is made from.
#[derive(Debug)]
pub(crate) struct GuestLaunch {
    pub(crate) id: String,
    pub(crate) command: v1::CommandInfo,
    pub(crate) info: Option<v1::ContainerInfo>,
    /// Its own, if it has cgroups of its own.
    pub(crate) share: Share,
    /// The connection of the client whose session it is, if it is one: it ends with that.
    pub(crate) owner: Option<OwnedFd>,
}

/// The terminal that a container asks for.
pub(super) fn terminal(info: Option<&v1::ContainerInfo>) -> Option<WindowSize> {
    let size = info?.tty_info.as_ref()?.window_size;
    let clamp = |number| u16::try_from(number).unwrap_or(u16::MAX);
    Some(
        size.map_or(WINDOW, |size| WindowSize {
            rows: clamp(size.rows),
            columns: clamp(size.columns),
        }),
    )
}

/// What its shim is to run in the container that was made from `spec` and has this first process.
pub(super) fn specify(
    guest: &GuestLaunch,
    first: Process,
    spec: Spec,
    users: &SwitchUser,
) -> Result<Spec, IsolateError> {
    if let Some(what) = own_part(guest) {
        return Err(IsolateError::Refused(format!("a session has no {what} of its own")));
    }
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
            let doing = format!("cannot make the sandbox {}", spec.directory.display());
            IsolateError::Io { doing, source }
        })?;
    }
    keep_together(spec, own)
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

/// What a guest asks for that its host cannot lend it: then it has a place of its own.
pub(super) fn own_part(guest: &GuestLaunch) -> Option<&'static str> {
    let info = guest.info.clone().unwrap_or_default();
    let mut linux = info.linux_info.clone().unwrap_or_default();
    linux.share_cgroups.take_if(|shares| *shares);
    linux.share_pid_namespace.take_if(|shares| *shares);
    linux.ipc_mode.take_if(|mode| *mode == IpcMode::ShareParent as i32);
    let mesos = info.mesos.clone().unwrap_or_default();
    let asked = [
        (info.docker.is_some() || mesos.image.is_some(), "image"),
        (!info.volumes.is_empty(), "volumes"),
        (!info.network_infos.is_empty() || info.hostname.is_some(), "networks"),
        (info.rlimit_info.is_some() || linux != v1::LinuxInfo::default(), "rights and limits"),
        (!guest.command.uris.is_empty(), "URIs"),
    ];
    asked.into_iter().find_map(|(is_asked, what)| is_asked.then_some(what))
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
    let made = with_rights_of(hosts, || {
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
            return Err(io::Error::other("somebody else's directory is in its place"));
        }
        sandbox::give(file, owner)?;
    }
    Ok(())
}

/// Opens the directory in which a container has those that live in it, as its user may.
pub(super) fn open_containers(host: &Path, hosts: Option<&Credentials>) -> io::Result<OwnedFd> {
    let host = open(host).map_err(io::Error::other)?;
    check_writable(open_below(host, Path::new(CONTAINERS), hosts, false)?, hosts)
}

/// Removes a sandbox that lies in another's, with all that is in it.
pub(crate) fn remove_sandbox(directory: &Path) -> io::Result<()> {
    let (Some(above), Some(name)) = (directory.parent(), directory.file_name()) else {
        return Ok(());
    };
    if directory.symlink_metadata().is_err() {
        return Ok(());
    }
    let above = open(above).map_err(io::Error::other)?;
    let place = by_number(&above).join(name);
    // A link goes, and not what it leads to.
    fs::remove_file(&place).or_else(|_| remove(&place))
}

/// Has the kernel count its processes apart from its host's, if it counts those: they are killed alone.
pub(crate) fn keep_together(spec: Spec, own: &str) -> Result<Spec, IsolateError> {
    let Some(host) = &spec.tree else { return Ok(spec) };
    let tree = host.within(own);
    match fs::create_dir(tree.directory()) {
        Err(source) if source.kind() != io::ErrorKind::AlreadyExists => {
            let doing = format!("cannot make the cgroup {}", tree.directory().display());
            return Err(IsolateError::Io { doing, source });
        }
        _ => {}
    }
    let enter = |entrance: &PathBuf| match entrance.strip_prefix(host.directory()) {
        Ok(file) => tree.directory().join(file),
        Err(_) => entrance.clone(),
    };
    let cgroups = spec.cgroups.iter().map(enter).collect();
    Ok(Spec { cgroups, tree: Some(tree), ..spec })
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
