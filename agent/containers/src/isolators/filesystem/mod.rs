//! The `filesystem/*` isolators.

mod cgroup_mounts;
mod hidden;
pub(crate) mod image_changes;
pub(crate) mod linux;
pub(crate) mod posix;
mod sandboxes;
pub(crate) mod strict;
