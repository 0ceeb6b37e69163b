//! The fields of apps and pods, with their types, limits and defaults.

mod app;
mod common;
mod pod;

use scheduler_admission::schema::{Absent, Field, Rule};
use scheduler_core::model::Kind;

/// Returns the rule for a whole document.
pub(crate) fn of(kind: Kind) -> Rule {
    if kind == Kind::App { app::APP } else { pod::POD }
}
