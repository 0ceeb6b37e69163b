//! The allocator: hierarchical dominant resource fairness (DRF) over free resources.
//!
//! - [`AllocatorState`]: allocated, free and total resources, and offer filters.
//! - [`Turns`]: round-robin positions of frameworks that declined an agent.
//! - [`Roster`]: the frameworks that accept offers for each role.
//! - [`allocate`]: offers each agent to the first eligible framework in the role tree.
//! - [`Exclusions`]: agents that are not offered, with the reasons.
//!
//! The first three are part of the [`State`](crate::State) and are re-exported here.

mod build_tree;
pub(crate) mod candidate;
mod coalescing;
pub(crate) mod cycle;
mod describe;
pub(crate) mod exclusions;
mod explain;
mod framework_sorter;
mod free_resources;
pub(crate) mod headroom;
mod overuse;
pub(crate) mod proposal;
mod queue;
mod role_index;
mod sampler;
mod search;
mod shuffle;
mod siblings;
#[cfg(test)]
mod tests;
mod trace;
mod tree;

pub use crate::model::allocation::allocations::{Held, Holding};
pub use crate::model::allocation::filters::{Filters, OFFER_FILTERS_MAX, OfferFilter};
pub use crate::model::allocation::hoarding::Hoarding;
pub use crate::model::allocation::roster::Roster;
pub use crate::model::allocation::rotation::{ASKED_MAX, Turns};
pub use crate::model::allocation::state::AllocatorState;
pub use cycle::{Allocate, allocate};
pub use exclusions::{Exclusion, Exclusions};
pub use explain::{Inactive, Question, RoleAnswer, Standing, Taken, Verdict, explain};
pub use proposal::{OfferProposal, ProposeOffers, Recipient, changed_between};
pub use trace::{Obstacle, Skip, Step, Trace};
