//! Configures the kernel of one network namespace. [`Kernel`] takes a desired state; the rest are its parts, some of
//! which the agent's other networks share.

pub mod conntrack;
mod firewalls;
pub mod forwarding;
pub mod guard;
mod handshakes;
pub mod links;
pub mod listeners;
pub mod netlink;
pub(crate) mod nft;
mod reset;
pub mod routing;
mod rules;
mod ruleset;
mod state;
mod sweep;
mod tag;
#[cfg(test)]
mod tests;
mod tool;
pub(crate) mod tunnel;
pub(crate) mod veth;
pub(crate) mod wireguard;

use std::fs::{self, File};
use std::io;
use std::path::Path;

use nix::sched::{CloneFlags, setns};

pub use self::rules::Desired;
pub use self::state::Kernel;
pub use self::tool::find as find_tool;
pub use self::wireguard::is_in_kernel as has_wireguard;

/// Sets a parameter below `/proc/sys/net` in the calling thread's network namespace.
pub fn sysctl(name: &str, value: &str) -> io::Result<()> {
    let path = format!("/proc/sys/net/{name}");
    if fs::read_to_string(&path).is_ok_and(|current| current.trim() == value) {
        return Ok(());
    }
    fs::write(&path, value).map_err(|error| io::Error::other(format!("cannot set {path}: {error}")))
}

/// Runs `work` on a thread in the network namespace that is mounted at `namespace`.
pub fn in_network<T: Send>(
    namespace: &Path,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    let enter_and_run = || {
        setns(File::open(namespace)?, CloneFlags::CLONE_NEWNET)?;
        work()
    };
    let done = std::thread::scope(|scope| scope.spawn(enter_and_run).join());
    done.map_err(|_| io::Error::other("the thread entering the network namespace panicked"))?
}
