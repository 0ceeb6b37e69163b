//! Releases: the leader takes a project from one set of definitions to the next, with ordinary deployments, backups and
//! transfers. Each stage is journaled together with the work that it starts, so neither the client nor the leader must stay.

mod cancel;
mod checkouts;
mod contents;
mod plan;
mod progress;
mod request;
mod rollback;
mod snapshot;
mod triggers;
mod undo;

pub(crate) use cancel::{culprit, returned_secrets};
pub use checkouts::check_checkout;
pub use contents::edited_version;
pub use plan::plan;
pub(crate) use progress::{Move, next};
pub use progress::{Obstacle, obstacle, running_steps};
pub use request::decide;
pub use rollback::{Choice, roll_back};
pub(crate) use triggers::concerned;
pub use undo::{Reversal, undo_with_data, unfinished_undo};
