//! `mesolith logs` and `log-shipping`, and the reader behind every command that prints the logs of tasks.

mod changes;
mod command;
mod flags;
mod frameworks;
pub(super) mod outages;
mod printer;
mod reader;
mod sandboxes;
mod shipping;
mod tasks;
mod unfinished;

pub(super) use self::changes::LogChanges;
pub(crate) use self::command::Logs;
pub(super) use self::flags::LineFlags;
pub(super) use self::printer::Layout;
pub(super) use self::reader::{POLL_INTERVAL, Reader};
pub(super) use self::sandboxes::{Listed, sandbox_of};
pub(crate) use self::shipping::LogShipping;
pub(super) use self::tasks::{FailedTask, TaskOutput};
