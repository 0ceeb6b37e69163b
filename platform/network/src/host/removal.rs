//! Removes the network of an agent that has stopped for good, together with its containers.

use std::io;
use std::path::Path;

use nix::mount::{MntFlags, umount2};

use super::helper::INSTRUCTIONS_FILE;
use super::{DIRECTORY, containers, lock};
use crate::kernel::tunnel::Tunnel;
use crate::kernel::{Kernel, veth};

/// Removes the interfaces, rules and network namespaces that the agent with this work directory has left behind, and makes
/// its helper exit. The result is that of a reboot. It does nothing while an agent of this host is on the network.
pub fn remove(work_dir: &Path) -> io::Result<()> {
    let directory = work_dir.join(DIRECTORY);
    let Some(_lock) = Tunnel::load(&directory).and_then(|_| lock::take().ok()) else {
        return Ok(());
    };
    for (address, container) in containers::read_all(&directory) {
        veth::disconnect(address)?;
        umount2(&container.namespace, MntFlags::MNT_DETACH)?;
    }
    // A helper that was never started has none.
    let _ = std::fs::remove_file(directory.join(INSTRUCTIONS_FILE));
    Kernel::new(&directory).clear()
}
