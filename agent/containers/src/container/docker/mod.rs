//! The Docker parameters that need the sandbox or the host to be applied.

pub(crate) mod environment;
pub(crate) mod logging;

/// Formats the error for a parameter that cannot be honoured.
pub(crate) fn parameter_error(key: &str, why: impl std::fmt::Display) -> String {
    format!("Docker parameter '{key}' {why}")
}
