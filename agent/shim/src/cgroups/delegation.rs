//! Prepares the cgroups v2 ancestors of the agent's containers, such as a delegated systemd unit.

use std::fs;
use std::path::Path;

use super::{Cgroups, Subsystem, files, idle, leaf};

/// Moves the agent out of the cgroups in `chain`, which lead from the root to its containers.
/// Enabling a controller in a populated cgroup would make every descendant unusable.
pub(super) fn prepare(chain: &[&Path], has_controller: bool) -> Result<(), String> {
    let agent = std::process::id().to_string();
    for directory in chain {
        // The root cgroup has no type, and may contain processes.
        let Ok(kind) = fs::read_to_string(directory.join("cgroup.type")) else { continue };
        let path = directory.display();
        if kind.trim() == "domain invalid" {
            return Err(format!("cannot use cgroup {path}: its type is 'domain invalid'"));
        }
        let processes = fs::read_to_string(directory.join("cgroup.procs")).unwrap_or_default();
        if !has_controller || processes.is_empty() {
            continue;
        }
        if processes.lines().any(|pid| pid == agent) {
            leaf::move_processes(directory)
                .map_err(|error| format!("cannot move the agent to a leaf of {path}: {error}"))?;
        } else {
            return Err(format!("cannot use cgroup {path}: it contains other processes"));
        }
    }
    Ok(())
}

impl Cgroups {
    /// Sets `memory.low` of the idle parent, of the agent's cgroup and of `--cgroups-root` to the sum of their children.
    /// The kernel caps a container's protection at that of its ancestors.
    pub fn propagate_memory_protection(&self) {
        for directory in self.top(Subsystem::Memory).join(idle::PARENT).ancestors().take(3) {
            let children = fs::read_dir(directory).into_iter().flatten().flatten();
            let protected = children.filter_map(|child| files::number(&child.path(), "memory.low"));
            let sum = protected.fold(0, u64::saturating_add);
            if files::number(directory, "memory.low").is_some_and(|current| current != sum)
                && let Err(error) = fs::write(directory.join("memory.low"), sum.to_string())
            {
                tracing::debug!(%error, ?directory, "cannot set memory.low");
            }
        }
    }
}
