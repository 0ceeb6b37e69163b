//! Safe wrappers around the system calls that need `unsafe`.
#![allow(unsafe_code)]

use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::fs::MetadataExt;

use nix::sched::{CloneFlags, clone};
use nix::sys::resource::{Resource, getrlimit};
use nix::sys::signal::{SigHandler, Signal, signal};
use nix::sys::statfs::{PROC_SUPER_MAGIC, statfs};
use nix::unistd::Pid;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::stack::Stack;

/// Forks a single-threaded process. Returns `None` in the child and the child's PID in the parent.
///
/// Fails if there are other threads: the child could deadlock on a lock that one of them held.
pub fn fork_single_threaded() -> io::Result<Option<Pid>> {
    check_single_threaded()?;
    fork(0)
}

/// Forks a single-threaded process with clone(2) flags that share no memory.
///
/// It bypasses the C library, whose fork handlers take and release all allocator locks. That dirties dozens of pages,
/// and is only needed with several threads.
fn fork(flags: libc::c_int) -> io::Result<Option<Pid>> {
    // SAFETY: both callers have verified that this is the only thread, so the child sees every lock free and every
    // structure consistent. Without a new stack it continues here in a copy of this memory. The other arguments are
    // unused.
    match unsafe { libc::syscall(libc::SYS_clone, flags | libc::SIGCHLD, 0, 0, 0, 0) } {
        0 => Ok(None),
        ..0 => Err(io::Error::last_os_error()),
        pid => Ok(Some(Pid::from_raw(pid as i32))),
    }
}

/// Runs `work` in a new process that shares this one's memory, like vfork(2). This process is suspended until `work`
/// calls `exec` or returns, which exits with 127. Its changes to memory persist.
///
/// A fork would copy memory that the program does not need, which takes longer than the rest of the setup.
pub fn spawn_single_threaded(work: impl FnMut(Spawned)) -> io::Result<Pid> {
    spawn_sharing(CloneFlags::empty(), work)
}

/// Runs `work` to its end in a process that shares this one's memory and descriptors, but not its namespaces or cgroups.
pub fn run_single_threaded(mut work: impl FnMut()) -> io::Result<()> {
    nix::sys::wait::waitpid(spawn_sharing(CloneFlags::CLONE_FILES, |_| work())?, None)?;
    Ok(())
}

fn spawn_sharing(shared: CloneFlags, mut work: impl FnMut(Spawned)) -> io::Result<Pid> {
    check_single_threaded()?;
    let mut stack = Stack::map()?;
    let work = Box::new(|| {
        work(Spawned(()));
        127
    });
    let flags = CloneFlags::CLONE_VM | CloneFlags::CLONE_VFORK | shared;
    // SAFETY: this is the only thread (checked above), and it resumes only when the child no longer uses this memory,
    // so it is as if `work` had been called. The child has its own stack, which outlives it and has a guard.
    unsafe { clone(work, stack.bytes(), flags, Some(libc::SIGCHLD)) }.map_err(Into::into)
}

/// Forks a single-threaded process. The child runs `work`, and then exits with 127.
pub fn fork_to_run(work: impl FnOnce(Spawned)) -> io::Result<Pid> {
    if let Some(pid) = fork_single_threaded()? {
        return Ok(pid);
    }
    work(Spawned(()));
    // SAFETY: it takes an integer, and does not return.
    unsafe { libc::_exit(127) }
}

/// A token held by the process that [`spawn_single_threaded`] or [`fork_to_run`] started.
#[derive(Debug)]
pub struct Spawned(());

impl Spawned {
    /// Forks a child of this process's parent. Returns `None` in the child and its PID here.
    pub fn fork_sibling(&self) -> io::Result<Option<Pid>> {
        let Self(()) = self;
        fork(libc::CLONE_PARENT)
    }
}

/// Returns whether this process has a thread with this id, even an exiting one (tgkill(2)).
pub(crate) fn has_thread(id: Pid) -> bool {
    // SAFETY: it takes only integers, and sends no signal.
    unsafe { libc::syscall(libc::SYS_tgkill, Pid::this().as_raw(), id.as_raw(), 0) == 0 }
}

fn check_single_threaded() -> io::Result<()> {
    // The directory has two links besides those of threads.
    match std::fs::metadata("/proc/self/task")?.nlink() {
        3 => Ok(()),
        _ => Err(io::Error::other("cannot fork a multithreaded process")),
    }
}

/// Restores the default action of every standard signal, before an `exec`. A program would inherit the ignored ones, such
/// as SIGQUIT of an agent that a shell has started in the background, and a script cannot trap those.
pub fn reset_signal_actions() -> io::Result<()> {
    for name in Signal::iterator().filter(|it| ![Signal::SIGKILL, Signal::SIGSTOP].contains(it)) {
        // SAFETY: the default action runs no code in this process.
        unsafe { signal(name, SigHandler::SigDfl) }?;
    }
    Ok(())
}

/// Sets whether the kernel reaps this process's children automatically.
pub fn set_auto_reap(is_enabled: bool) -> io::Result<()> {
    let action = if is_enabled { SigHandler::SigIgn } else { SigHandler::SigDfl };
    // SAFETY: neither action runs code in this process.
    unsafe { signal(Signal::SIGCHLD, action) }?;
    Ok(())
}

/// Returns whether an error is a temporary lack of descriptors or memory.
pub fn is_shortage(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM))
}

/// Returns whether an error means that the kernel is too old for the system call.
pub fn is_unimplemented(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::ENOSYS)
}

/// Checks access to a directory with this thread's filesystem credentials (`faccessat2(2)`).
pub(crate) fn check_access(directory: impl AsFd, mode: libc::c_int) -> io::Result<()> {
    let (directory, path) = (directory.as_fd().as_raw_fd(), c".".as_ptr());
    // SAFETY: the kernel only reads the static path.
    let result =
        unsafe { libc::syscall(libc::SYS_faccessat2, directory, path, mode, libc::AT_EACCESS) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Sends a signal by number, which may be a real-time signal.
pub fn send_signal(pid: Pid, number: i32) -> io::Result<()> {
    // SAFETY: it takes two integers and accesses no memory.
    if unsafe { libc::kill(pid.as_raw(), number) } < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(())
    }
}

/// Opens a pidfd.
pub fn open_process(pid: i32) -> io::Result<OwnedFd> {
    // SAFETY: `pidfd_open` takes two integers and accesses no memory.
    let descriptor = unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) };
    if descriptor < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel has just created this descriptor, and nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(descriptor as i32) })
}

/// Registers a descriptor, such as an eventfd, for readability. Requires a tokio runtime.
pub fn watch_readable(descriptor: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: the `AsyncFd` owns the descriptor, and nothing closes or replaces it.
    unsafe { AsyncFd::register_with_interest(descriptor, Interest::READABLE) }.map_err(Into::into)
}

/// Registers a kernel file that signals changes with `POLLPRI`. Requires a tokio runtime.
pub fn watch_changes(file: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: the `AsyncFd` owns the descriptor, and nothing closes or replaces it.
    unsafe { AsyncFd::register_with_interest(file, Interest::PRIORITY) }.map_err(Into::into)
}

/// Opens the user namespace that owns a namespace (`ioctl_ns(2)`).
pub fn owner_of_namespace(namespace: &impl AsFd) -> io::Result<OwnedFd> {
    const GET_USER_NAMESPACE: libc::Ioctl = 0xb701;
    // SAFETY: the request has no argument and accesses no memory.
    let found = unsafe { libc::ioctl(namespace.as_fd().as_raw_fd(), GET_USER_NAMESPACE) };
    if found < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel has just created this descriptor, and nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(found) })
}

/// Returns whether two threads are known to share a descriptor table (kcmp(2)).
pub fn share_descriptor_table(one: i32, other: i32) -> bool {
    const FILES: libc::c_int = 2;
    // SAFETY: it takes five integers and accesses no memory.
    unsafe { libc::syscall(libc::SYS_kcmp, one, other, FILES, 0, 0) == 0 }
}

/// Closes the descriptors from `first` to `last`, inclusive.
///
/// # Safety
///
/// No owner of one of these descriptors may use or drop it afterwards, because its number can be reused.
pub unsafe fn close_all(first: RawFd, last: RawFd) -> io::Result<()> {
    // SAFETY: the call accesses no memory, and the caller has given up the descriptors.
    let closed = unsafe { libc::syscall(libc::SYS_close_range, first, last, 0) };
    if closed < 0 {
        for descriptor in first..=last.min(highest_descriptor()?) {
            // SAFETY: as above. A number that is not open is a harmless error.
            unsafe { libc::close(descriptor) };
        }
    }
    Ok(())
}

/// Marks all descriptors except the standard streams close-on-exec, including inherited ones.
pub fn keep_files_to_ourselves() -> io::Result<()> {
    let (first, flags) = (libc::STDERR_FILENO + 1, libc::CLOSE_RANGE_CLOEXEC);
    // SAFETY: the call accesses no memory, and with this flag it closes nothing.
    if unsafe { libc::syscall(libc::SYS_close_range, first, RawFd::MAX, flags) } < 0 {
        for descriptor in first..=highest_descriptor()? {
            // SAFETY: it takes only integers. A number that is not open is a harmless error.
            unsafe { libc::fcntl(descriptor, libc::F_SETFD, libc::FD_CLOEXEC) };
        }
    }
    Ok(())
}

/// Returns an upper bound on the open descriptors, for kernels without `close_range(2)`.
fn highest_descriptor() -> io::Result<RawFd> {
    const LIST: &str = "/proc/self/fd";
    // Inside a container, `/proc` may be missing or be something else.
    if !statfs(LIST).is_ok_and(|it| it.filesystem_type() == PROC_SUPER_MAGIC) {
        return Ok(RawFd::try_from(getrlimit(Resource::RLIMIT_NOFILE)?.0).unwrap_or(RawFd::MAX));
    }
    std::fs::read_dir(LIST)?.try_fold(0, |highest: RawFd, entry| {
        Ok(highest.max(entry?.file_name().to_string_lossy().parse().unwrap_or(0)))
    })
}

/// A change of a mount's attributes.
#[derive(Debug, Clone, Copy)]
pub enum MountChange {
    ReadOnly,
    Writable,
    /// Mounts and unmounts inside it do not propagate.
    Slave,
}

/// Changes a mount, and optionally its submounts (`mount_setattr(2)`).
pub fn change_mount(mount: impl AsFd, change: MountChange, is_recursive: bool) -> io::Result<()> {
    let flags = libc::AT_EMPTY_PATH | if is_recursive { libc::AT_RECURSIVE } else { 0 };
    let (attr_set, attr_clr, propagation) = match change {
        MountChange::ReadOnly => (libc::MOUNT_ATTR_RDONLY, 0, 0),
        MountChange::Writable => (0, libc::MOUNT_ATTR_RDONLY, 0),
        MountChange::Slave => (0, 0, libc::MS_SLAVE as _),
    };
    let attributes = libc::mount_attr { attr_set, attr_clr, propagation, userns_fd: 0 };
    // SAFETY: the kernel only reads the empty path and the structure, whose size is passed. Both outlive the call.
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

/// Loads a device filter (`BPF_PROG_TYPE_CGROUP_DEVICE`). The kernel's verifier rejects unsafe programs.
pub fn load_device_program(program: &[[u8; 8]]) -> io::Result<OwnedFd> {
    /// The start of `union bpf_attr`. The kernel treats the rest as zeros.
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
    // SAFETY: the kernel only reads the structure, whose size is passed, and what it points to: `length` instructions
    // of eight bytes and a C string. All outlive the call.
    let descriptor = unsafe { libc::syscall(libc::SYS_bpf, LOAD, address, size) };
    if descriptor < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel has just created this descriptor, and nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(descriptor as i32) })
}

/// Replaces the device filter of a v2 cgroup. Child cgroups may override it.
pub fn attach_device_program(cgroup: &impl AsRawFd, program: &OwnedFd) -> io::Result<()> {
    const ATTACH: libc::c_int = 8;
    const CGROUP_DEVICE: i32 = 6;
    const ALLOW_OVERRIDE: i32 = 1;
    let attributes = [cgroup.as_raw_fd(), program.as_raw_fd(), CGROUP_DEVICE, ALLOW_OVERRIDE];
    let (address, size) = (&raw const attributes, size_of_val(&attributes));
    // SAFETY: the kernel only reads the four integers, whose size is passed. They outlive the call.
    let result = unsafe { libc::syscall(libc::SYS_bpf, ATTACH, address, size) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Joins a new session keyring (keyrings(7)), so that a container cannot read the keys of the agent or of other
/// containers.
pub fn join_new_keyring() -> io::Result<()> {
    const JOIN_SESSION_KEYRING: libc::c_int = 1;
    // SAFETY: without a name, the kernel reads no memory.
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

/// Returns this process's CPU scheduling policy and its I/O priority. Either is -1 if it is unknown.
pub fn scheduling_policies() -> (i32, i64) {
    const IOPRIO_WHO_PROCESS: libc::c_int = 1;
    // SAFETY: both calls take only integers.
    unsafe {
        (libc::sched_getscheduler(0), libc::syscall(libc::SYS_ioprio_get, IOPRIO_WHO_PROCESS, 0))
    }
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

/// Returns the project id of a file or directory; 0 is none.
pub fn project_of(file: &impl AsFd) -> io::Result<u32> {
    Ok(attributes(file)?.project)
}

/// Sets the project id of a file or directory. New entries inherit it if `is_inherited`.
pub fn set_project(file: &impl AsFd, project: u32, is_inherited: bool) -> io::Result<()> {
    const INHERITED: u32 = 0x200;
    let mut attributes = FileAttributes { project, ..attributes(file)? };
    attributes.flags &= !INHERITED;
    attributes.flags |= if is_inherited { INHERITED } else { 0 };
    set_attributes(file, &attributes)
}

/// Clears the immutable and append-only attributes (chattr(1)).
pub fn unlock(file: &impl AsFd) -> io::Result<()> {
    const IMMUTABLE: u32 = 0x8;
    const APPEND: u32 = 0x10;
    let attributes = attributes(file)?;
    let flags = attributes.flags & !(IMMUTABLE | APPEND);
    set_attributes(file, &FileAttributes { flags, ..attributes })
}

fn set_attributes(file: &impl AsFd, attributes: &FileAttributes) -> io::Result<()> {
    // SAFETY: the kernel only reads the structure, which has its layout and outlives the call.
    unsafe { ioctls::set_attributes(file.as_fd().as_raw_fd(), &raw const *attributes) }?;
    Ok(())
}

fn attributes(file: &impl AsFd) -> io::Result<FileAttributes> {
    let mut attributes = FileAttributes::default();
    // SAFETY: the kernel only writes the structure, which has its layout and outlives the call.
    unsafe { ioctls::get_attributes(file.as_fd().as_raw_fd(), &raw mut attributes) }?;
    Ok(attributes)
}

/// `struct fs_disk_quota` of `linux/dqblk_xfs.h`: a project's usage and limits. Blocks are always 512 bytes, and a
/// limit of 0 is unlimited.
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

/// The XFS commands of quotactl(2).
#[derive(Debug, Clone, Copy)]
enum QuotaCommand {
    SetLimits = 4,
    Status = 5,
    Next = 9,
}

/// Returns whether a directory's filesystem accounts for project quotas, and whether it enforces them.
pub fn project_quotas(directory: &impl AsFd) -> io::Result<(bool, bool)> {
    /// The start of `struct fs_quota_stat`, padded beyond its full size.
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

/// Returns the first project from `project` on that has files or limits on a directory's filesystem.
pub fn next_quota(directory: &impl AsFd, project: u32) -> io::Result<Option<Quota>> {
    let mut quota = Quota::default();
    match control_quotas(directory, QuotaCommand::Next, project, &mut quota) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(|()| Some(quota)),
    }
}

/// Limits a project to a number of 512-byte blocks on a directory's filesystem; 0 is unlimited.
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

/// Returns whether the kernel has `quotactl_fd(2)`.
pub fn has_quotactl_fd() -> bool {
    // A pipe has no quotas, so the call only fails.
    !io::pipe()
        .and_then(|(pipe, _)| project_quotas(&pipe))
        .is_err_and(|error| is_unimplemented(&error))
}

/// Calls quotactl(2). `data` must be at least as large as the command's structure.
fn control_quotas<T>(
    directory: &impl AsFd,
    command: QuotaCommand,
    project: u32,
    data: &mut T,
) -> io::Result<()> {
    const OF_PROJECTS: u32 = 2;
    let directory = directory.as_fd().as_raw_fd();
    let command = (u32::from(b'X') << 8 | command as u32) << 8 | OF_PROJECTS;
    // SAFETY: the kernel reads or writes one structure, which fits in `data` and outlives the call.
    let result = unsafe {
        libc::syscall(libc::SYS_quotactl_fd, directory, command, project, &raw mut *data)
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
