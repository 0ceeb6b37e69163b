//! The routes under `/v2`.

mod groups;
mod kill;
mod read;
mod route;
mod selector;
mod services;
mod write;

pub use self::read::read;
pub(crate) use self::route::target;
pub use self::write::{changed_service, translate};
