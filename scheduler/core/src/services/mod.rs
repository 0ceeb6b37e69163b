//! Long-running services: the commands that change them, and the plan that moves each towards its definition.

mod adopt;
mod capacity;
mod change;
mod command;
mod contact;
mod decide;
mod dependants;
mod exits;
mod health;
mod images;
mod names;
mod namespaces;
mod order;
mod plan;
mod preparation;
mod prerequisites;
pub mod pushed;
pub(crate) mod replicas;
mod routes;
pub mod secrets;
mod sidecars;
mod stateful;
mod status;
mod stop;
mod surplus;
mod survey;
mod versions;
mod volumes;

pub(crate) use change::reverse;
pub use change::{CHANGE_BYTES_MAX, DEPENDENCIES_MAX, INSTANCES_MAX, SERVICES_MAX};
pub use command::{
    Adoption, CAUSES, Change, Command, Decision, Definition, Rejection, Reply, STEP_CAUSE,
    Treatment,
};
pub(crate) use contact::Contacts;
pub use contact::{RECONNECT_GRACE_MS, is_serving};
pub(crate) use decide::at_level;
pub use decide::decide;
pub(crate) use dependants::stops_after;
pub(crate) use exits::{count_exit, is_rolling_back};
pub(crate) use health::{health_failures, passes_checks};
pub(crate) use namespaces::owner as volume_owner;
pub use plan::Hold;
pub(crate) use plan::{Plan, plan};
pub use preparation::prepared_on;
pub(crate) use preparation::{prepared_task, replaced_by, successor};
pub(crate) use prerequisites::{awaited, awaits_first_start, is_gated};
pub use replicas::keeps_containers;
pub use routes::{host_owner, may_serve};
pub(crate) use sidecars::network_owner;
pub use stateful::{DataHold, resize_obstacle};
pub(crate) use stateful::{is_discarded, is_unfenced, keep_writers, return_order};
pub use status::{Forecast, Status, Wait, forecast, status};
pub(crate) use stop::withdrawal;
pub use survey::{Condition, condition, is_in_contact};
pub(crate) use versions::current_failure;
pub(crate) use versions::launched_version;
pub use volumes::complete;
