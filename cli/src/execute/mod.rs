//! A minimal v1 framework that runs one command, task or task group.

mod container;
pub(crate) mod exit_status;
mod framework;
mod input;
mod job;
mod offers;
mod package;
mod runner;
mod waiting;
mod work;

pub(crate) use runner::run;
pub(crate) use work::{Work, command_info, variable};
