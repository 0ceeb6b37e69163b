//! Describes the step of a container's setup that has failed.

use std::fmt::Display;

pub(crate) fn context<E: Display>(what: &str) -> impl FnOnce(E) -> String {
    move |error| format!("{what}: {error}")
}
