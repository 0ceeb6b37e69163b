//! Finds agents for instances: constraints, resource matching, and the reasons when there is none.

mod assign;
mod avoidance;
mod backfill;
mod demand;
mod evacuation;
mod explain;
mod fit;
mod links;
mod offers;
mod oversize;
mod overuse;
mod permissions;
mod requirement;
mod score;
mod site;
mod spread;

pub(crate) use assign::{assign, copies_when_empty, fits_when_empty};
pub use avoidance::Avoidance;
pub(crate) use backfill::{
    Departure, allowance, allowance_after_offers, binding_holds, binds, consumption, departures,
    quota_allowance, usable,
};
pub use demand::{Demand, MAINTENANCE_LEAD_MS, Obstacle, Pinned};
pub(crate) use demand::{available, available_quantities, maintenance_period, regular_quantities};
pub(crate) use evacuation::evacuation_of;
pub(crate) use explain::exceeded_limit;
pub use explain::{Explanation, Limit, Rejected, explain, obstacles, simulate};
pub(crate) use fit::{
    Allocation, Source, into_volume, is_shared_with_role, match_volumes, reserved_by, size,
    volume_name,
};
pub use fit::{Shortage, accepts_any};
pub(crate) use offers::{foreign_offers, own_pool};
pub use oversize::never_fits;
pub(crate) use overuse::{is_overdrawn, without_overuse};
pub(crate) use permissions::policy;
pub use permissions::{denial_on, prohibition};
pub use requirement::{Requirement, capable_agents};
pub(crate) use score::{SAMPLE, Score, Scorer};
pub use site::Site;
pub use spread::Spread;
pub(crate) use spread::{field_value, groups_of, is_eligible};
