//! Quota tests.

mod guarantees;
mod properties;
mod reference;
mod rules;
