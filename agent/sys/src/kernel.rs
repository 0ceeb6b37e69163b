//! Safe wrappers around the system calls that need `unsafe`.
#![allow(unsafe_code)]

use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::fs::MetadataExt;

use nix::sched::{CloneFlags, clone};
use nix::sys::signal::{SigHandler, Signal, signal};
use nix::unistd::Pid;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Stack of a process that only becomes another program.
const STACK_BYTES: usize = 256 << 10;

/// Forks a process that has one thread. The child gets `None`, the parent the child's pid.
///
/// Refuses when there are more threads: the child of such a fork could wait for ever for a lock
/// that a thread which it does not have was holding.
pub fn fork_single_threaded() -> io::Result<Option<Pid>> {
    check_single_threaded()?;
    fork(0)
}

/// Forks a process with one thread, with these flags of clone(2) that share no memory.
///
/// The C library is not asked: it would have the allocator take and give back all of its locks, which writes to dozens of
/// pages that then have to be copied. That is for threads that could hold one.
fn fork(flags: libc::c_int) -> io::Result<Option<Pid>> {
    // SAFETY: both callers have made sure that there is only this thread, so the child sees every lock free and every
    // structure whole. Without a stack it goes on from here in a copy of this memory. The other arguments are unused.
    match unsafe { libc::syscall(libc::SYS_clone, flags | libc::SIGCHLD, 0, 0, 0, 0) } {
        0 => Ok(None),
        ..0 => Err(io::Error::last_os_error()),
        pid => Ok(Some(Pid::from_raw(pid as i32))),
    }
}

/// Starts a process that works in the memory of this one, which waits meanwhile: until `work` has become another program,
/// or has returned, which ends the process with 127. What it has changed in memory stays changed.
///
/// A fork copies memory for a program that does not need it, and takes longer than all else that is done before.
pub fn spawn_single_threaded(mut work: impl FnMut(Spawned)) -> io::Result<Pid> {
    check_single_threaded()?;
    let mut stack = vec![0; STACK_BYTES];
    let work = Box::new(|| {
        work(Spawned(()));
        127
    });
    let flags = CloneFlags::CLONE_VM | CloneFlags::CLONE_VFORK;
    // SAFETY: there is only this thread (checked above), and it runs on when the other process has no use for this memory
    // any more; so all is as if `work` had been called. It has a stack of its own, which outlives it.
    unsafe { clone(work, &mut stack, flags, Some(libc::SIGCHLD)) }.map_err(Into::into)
}

/// A process that [`spawn_single_threaded`] has started, as itself sees it.
#[derive(Debug)]
pub struct Spawned(());

impl Spawned {
    /// Forks a child of this process's parent. It gets `None`, this one its pid.
    pub fn fork_sibling(self) -> io::Result<Option<Pid>> {
        let Self(()) = self;
        fork(libc::CLONE_PARENT)
    }
}

/// Whether this process has a thread with this id, be it one that is ending (tgkill(2)).
pub(crate) fn has_thread(id: Pid) -> bool {
    // SAFETY: it takes numbers only, and sends no signal.
    unsafe { libc::syscall(libc::SYS_tgkill, Pid::this().as_raw(), id.as_raw(), 0) == 0 }
}

fn check_single_threaded() -> io::Result<()> {
    // There are two links beside those of threads.
    match std::fs::metadata("/proc/self/task")?.nlink() {
        3 => Ok(()),
        _ => Err(io::Error::other("cannot fork a multithreaded process")),
    }
}

/// Gives every signal that the Rust runtime or we changed its default action back, for a process
/// about to exec.
pub fn reset_signal_actions() -> io::Result<()> {
    for name in [Signal::SIGPIPE, Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP, Signal::SIGCHLD]
    {
        // SAFETY: the default action runs no code of ours.
        unsafe { signal(name, SigHandler::SigDfl) }?;
    }
    Ok(())
}

/// Whether the kernel forgets how children of this process ended as soon as they have.
pub fn forget_children(is_so: bool) -> io::Result<()> {
    let action = if is_so { SigHandler::SigIgn } else { SigHandler::SigDfl };
    // SAFETY: neither action runs code of ours.
    unsafe { signal(Signal::SIGCHLD, action) }?;
    Ok(())
}

/// Whether something may be possible again once there are files or memory to be had.
pub fn is_shortage(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM))
}

/// A descriptor that stands for a process.
pub fn open_process(pid: i32) -> io::Result<OwnedFd> {
    // SAFETY: pidfd_open takes two integers and touches no memory of ours.
    let descriptor = unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) };
    if descriptor < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel has just made this descriptor for us, and nobody else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(descriptor as i32) })
}

/// A descriptor that becomes readable when the process ends, whoever its parent is. To be called on
/// a tokio runtime.
pub fn watch_process(pid: i32) -> io::Result<AsyncFd<OwnedFd>> {
    let descriptor = open_process(pid)?;
    // SAFETY: the descriptor belongs to the AsyncFd from here on; nobody closes or replaces it.
    unsafe { AsyncFd::register_with_interest(descriptor, Interest::READABLE) }.map_err(Into::into)
}

/// Something that becomes readable, such as an eventfd. To be called on a tokio runtime.
pub fn watch_readable(descriptor: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: the descriptor belongs to the AsyncFd from here on; nobody closes or replaces it.
    unsafe { AsyncFd::register_with_interest(descriptor, Interest::READABLE) }.map_err(Into::into)
}

/// A file of the kernel's that tells by poll (`POLLPRI`) that its content has changed. To be called on
/// a tokio runtime.
pub fn watch_changes(file: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: the descriptor belongs to the AsyncFd from here on; nobody closes or replaces it.
    unsafe { AsyncFd::register_with_interest(file, Interest::PRIORITY) }.map_err(Into::into)
}

/// The user namespace in which another namespace was made (`ioctl_ns(2)`).
pub fn owner_of_namespace(namespace: &impl AsFd) -> io::Result<OwnedFd> {
    const GET_USER_NAMESPACE: libc::Ioctl = 0xb701;
    // SAFETY: it has no argument, and touches no memory of ours.
    let found = unsafe { libc::ioctl(namespace.as_fd().as_raw_fd(), GET_USER_NAMESPACE) };
    if found < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel has just made this descriptor for us, and nobody else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(found) })
}

/// Whether two threads are known to have one table of open files (kcmp(2)).
pub fn have_the_same_files(one: i32, other: i32) -> bool {
    const FILES: libc::c_int = 2;
    // SAFETY: it takes five integers and touches no memory of ours.
    unsafe { libc::syscall(libc::SYS_kcmp, one, other, FILES, 0, 0) == 0 }
}

/// Closes what this process has open under these numbers, the last among them.
pub fn close_all(first: RawFd, last: RawFd) -> io::Result<()> {
    close_range(first, last, 0)
}

/// Has programs that this process runs find nothing open but their standard streams, whatever somebody has left open for this
/// one.
pub fn keep_files_to_ourselves() -> io::Result<()> {
    close_range(libc::STDERR_FILENO + 1, RawFd::MAX, libc::CLOSE_RANGE_CLOEXEC)
}

fn close_range(first: RawFd, last: RawFd, flags: u32) -> io::Result<()> {
    // SAFETY: the kernel touches no memory of ours. Whoever closes these files uses none of them any more.
    let closed = unsafe { libc::syscall(libc::SYS_close_range, first, last, flags) };
    if closed < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// What can be changed of a mount.
#[derive(Debug, Clone, Copy)]
pub enum MountChange {
    ReadOnly,
    Writable,
    /// What is mounted and unmounted in it is so nowhere else.
    Slave,
}

/// Has nobody write through a mount; `with_all_below` through those that are mounted in it neither.
pub fn make_mount_read_only(mount: impl AsFd, with_all_below: bool) -> io::Result<()> {
    change_mount(mount, MountChange::ReadOnly, with_all_below)
}

/// See `mount_setattr(2)`.
pub fn change_mount(mount: impl AsFd, change: MountChange, with_all_below: bool) -> io::Result<()> {
    let flags = libc::AT_EMPTY_PATH | if with_all_below { libc::AT_RECURSIVE } else { 0 };
    let (attr_set, attr_clr, propagation) = match change {
        MountChange::ReadOnly => (libc::MOUNT_ATTR_RDONLY, 0, 0),
        MountChange::Writable => (0, libc::MOUNT_ATTR_RDONLY, 0),
        MountChange::Slave => (0, 0, libc::MS_SLAVE as _),
    };
    let attributes = libc::mount_attr { attr_set, attr_clr, propagation, userns_fd: 0 };
    // SAFETY: the kernel only reads the empty path and the structure, whose size it is told; both outlive the
    // call.
    let result = unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            mount.as_fd().as_raw_fd(),
            c"".as_ptr(),
            flags,
            &raw const attributes,
            size_of::<libc::mount_attr>(),
        )
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Gives the kernel a program that says who may use a device (`BPF_PROG_TYPE_CGROUP_DEVICE`). It checks the program, and
/// refuses one that could do harm.
pub fn load_device_program(program: &[[u8; 8]]) -> io::Result<OwnedFd> {
    /// The beginning of `union bpf_attr`; the kernel takes the rest as zeros.
    #[repr(C)]
    #[derive(Default)]
    struct Load {
        kind: u32,
        length: u32,
        instructions: u64,
        license: u64,
        log: [u64; 2],
        versions: [u32; 2],
    }
    const LOAD: libc::c_int = 5;
    const CGROUP_DEVICE: u32 = 15;
    let attributes = Load {
        kind: CGROUP_DEVICE,
        length: program.len() as u32,
        instructions: program.as_ptr() as u64,
        license: c"Apache-2.0".as_ptr() as u64,
        ..Load::default()
    };
    let (address, size) = (&raw const attributes, size_of::<Load>());
    // SAFETY: the kernel only reads the structure, whose size it is told, and what that points to: so many
    // instructions of eight bytes, and a text with its end. All outlive the call.
    let descriptor = unsafe { libc::syscall(libc::SYS_bpf, LOAD, address, size) };
    if descriptor < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel has just made this descriptor for us, and nobody else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(descriptor as i32) })
}

/// Has the kernel run a program whenever a process of a cgroup (v2) uses a device, instead of the one before. Cgroups
/// below may have others.
pub fn attach_device_program(cgroup: &impl AsRawFd, program: &OwnedFd) -> io::Result<()> {
    const ATTACH: libc::c_int = 8;
    const CGROUP_DEVICE: i32 = 6;
    const ALLOW_OVERRIDE: i32 = 1;
    let attributes = [cgroup.as_raw_fd(), program.as_raw_fd(), CGROUP_DEVICE, ALLOW_OVERRIDE];
    let (address, size) = (&raw const attributes, size_of_val(&attributes));
    // SAFETY: the kernel only reads the four numbers, whose size it is told; they outlive the call.
    let result = unsafe { libc::syscall(libc::SYS_bpf, ATTACH, address, size) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Gives this process, and those it will start, keys of their own (keyrings(7)): no container is to find another's, or the
/// agent's.
pub fn forget_keys() -> io::Result<()> {
    const JOIN_SESSION_KEYRING: libc::c_int = 1;
    // SAFETY: without a name the kernel reads no memory of ours.
    let joined = unsafe { libc::syscall(libc::SYS_keyctl, JOIN_SESSION_KEYRING, 0) };
    if joined < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Installs a seccomp filter without setting `no_new_privs`, which requires `CAP_SYS_ADMIN`.
pub fn install_seccomp_filter(program: &[libc::sock_filter]) -> io::Result<()> {
    let len = program.len().try_into().map_err(io::Error::other)?;
    let program = libc::sock_fprog { len, filter: program.as_ptr().cast_mut() };
    // SAFETY: the kernel only reads the structure and its `len` instructions, which outlive the call.
    let result = unsafe {
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, 0, &raw const program)
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Limits a resource (`RLIMIT_*`) of this process and those it will start.
pub fn set_resource_limit(resource: u32, soft: u64, hard: u64) -> io::Result<()> {
    let limit = libc::rlimit { rlim_cur: soft, rlim_max: hard };
    // SAFETY: the kernel only reads the structure, which outlives the call; an unknown number is an
    // error.
    if unsafe { libc::setrlimit(resource, &raw const limit) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// `struct fsxattr` of `linux/fs.h`.
#[repr(C)]
#[derive(Debug, Default)]
struct FileAttributes {
    flags: u32,
    sizes: [u32; 2],
    project: u32,
    rest: [u32; 3],
}

mod ioctls {
    use super::FileAttributes;

    nix::ioctl_read!(get_attributes, b'X', 31, FileAttributes);
    nix::ioctl_write_ptr!(set_attributes, b'X', 32, FileAttributes);
}

/// The project that a file or directory counts for; 0 is none.
pub fn project_of(file: &impl AsFd) -> io::Result<u32> {
    Ok(attributes(file)?.project)
}

/// Has a file or directory count for a project, and what will be made in it if `is_inherited`.
pub fn set_project(file: &impl AsFd, project: u32, is_inherited: bool) -> io::Result<()> {
    const INHERITED: u32 = 0x200;
    let mut attributes = FileAttributes { project, ..attributes(file)? };
    attributes.flags &= !INHERITED;
    attributes.flags |= if is_inherited { INHERITED } else { 0 };
    set_attributes(file, &attributes)
}

/// Has a file or directory change again of which somebody has said that nobody may change it, or only add to it (chattr(1)).
pub fn unlock(file: &impl AsFd) -> io::Result<()> {
    const IMMUTABLE: u32 = 0x8;
    const APPEND: u32 = 0x10;
    let attributes = attributes(file)?;
    let flags = attributes.flags & !(IMMUTABLE | APPEND);
    set_attributes(file, &FileAttributes { flags, ..attributes })
}

fn set_attributes(file: &impl AsFd, attributes: &FileAttributes) -> io::Result<()> {
    // SAFETY: the kernel only reads the structure, which is as it knows it and outlives the call.
    unsafe { ioctls::set_attributes(file.as_fd().as_raw_fd(), &raw const *attributes) }?;
    Ok(())
}

fn attributes(file: &impl AsFd) -> io::Result<FileAttributes> {
    let mut attributes = FileAttributes::default();
    // SAFETY: the kernel only writes the structure, which is as it knows it and outlives the call.
    unsafe { ioctls::get_attributes(file.as_fd().as_raw_fd(), &raw mut attributes) }?;
    Ok(attributes)
}

/// `struct fs_disk_quota` of `linux/dqblk_xfs.h`: what a file system counts for a project, and its limits. Blocks have 512
/// bytes, whatever the file system's own are; a limit of 0 is none.
#[repr(C)]
#[derive(Debug, Default, Clone)]
pub struct Quota {
    version: i8,
    kind: i8,
    fields: u16,
    pub project: u32,
    pub blocks_max: u64,
    blocks_soft: u64,
    files_max: [u64; 2],
    pub blocks: u64,
    pub files: u64,
    rest: [u64; 7],
}

/// Commands of quotactl(2) in the form that XFS has brought.
#[derive(Debug, Clone, Copy)]
enum QuotaCommand {
    SetLimits = 4,
    Status = 5,
    Next = 9,
}

/// Whether the file system of a directory counts for projects, and whether it holds them to their limits.
pub fn project_quotas(directory: &impl AsFd) -> io::Result<(bool, bool)> {
    /// The beginning of `struct fs_quota_stat`, with more room than the rest needs.
    #[repr(C)]
    #[derive(Default)]
    struct Status {
        version: i8,
        flags: u16,
        rest: [u64; 15],
    }
    const COUNTED: u16 = 1 << 4;
    const ENFORCED: u16 = 1 << 5;
    let mut status = Status::default();
    control_quotas(directory, QuotaCommand::Status, 0, &mut status)?;
    Ok((status.flags & COUNTED != 0, status.flags & ENFORCED != 0))
}

/// The first project from this one on that the file system of a directory has any files or limits of.
pub fn next_quota(directory: &impl AsFd, project: u32) -> io::Result<Option<Quota>> {
    let mut quota = Quota::default();
    match control_quotas(directory, QuotaCommand::Next, project, &mut quota) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(|()| Some(quota)),
    }
}

/// Has no project take more blocks (of 512 bytes) on the file system of a directory than this; 0 is no limit.
pub fn limit_blocks(directory: &impl AsFd, project: u32, blocks: u64) -> io::Result<()> {
    const VERSION: i8 = 1;
    const OF_PROJECT: i8 = 2;
    const BOTH_OF_BLOCKS: u16 = 1 << 2 | 1 << 3;
    let mut quota = Quota {
        version: VERSION,
        kind: OF_PROJECT,
        fields: BOTH_OF_BLOCKS,
        project,
        blocks_max: blocks,
        blocks_soft: blocks,
        ..Quota::default()
    };
    control_quotas(directory, QuotaCommand::SetLimits, project, &mut quota)
}

/// `answer` has at least the size of what the kernel knows for the command.
fn control_quotas<T>(
    directory: &impl AsFd,
    command: QuotaCommand,
    project: u32,
    answer: &mut T,
) -> io::Result<()> {
    const OF_PROJECTS: u32 = 2;
    let directory = directory.as_fd().as_raw_fd();
    let command = (u32::from(b'X') << 8 | command as u32) << 8 | OF_PROJECTS;
    // SAFETY: the kernel reads or writes one structure, for which there is room (see above), and which outlives the call.
    let result = unsafe {
        libc::syscall(libc::SYS_quotactl_fd, directory, command, project, &raw mut *answer)
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
