//! Creates and joins a container's namespaces.

use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_model::launch::Process;
use agent_sys::file::open;
use agent_sys::file::proc_fd_path;
use agent_sys::process::ProcessExt;
use agent_sys::{kernel, mountinfo};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::{chroot, fchdir, sethostname};
use rustix::fs::{PROC_SUPER_MAGIC, fstatfs};

use super::failure::context;
use super::filesystem::{FileSystem, OpenedMounts, SHARED_MEMORY, share};
use super::mounts::{self, HARDENED, attach};
use super::spec::Spec;
use super::streams::ChildStreams;

/// The namespaces other than the mount namespace, with their names in `/proc/<pid>/ns`.
const KINDS: [(CloneFlags, &str); 5] = [
    (CloneFlags::CLONE_NEWCGROUP, "cgroup"),
    (CloneFlags::CLONE_NEWIPC, "ipc"),
    (CloneFlags::CLONE_NEWUTS, "uts"),
    (CloneFlags::CLONE_NEWNET, "net"),
    (CloneFlags::CLONE_NEWPID, "pid"),
];

/// Returns the namespaces that a container creates, other than its PID namespace.
pub(crate) fn own(spec: &Spec) -> CloneFlags {
    let mut own = CloneFlags::empty();
    own.set(CloneFlags::CLONE_NEWNS, spec.has_own_pids || spec.file_system.is_some());
    // Hides the names of its cgroups and their ancestors.
    let has_cgroups = spec.file_system.is_some() && !spec.cgroups.is_empty();
    own.set(CloneFlags::CLONE_NEWCGROUP, has_cgroups);
    let shares_ipc = spec.ipc.is_some() || spec.ends_with.is_some_and(|parent| parent.shares_ipc);
    own.set(CloneFlags::CLONE_NEWIPC, spec.has_own_ipc && !shares_ipc);
    own.set(CloneFlags::CLONE_NEWUTS, spec.hostname.is_some());
    own
}

/// Moves this process into a container's namespaces. Only its future children are in the PID namespace.
pub(crate) fn join(spec: &Spec, container: Process) -> Result<(), String> {
    let mut all = own(spec);
    all.set(CloneFlags::CLONE_NEWNET, spec.network.is_some());
    all.set(CloneFlags::CLONE_NEWIPC, spec.has_own_ipc);
    all.set(CloneFlags::CLONE_NEWPID, spec.has_own_pids);
    // All are opened first, and the mount namespace is joined last, because it changes `/proc`.
    let others = KINDS.into_iter().filter(|(flag, _)| all.contains(*flag));
    let others = others.map(|(flag, kind)| Ok((namespace_of(container, kind)?, flag)));
    let mounts = all
        .contains(CloneFlags::CLONE_NEWNS)
        .then(|| Ok((mounts_of(container)?, CloneFlags::CLONE_NEWNS)));
    let opened = others.chain(mounts).collect::<io::Result<Vec<_>>>();
    let mut opened = opened.map_err(context("cannot open the container's namespaces"))?.into_iter();
    opened
        .try_for_each(|(namespace, flag)| setns(namespace, flag))
        .map_err(context("cannot enter the container"))
}

/// Returns the inode of each namespace of the container with this init process.
pub(crate) fn identify(first: Process) -> Vec<Option<u64>> {
    let kinds = KINDS.into_iter().map(|(_, kind)| kind).chain(["mnt"]);
    kinds
        .map(|kind| Some(fs::metadata(format!("/proc/{}/ns/{kind}", first.pid)).ok()?.ino()))
        .collect()
}

/// Opens the mount namespace of the container with this init process.
pub fn mounts_of(first: Process) -> io::Result<OwnedFd> {
    let mounts = namespace_of(first, "mnt")?;
    check_owner(&mounts, &fs::metadata("/proc/self/ns/user")?).map(|()| mounts)
}

pub(crate) fn namespace_of(first: Process, kind: &str) -> io::Result<OwnedFd> {
    let namespace = File::open(format!("/proc/{}/ns/{kind}", first.pid));
    // Checked after opening, in case the PID was reused.
    if !first.is_alive() {
        return Err(io::Error::other("the container has terminated"));
    }
    Ok(namespace?.into())
}

/// Fails if another user namespace owns the mounts. A privileged process would mistake a user's mounts for the host's.
fn check_owner(mounts: &OwnedFd, users: &fs::Metadata) -> io::Result<()> {
    if File::from(kernel::owner_of_namespace(mounts)?).metadata()?.ino() != users.ino() {
        return Err(io::Error::other(
            "the container's first process has switched to a different mount namespace",
        ));
    }
    Ok(())
}

/// Moves this process into the container's namespaces and sets them up. `ends` are the program's streams. `processes`
/// is another container's `/proc` to use instead of a new one.
pub(crate) fn enter(
    spec: &Spec,
    ends: &ChildStreams,
    processes: Option<&OwnedFd>,
) -> Result<(), String> {
    if let Some(network) = &spec.network {
        let namespace = File::open(network)
            .map_err(context("cannot open the container's network namespace"))?;
        setns(namespace, CloneFlags::CLONE_NEWNET)
            .map_err(context("cannot enter the network namespace"))?;
    }
    if let Some(ipc) = &spec.ipc {
        let namespace =
            File::open(ipc).map_err(context("cannot open the executor's IPC namespace"))?;
        setns(namespace, CloneFlags::CLONE_NEWIPC)
            .map_err(context("cannot enter the IPC namespace"))?;
    }
    let parent = spec.ends_with.filter(|parent| parent.shares_ipc);
    let memory = parent.map(|parent| share_ipc(parent.first)).transpose();
    let memory = memory.map_err(context(
        "cannot join the parent's IPC namespace (set ipc_mode PRIVATE for a separate one)",
    ))?;
    let own = own(spec);
    if own.is_empty() {
        return Ok(());
    }
    unshare(own).map_err(context("cannot create namespaces"))?;
    let shared =
        spec.file_system.as_ref().map(|it| it.clone_shared(spec.mounting_user())).transpose()?;
    if own.contains(CloneFlags::CLONE_NEWNS) {
        // Host mounts still propagate into the container, but not the reverse.
        let (slave, none) = (MsFlags::MS_SLAVE | MsFlags::MS_REC, None::<&str>);
        mount(none, "/", none, slave, none).map_err(context("cannot disable mount propagation"))?;
    }
    if let Some(name) = &spec.hostname {
        sethostname(name).map_err(context("cannot set the hostname"))?;
    }
    if let Some(docker) = &spec.docker {
        docker.apply_sysctls(|_| true)?;
    }
    // An image covers the host's proc mounts, unless a volume could expose them.
    let may_expose_proc =
        spec.file_system.as_ref().is_none_or(|it| !it.is_image() || it.has_user_chosen_mounts());
    let proc_mounts = if spec.hides_host_processes() && may_expose_proc {
        find_proc_mounts()
    } else {
        Ok(Vec::new())
    };
    let proc_mounts = proc_mounts.map_err(context("cannot list the host's proc mounts"))?;
    if processes.is_none() {
        // Before host paths are cloned: the host's `/proc` would expose other containers' files.
        proc_mounts.iter().try_for_each(|(_, mount_point)| mount_proc(mount_point, None))?;
    }
    let shared = shared.unwrap_or_default();
    let opened = OpenedMounts { shared: &shared, processes, memory };
    let mount_points = spec.file_system.as_ref().map(|it| it.mount(opened, spec, ends));
    let mount_points = mount_points.transpose()?.unwrap_or_default();
    let is_image = spec.file_system.as_ref().is_some_and(FileSystem::is_image);
    if spec.has_own_pids && !is_image {
        let root = Path::new("/proc");
        mount_proc(&open(root)?, processes)?;
        if processes.is_some() {
            // Until now this process needed the host's `/proc` to find itself. No volume exposes these mounts.
            let cover = |(_, mount_point): &(_, _)| {
                attach(
                    &mounts::clone_tree(open(root).map_err(io::Error::other)?, true)?,
                    mount_point,
                )
            };
            let mut elsewhere = proc_mounts.iter().filter(|(path, _)| path != root);
            elsewhere.try_for_each(cover).map_err(context("cannot hide other processes"))?;
        }
    }
    share(&shared, &mount_points)
}

/// Returns the host's outermost proc mounts: `/proc`, and those of any chroots.
pub(super) fn find_proc_mounts() -> io::Result<Vec<(PathBuf, OwnedFd)>> {
    let mounts = mountinfo::all()?.into_iter().filter(|mount| mount.kind == "proc");
    let mut mount_points: Vec<_> = mounts.map(|mount| mount.mount_point).collect();
    mount_points.sort();
    mount_points.dedup_by(|inner, outer| inner.starts_with(outer));
    // Another mount may cover one of them.
    let mut found = Vec::new();
    for path in mount_points {
        let Ok(mount_point) = open(&path) else { continue };
        if fstatfs(&mount_point)?.f_type == PROC_SUPER_MAGIC {
            found.push((path, mount_point));
        }
    }
    Ok(found)
}

/// Mounts `other`, which is another container's `/proc`, or else a new instance.
pub(crate) fn mount_proc(mount_point: &OwnedFd, other: Option<&OwnedFd>) -> Result<(), String> {
    if let Some(other) = other {
        return attach(other, mount_point).map_err(context("cannot mount /proc"));
    }
    let mounted = match mounts::new("proc", &[], HARDENED) {
        Err(error) if kernel::is_unimplemented(&error) => {
            let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
            mount(Some("proc"), &proc_fd_path(mount_point), Some("proc"), flags, None::<&str>)
                .map_err(Into::into)
        }
        own => own.and_then(|own| attach(&own, mount_point)),
    };
    mounted.map_err(context("cannot mount /proc"))
}

/// Clones a container's `/proc`. Only a process in its PID namespace could mount a new one.
pub(crate) fn clone_proc_of(container: Process) -> Result<OwnedFd, String> {
    let cannot = "cannot find the parent container's /proc";
    let found = mounts_of(container).and_then(|mounts| clone_from_container(&mounts, "/proc"));
    let found = found.map_err(context(cannot))?;
    let kind = fstatfs(&found).map_err(context(cannot))?.f_type;
    if kind == PROC_SUPER_MAGIC {
        Ok(found)
    } else {
        Err(format!("{cannot}: a different filesystem is mounted there"))
    }
}

/// Joins a container's IPC namespace, and returns a detached clone of its `/dev/shm`.
fn share_ipc(first: Process) -> io::Result<OwnedFd> {
    let (mounts, queues) = (mounts_of(first)?, namespace_of(first, "ipc")?);
    setns(queues, CloneFlags::CLONE_NEWIPC)?;
    clone_from_container(&mounts, SHARED_MEMORY)
}

/// Clones a mount of another container, without its submounts.
fn clone_from_container(container: &OwnedFd, path: &str) -> io::Result<OwnedFd> {
    let (own_namespace, root) = (File::open("/proc/self/ns/mnt")?, File::open("/")?);
    setns(container, CloneFlags::CLONE_NEWNS)?;
    let found = open(Path::new(path)).map_err(io::Error::other);
    let found = found.and_then(|found| mounts::clone_tree(found, false));
    setns(own_namespace, CloneFlags::CLONE_NEWNS)?;
    // Restores the agent's root, in case it runs in a chroot.
    fchdir(root).and_then(|()| chroot("."))?;
    found
}
