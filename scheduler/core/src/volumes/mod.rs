//! The persistent volumes of instances, services and groups, as pure functions of the two states.
//!
//! `newest` keeps tasks from older copies, and `restore` rebuilds from the agents what a restore removed from the journal.

mod adopt;
pub(crate) mod anonymous;
pub mod driver;
pub mod exposure;
mod external;
pub mod failover;
pub(crate) mod group;
mod holding;
pub mod kept;
pub(crate) mod latecomers;
mod listing;
pub mod majorities;
pub mod matching;
pub(crate) mod members;
mod name;
pub mod newest;
pub mod recovery;
pub(crate) mod rehearsal;
mod resize;
pub mod restorable;
pub mod restore;
pub(crate) mod targets;
pub(crate) mod tombstones;
pub mod transfers;
pub mod trials;
pub mod units;
pub mod unprotected;
pub(crate) mod users;

pub(crate) use adopt::{adoptions, kept_launch_count, retention, strays};
pub use anonymous::replica_launch;
pub(crate) use external::is_taken;
pub use group::site;
pub(crate) use holding::{Holding, free_index, is_lost, locate, locate_at};
pub use listing::{Listed, Stray, VolumeState, list, list_of, persistence_ids, stray_tasks};
pub(crate) use name::{instance_of_task, volume_id};
pub use resize::Lack;
pub(crate) use resize::{Resize, excess, host_ports};
pub(crate) use restore::{
    UNCONFIRMED, destroyed_namesake, former_frameworks, former_tasks, found_on, resembles,
};
