//! A minimal v1 framework that runs one command, task or task group.

mod container;
pub(crate) mod exit_status;
mod framework;
mod input;
mod job;
mod package;
mod runner;
mod waiting;
mod work;

pub use runner::run;
pub use work::Work;
pub(crate) use work::{command_info, variable};
