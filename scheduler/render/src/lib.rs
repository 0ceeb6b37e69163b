//! Renders templates as Mesos tasks, and reads instances back from tasks and reservations.
//!
//! Every function here that renders a part of a template destructures it without `..`, so a new field does not compile
//! until it is rendered. Task ids and generated variables follow Marathon for services and Chronos for jobs, whichever
//! API defined them.

#![forbid(unsafe_code)]

mod agent;
mod check_plan;
mod checks;
mod container;
mod environment;
mod framework;
mod id;
mod identity;
mod launch;
mod message;
mod ports;
mod recover;
mod status;
mod task;

pub use agent::{attribute, disk_root};
pub use environment::timestamp;
pub use framework::{FrameworkLaunch, framework_workload};
pub use id::{
    instance_name, parse_instance, reservation_instance, reservation_labels, volume_mount,
};
pub use launch::{attempt, check_attempt, instance};
pub use message::{has_confinement, is_confined};
pub use ports::{BoundPort, bind};
pub use recover::{Recovered, recover};
pub use status::{
    accounting, agent_status, check_report, image_digest, is_data_unchanged, is_ready,
    replica_status, running_image, skipped_edits, slot_position,
};
pub use task_launch::SkippedEdits;
