//! The `gpu/*` isolators.

pub mod nvidia;
