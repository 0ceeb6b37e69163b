//! `mesolith logs` and `log-shipping`, and the reader that `service logs`, `job logs` and `compose logs` share.

mod command;
mod flags;
mod printer;
mod reader;
mod shipping;

pub(crate) use self::command::Logs;
pub(super) use self::flags::LineFlags;
pub(super) use self::printer::Layout;
pub(super) use self::reader::{Listed, POLL_INTERVAL, Reader};
pub(crate) use self::shipping::LogShipping;
