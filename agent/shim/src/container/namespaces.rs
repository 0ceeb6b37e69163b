//! Creates and joins a container's namespaces.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_model::launch::Process;
use agent_sys::file::open;
use agent_sys::process::ProcessExt;
use agent_sys::{kernel, mountinfo};
use nix::fcntl::{OFlag, openat};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::stat::Mode;
use nix::unistd::{chroot, fchdir, sethostname};
use rustix::fs::{PROC_SUPER_MAGIC, fstatfs};

use super::filesystem::{FileSystem, OpenedMounts, SHARED_MEMORY, share};
use super::mounts::{self, HARDENED, attach};
use super::program::say;
use super::spec::Spec;
use super::streams::ChildStreams;

/// The namespaces that a container makes for itself, beside that of its processes.
pub(crate) fn own(spec: &Spec) -> CloneFlags {
    let mut own = CloneFlags::empty();
    own.set(CloneFlags::CLONE_NEWNS, spec.has_own_pids || spec.file_system.is_some());
    // It cannot see what its cgroups are called, and those above them.
    let has_cgroups = spec.file_system.is_some() && !spec.cgroups.is_empty();
    own.set(CloneFlags::CLONE_NEWCGROUP, has_cgroups);
    let shares_ipc = spec.ipc.is_some() || spec.ends_with.is_some_and(|above| above.shares_ipc);
    own.set(CloneFlags::CLONE_NEWIPC, spec.has_own_ipc && !shares_ipc);
    own.set(CloneFlags::CLONE_NEWUTS, spec.hostname.is_some());
    own
}

/// Puts this process into the namespaces of a container. Only what it forks from then on has process ids there.
pub(crate) fn join(spec: &Spec, container: impl AsFd) -> Result<(), String> {
    let mut all = own(spec);
    all.set(CloneFlags::CLONE_NEWNET, spec.network.is_some());
    all.set(CloneFlags::CLONE_NEWIPC, spec.has_own_ipc);
    all.set(CloneFlags::CLONE_NEWPID, spec.has_own_pids);
    if all.is_empty() {
        return Ok(());
    }
    let (cannot, myself) = ("cannot inspect the container's namespaces", File::open("/proc/self"));
    let (myself, users) = (myself.map_err(say(cannot))?, fs::metadata("/proc/self/ns/user"));
    setns(container, all).map_err(say("cannot enter the container"))?;
    if all.contains(CloneFlags::CLONE_NEWNS) {
        let mounts = openat(&myself, "ns/mnt", OFlag::O_RDONLY | OFlag::O_CLOEXEC, Mode::empty());
        let (mounts, users) = (mounts.map_err(say(cannot))?, users.map_err(say(cannot))?);
        check_owner(&mounts, &users).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// The mount namespace of the container that has this first process.
pub fn mounts_of(first: Process) -> io::Result<OwnedFd> {
    let mounts = namespace_of(first, "mnt")?;
    check_owner(&mounts, &fs::metadata("/proc/self/ns/user")?).map(|()| mounts)
}

fn namespace_of(first: Process, kind: &str) -> io::Result<OwnedFd> {
    let namespace = File::open(format!("/proc/{}/ns/{kind}", first.pid));
    // Only now is it sure whose it is.
    if !first.is_alive() {
        return Err(io::Error::other("the container has terminated"));
    }
    Ok(namespace?.into())
}

/// Who goes there with more rights would take what a user has mounted for the machine's.
fn check_owner(mounts: &OwnedFd, users: &fs::Metadata) -> io::Result<()> {
    if File::from(kernel::owner_of_namespace(mounts)?).metadata()?.ino() != users.ino() {
        return Err(io::Error::other(
            "the container's first process has switched to a different mount namespace",
        ));
    }
    Ok(())
}

/// Puts this process, and all that it will fork, into new namespaces as far as the container is to have
/// them, and fills them. Its program will read and write at `ends`. Its `/proc` shows the `processes` of another container,
/// or else those among which this one is.
pub(crate) fn enter(
    spec: &Spec,
    ends: &ChildStreams,
    processes: Option<&OwnedFd>,
) -> Result<(), String> {
    if let Some(network) = &spec.network {
        let namespace =
            File::open(network).map_err(say("cannot open the container's network namespace"))?;
        setns(namespace, CloneFlags::CLONE_NEWNET)
            .map_err(say("cannot enter the network namespace"))?;
    }
    if let Some(ipc) = &spec.ipc {
        let namespace = File::open(ipc).map_err(say("cannot open the executor's IPC namespace"))?;
        setns(namespace, CloneFlags::CLONE_NEWIPC)
            .map_err(say("cannot enter the IPC namespace"))?;
    }
    let host = spec.ends_with.filter(|above| above.shares_ipc);
    let memory = host.map(|host| share_ipc(host.first)).transpose();
    let memory = memory.map_err(say(
        "cannot join the parent's IPC namespace (set ipc_mode PRIVATE for a separate one)",
    ))?;
    let own = own(spec);
    if own.is_empty() {
        return Ok(());
    }
    unshare(own).map_err(say("cannot create namespaces"))?;
    let shared =
        spec.file_system.as_ref().map(|it| it.take_shared(spec.mounting_user())).transpose()?;
    if own.contains(CloneFlags::CLONE_NEWNS) {
        // what the machine mounts is still seen here, and what else is mounted here is seen nowhere else
        let (slave, none) = (MsFlags::MS_SLAVE | MsFlags::MS_REC, None::<&str>);
        mount(none, "/", none, slave, none).map_err(say("cannot disable mount propagation"))?;
    }
    if let Some(name) = &spec.hostname {
        sethostname(name).map_err(say("cannot set the hostname"))?;
    }
    if let Some(docker) = &spec.docker {
        docker.apply_sysctls()?;
    }
    // An image covers them, if nothing was taken from where they are shown.
    let sees_any = spec.file_system.as_ref().is_none_or(|it| !it.is_image() || it.takes_any());
    let shown =
        if spec.hides_host_processes() && sees_any { find_processes() } else { Ok(Vec::new()) };
    let shown = shown.map_err(say("cannot list the host's proc mounts"))?;
    if processes.is_none() {
        // Before anything is taken from the machine: by its processes a container would find the files of others.
        shown.iter().try_for_each(|(_, place)| mount_processes(place, None))?;
    }
    let shared = shared.unwrap_or_default();
    let taken = OpenedMounts { shared: &shared, processes, memory };
    let places = spec.file_system.as_ref().map(|it| it.mount(taken, spec, ends));
    let places = places.transpose()?.unwrap_or_default();
    let is_image = spec.file_system.as_ref().is_some_and(FileSystem::is_image);
    if spec.has_own_pids && !is_image {
        let root = Path::new("/proc");
        mount_processes(&open(root)?, processes)?;
        if processes.is_some() {
            // Until now this process needed the machine's, by which it finds itself. There are no volumes that show them.
            let cover = |(_, place): &(_, _)| {
                attach(&mounts::again(open(root).map_err(io::Error::other)?, true)?, place)
            };
            let mut elsewhere = shown.iter().filter(|(path, _)| path != root);
            elsewhere.try_for_each(cover).map_err(say("cannot hide other processes"))?;
        }
    }
    share(&shared, &places)
}

/// Where the machine shows its processes: at `/proc`, and maybe in chroots. Parts of them may be mounted in there again.
fn find_processes() -> io::Result<Vec<(PathBuf, OwnedFd)>> {
    let mounts = mountinfo::all()?.into_iter().filter(|mount| mount.kind == "proc");
    let mut places: Vec<_> = mounts.map(|mount| mount.place).collect();
    places.sort();
    places.dedup_by(|inner, outer| inner.starts_with(outer));
    // Something else may have been mounted on one, or above it.
    let mut found = Vec::new();
    for path in places {
        let Ok(place) = open(&path) else { continue };
        if fstatfs(&place)?.f_type == PROC_SUPER_MAGIC {
            found.push((path, place));
        }
    }
    Ok(found)
}

/// Mounts `/proc`: this one of another container, or else a new one.
pub(crate) fn mount_processes(place: &OwnedFd, other: Option<&OwnedFd>) -> Result<(), String> {
    if let Some(other) = other {
        return attach(other, place).map_err(say("cannot mount /proc"));
    }
    let own = mounts::new("proc", &[], HARDENED);
    own.and_then(|own| attach(&own, place)).map_err(say("cannot mount /proc"))
}

/// The `/proc` of a container, mounted at no place: only who is in there could mount a new one.
pub(crate) fn processes_of(container: &OwnedFd) -> Result<OwnedFd, String> {
    let cannot = "cannot find the parent container's /proc";
    let found = take_from(container, "/proc").map_err(say(cannot))?;
    let kind = fstatfs(&found).map_err(say(cannot))?.f_type;
    if kind == PROC_SUPER_MAGIC {
        Ok(found)
    } else {
        Err(format!("{cannot}: a different filesystem is mounted there"))
    }
}

/// Puts this process into the IPC namespace of a container, and gives back that one's `/dev/shm`, mounted at no place.
fn share_ipc(first: Process) -> io::Result<OwnedFd> {
    let (mounts, queues) = (mounts_of(first)?, namespace_of(first, "ipc")?);
    setns(queues, CloneFlags::CLONE_NEWIPC)?;
    take_from(&mounts, SHARED_MEMORY)
}

/// Mounts at no place what is at a path among the mounts of another container, without what is mounted in it.
fn take_from(container: &OwnedFd, path: &str) -> io::Result<OwnedFd> {
    let (here, root) = (File::open("/proc/self/ns/mnt")?, File::open("/")?);
    setns(container, CloneFlags::CLONE_NEWNS)?;
    let found = open(Path::new(path)).map_err(io::Error::other);
    let found = found.and_then(|found| mounts::again(found, false));
    setns(here, CloneFlags::CLONE_NEWNS)?;
    // this agent's, if it was given one
    fchdir(root).and_then(|()| chroot("."))?;
    found
}
