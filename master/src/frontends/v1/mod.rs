//! The Mesos v1 scheduler and operator APIs.

pub(crate) mod agent_calls;
pub(crate) mod maintenance;
pub(crate) mod operator;
pub(crate) mod quota;
pub(crate) mod resource_calls;
pub(crate) mod resume;
pub(crate) mod scheduler;
pub(crate) mod stream;
pub(crate) mod weights;
