//! Accesses files with another user's credentials.

use std::io;
use std::os::fd::AsFd;
use std::thread;

use nix::errno::Errno;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;
use nix::unistd::{Gid, Uid, geteuid, gettid, setfsgid, setfsuid};
use rustix::thread::{
    CapabilitySet, CapabilitySets, capabilities, set_capabilities, set_thread_groups,
};
use serde::{Deserialize, Serialize};

use crate::kernel;

/// Runs `work` with another user's filesystem credentials and without capabilities. New files belong to that user. If
/// the agent is not root, `work` runs unchanged.
///
/// The credentials are per thread, so it runs on a temporary one. For signals and ptrace, that thread is still the
/// agent's.
pub fn as_user<T: Send>(
    user: Option<&Credentials>,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    let Some(user) = user.filter(|_| geteuid().is_root()) else { return work() };
    on_temporary_thread(|| assume_credentials(user).and_then(|()| work()))
}

/// Runs `work` on a new thread, which no longer exists when this returns.
pub(crate) fn on_temporary_thread<T: Send>(
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    let work = || (gettid(), work());
    thread::scope(|scope| {
        let joined = thread::Builder::new().spawn_scoped(scope, work)?.join();
        let (id, done) = joined.map_err(|_| io::Error::other("the worker thread panicked"))?;
        // A thread can be joined before the kernel has released it. Until then a shim is multithreaded and must not
        // fork.
        while kernel::has_thread(id) {
            thread::yield_now();
        }
        done
    })
}

/// Like [`as_user`], for a single-threaded process that cannot create threads. The user's supplementary groups remain
/// set.
pub fn as_user_on_this_thread<T>(
    user: Option<&Credentials>,
    work: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    let Some(user) = user.filter(|_| geteuid().is_root()) else { return work() };
    let done = assume_credentials(user).and_then(|()| work());
    setfsgid(Gid::from_raw(0));
    setfsuid(Uid::from_raw(0));
    let own = capabilities(None)?;
    set_capabilities(None, CapabilitySets { effective: own.permitted, ..own })?;
    done
}

/// Fails unless this thread's filesystem credentials allow creating entries in `directory`.
pub fn check_can_create(directory: impl AsFd) -> io::Result<()> {
    match kernel::check_access(&directory, libc::W_OK | libc::X_OK) {
        Err(error) if kernel::is_unimplemented(&error) => {}
        checked => return checked,
    }
    // Before Linux 5.8, access(2) can only check the real user. Creating an unnamed file checks the permissions first.
    match openat(
        &directory,
        ".",
        OFlag::O_TMPFILE | OFlag::O_WRONLY | OFlag::O_CLOEXEC,
        Mode::empty(),
    ) {
        Ok(_) | Err(Errno::EOPNOTSUPP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn assume_credentials(user: &Credentials) -> io::Result<()> {
    let groups = user.groups.iter().copied().map(rustix::process::Gid::from_raw);
    set_thread_groups(&groups.collect::<Vec<_>>())?;
    let (group, user) = (Gid::from_raw(user.group), Uid::from_raw(user.user));
    setfsgid(group);
    setfsuid(user);
    // These calls return the previous id instead of an error.
    if (setfsgid(group), setfsuid(user)) != (group, user) {
        let why = "cannot switch to the user's filesystem credentials";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
    }
    // Some capabilities would still give access to other users' files, such as those in `/proc`.
    let none = CapabilitySets { effective: CapabilitySet::empty(), ..capabilities(None)? };
    Ok(set_capabilities(None, none)?)
}

/// A user's numeric ids.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    pub user: u32,
    pub group: u32,
    pub groups: Vec<u32>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::is_root;

    #[test]
    fn the_thread_is_gone_when_its_work_returns() {
        if !is_root() {
            return;
        }
        let nobody = Credentials { user: 65534, group: 65534, groups: Vec::new() };
        for _ in 0..10_000 {
            let thread = as_user(Some(&nobody), || Ok(gettid())).expect("done");
            assert!(std::fs::metadata(format!("/proc/self/task/{thread}")).is_err());
        }
    }
}
