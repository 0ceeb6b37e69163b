//! Value types that do not depend on the cluster state: ids, time, resources and statuses.

pub(crate) mod alter;
pub(crate) mod capability;
pub(crate) mod changes;
pub(crate) mod connection;
pub(crate) mod deadline;
pub(crate) mod feature_level;
pub(crate) mod id;
pub(crate) mod rejection;
pub mod resources;
pub(crate) mod shared;
pub(crate) mod status;
pub(crate) mod time;
