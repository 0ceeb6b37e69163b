//! Supplies the reports that conditions are derived from, and lists the conditions for clients.

mod listing;
mod reports;

pub(crate) use self::listing::list;
pub(crate) use self::reports::{Reporter, collect};
