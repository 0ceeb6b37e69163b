//! Accesses files with another user's credentials.

use std::io;
use std::thread;

use nix::unistd::{Gid, Uid, geteuid, gettid, setfsgid, setfsuid};
use rustix::thread::{
    CapabilitySet, CapabilitySets, capabilities, set_capabilities, set_thread_groups,
};
use serde::{Deserialize, Serialize};

use crate::kernel;

/// Has somebody else's rights decide what `work` may open, change and make, and new files belong to that one. Nor can it do
/// anything else for which it takes a capability. An agent that is not root has no rights but its own.
///
/// The kernel keeps these rights for each thread, so this takes a thread of its own. To signals and debuggers that is the agent's.
pub fn as_user<T: Send>(
    user: Option<&Credentials>,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    let Some(user) = user.filter(|_| geteuid().is_root()) else { return work() };
    let work = || (gettid(), take(user).and_then(|()| work()));
    thread::scope(|scope| {
        let joined = thread::Builder::new().spawn_scoped(scope, work)?.join();
        let (id, done) = joined.map_err(|_| io::Error::other("the worker thread panicked"))?;
        // A thread can be joined before the kernel is done with it. Until then a shim has two, and must not fork.
        while kernel::has_thread(id) {
            thread::yield_now();
        }
        done
    })
}

/// The same in a process with one thread, where others cannot be made. It keeps the user's groups.
pub fn as_user_on_this_thread<T>(
    user: Option<&Credentials>,
    work: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    let Some(user) = user.filter(|_| geteuid().is_root()) else { return work() };
    let done = take(user).and_then(|()| work());
    setfsgid(Gid::from_raw(0));
    setfsuid(Uid::from_raw(0));
    let own = capabilities(None)?;
    set_capabilities(None, CapabilitySets { effective: own.permitted, ..own })?;
    done
}

fn take(user: &Credentials) -> io::Result<()> {
    let groups = user.groups.iter().copied().map(rustix::process::Gid::from_raw);
    set_thread_groups(&groups.collect::<Vec<_>>())?;
    let (group, user) = (Gid::from_raw(user.group), Uid::from_raw(user.user));
    setfsgid(group);
    setfsuid(user);
    // They do not tell whether it worked, but who it was before.
    if (setfsgid(group), setfsuid(user)) != (group, user) {
        let why = "cannot switch to the user's filesystem credentials";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
    }
    // Some still open what is others', such as the files of processes in `/proc`.
    let none = CapabilitySets { effective: CapabilitySet::empty(), ..capabilities(None)? };
    Ok(set_capabilities(None, none)?)
}

/// Numeric identity of a user, as the kernel wants it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    pub user: u32,
    pub group: u32,
    /// Supplementary groups.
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
