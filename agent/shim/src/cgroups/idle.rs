//! The idle CPU priority of preemptible containers, and their common parent cgroup.
//!
//! The kernel gives each idle cgroup a minimal share, in slices of milliseconds that delay its siblings. Below one parent,
//! all preemptible containers together have one such share. On v1, only the hierarchy of `cpu` has that parent.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::{fs, io};

use agent_model::container_id;

use super::{Cgroups, Subsystem, enable_controller, files, leaf};

/// The name of the parent, which is not a valid container id.
pub(super) const PARENT: &str = ".idle";
/// The file that gives a cgroup the `SCHED_IDLE` policy, from Linux 5.15 on. Its weight then cannot be set.
pub const IDLE_FILE: &str = "cpu.idle";

/// Serializes the changes of the parent's priority, which follows from those of its children.
static PRIORITIES: Mutex<()> = Mutex::new(());

fn is_idle(directory: &Path) -> Option<bool> {
    files::number(directory, IDLE_FILE).map(|value| value == 1)
}

impl Cgroups {
    pub(super) fn idle_parent(&self) -> PathBuf {
        self.top(Subsystem::Cpu).join(PARENT)
    }

    /// Returns the cgroup above a container's top-level ancestor.
    pub(super) fn parent_of(&self, subsystem: Subsystem, container_id: &str) -> PathBuf {
        let idle = (self.hierarchy(subsystem) == self.hierarchy(Subsystem::Cpu))
            .then(|| self.idle_parent());
        idle.filter(|parent| parent.join(container_id::outermost(container_id)).exists())
            .unwrap_or_else(|| self.top(subsystem))
    }

    /// Creates the cgroup of a top-level container below the idle parent, unless it has one or the kernel has no idle priority.
    pub fn make_idle(&self, container_id: &str) -> io::Result<()> {
        let (top, parent) = (self.top(Subsystem::Cpu), self.idle_parent());
        if is_idle(&top).is_none() || top.join(container_id).exists() {
            return Ok(());
        }
        leaf::make(&parent)?;
        if self.is_unified {
            let controllers = fs::read_to_string(top.join("cgroup.subtree_control"))?;
            controllers
                .split_whitespace()
                .try_for_each(|controller| enable_controller(&parent, controller))?;
        }
        leaf::make(&parent.join(container_id))?;
        fs::write(parent.join(container_id).join(IDLE_FILE), "1")?;
        self.restore_idle_parent();
        Ok(())
    }

    /// Gives an idle container a normal weight. The idle parent has one too, until that container's cgroup is removed.
    pub fn end_idle_priority(&self, container_id: &str) -> io::Result<()> {
        let (directory, parent) =
            (self.directory(Subsystem::Cpu, container_id), self.idle_parent());
        if is_idle(&directory) != Some(true) {
            return Ok(());
        }
        let _lock = PRIORITIES.lock().unwrap_or_else(PoisonError::into_inner);
        let mut chain =
            [&directory].into_iter().chain(directory.starts_with(&parent).then_some(&parent));
        chain.try_for_each(|cgroup| fs::write(cgroup.join(IDLE_FILE), "0"))
    }

    /// Makes the parent idle if all its children are.
    pub(super) fn restore_idle_parent(&self) {
        let (parent, _lock) =
            (self.idle_parent(), PRIORITIES.lock().unwrap_or_else(PoisonError::into_inner));
        if is_idle(&parent) == Some(false)
            && files::directories(&parent)
                .unwrap_or_default()
                .iter()
                .all(|child| is_idle(child) != Some(false))
            && let Err(error) = fs::write(parent.join(IDLE_FILE), "1")
        {
            tracing::warn!(cgroup = %parent.display(), %error, "cannot set the idle CPU priority");
        }
    }
}
