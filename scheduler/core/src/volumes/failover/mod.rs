//! What the automatic restore of a lost host's volumes depends on: their leases, their backup and their successor.

mod backup;
mod fencing;
mod plan;
mod protected;
mod successor;

pub use backup::next_backup;
pub use fencing::{has_diverged, is_reconciled};
pub(crate) use fencing::{is_abandoned, is_fenced, lacks_lease};
pub use plan::{Readiness, describe, plan, readiness, timestamp};
pub use protected::{Protected, is_requested, protected};
pub use successor::choose_successor;
