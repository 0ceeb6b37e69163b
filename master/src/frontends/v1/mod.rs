//! The Mesos v1 scheduler and operator APIs.

pub(crate) mod operator;
pub(crate) mod resume;
pub(crate) mod scheduler;
pub(crate) mod stream;
