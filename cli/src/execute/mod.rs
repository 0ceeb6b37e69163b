//! A minimal v1 framework that runs one command as a task.

pub(crate) mod exit_status;
mod framework;
mod offers;
mod runner;
mod work;

pub(crate) use runner::run;
pub(crate) use work::{Work, command_info, variable};
