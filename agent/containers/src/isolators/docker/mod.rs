//! The isolators that give DOCKER containers the semantics of `docker run`, whatever `--isolation` selects.

mod apparmor;
mod capabilities;
mod local_mount;
mod plugin;
pub(crate) mod runtime;
pub(crate) mod volume;

use agent_model::launch::IsolateError;

use crate::container::docker::parameter_error;

pub(super) const REQUIRES_PRIVILEGED: &str = "requires --docker-allow-privileged on the agent";

pub(super) fn reject(key: &str, why: impl std::fmt::Display) -> IsolateError {
    IsolateError::Refused(parameter_error(key, why))
}
