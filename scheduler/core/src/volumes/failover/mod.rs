//! What the automatic restore of a lost host's volumes depends on: their leases, their backup and their successor.

mod attempts;
mod backup;
mod deployments;
mod fencing;
mod obstacles;
mod plan;
mod protected;
mod protection;
mod successor;

pub use attempts::stall_limit_ms;
pub use backup::{latest_backup, next_backup};
pub(crate) use fencing::{former_holder, is_abandoned, is_fenced, lease_hold};
pub use fencing::{has_diverged, is_reconciled};
pub use obstacles::{impossibility, missing_masters, timestamp};
pub use plan::{Readiness, describe, host_name, plan, readiness, records_details};
pub(crate) use protected::is_leased;
pub use protected::{Protected, is_requested, protected};
pub use protection::{Protection, protection};
pub use successor::choose_successor;
