//! The `gpu/*` isolators.

mod driver;
pub mod nvidia;
