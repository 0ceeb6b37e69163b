//! Records the steps of an allocation cycle, for explanations.

use crate::model::offer::OfferSpec;
use crate::types::id::{AgentId, FrameworkId, Role};

/// Receives each step of an allocation cycle. `()` ignores them at no cost.
pub trait Trace {
    /// An agent was not considered.
    fn skipped(&mut self, _agent: AgentId, _cause: Skip) {}
    /// A framework was first among the remaining ones, but was not eligible for the resources.
    fn passed_over(&mut self, _agent: AgentId, _client: (FrameworkId, &Role), _cause: Obstacle) {}
    /// Returns whether all steps are ignored, which lets the search skip clients that cannot affect the result.
    fn is_deaf(&self) -> bool {
        false
    }
    /// A framework is made an offer. `_share` is its dominant share before the offer.
    fn offered(&mut self, _offer: &OfferSpec, _share: f64) {}
}

impl Trace for () {
    fn is_deaf(&self) -> bool {
        true
    }
}

/// Why an agent was not considered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skip {
    /// The agent is inactive, excluded or not whitelisted.
    Inactive,
    /// The agent's free resources are below the minimum for an offer.
    TooLittle,
}

/// Why a framework was not offered an agent's resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The resources available to its role and capabilities are below the minimum for an offer.
    TooLittle,
    /// The agent has GPUs, and the framework lacks `GPU_RESOURCES`.
    Gpus,
    /// The agent is in a different region than the masters, and the framework lacks `REGION_AWARE`.
    Region,
    /// The framework's offer constraints for this role exclude the agent.
    Constraints,
    /// An offer filter covers the resources.
    Filter,
    /// The framework recently declined these resources, and other frameworks have not been offered them since
    /// (`docs/internals/decisions/allocation.md#offer-rotation`). Or its namespace has hoarded offers, and ranks last.
    Turn,
    /// The role or an ancestor has reached its quota limit.
    Limit,
    /// The free resources are held back for unmet quota guarantees.
    Guarantees,
    /// The agent is not in `--whitelist`.
    Whitelist,
}

/// A recorded step of an allocation cycle.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// See [`Trace::skipped`].
    Skipped(AgentId, Skip),
    /// See [`Trace::passed_over`].
    PassedOver(AgentId, FrameworkId, Role, Obstacle),
    /// See [`Trace::offered`].
    Offered(OfferSpec, f64),
}

impl Trace for Vec<Step> {
    fn skipped(&mut self, agent: AgentId, cause: Skip) {
        self.push(Step::Skipped(agent, cause));
    }

    fn passed_over(&mut self, agent: AgentId, client: (FrameworkId, &Role), cause: Obstacle) {
        self.push(Step::PassedOver(agent, client.0, client.1.clone(), cause));
    }

    fn offered(&mut self, offer: &OfferSpec, share: f64) {
        self.push(Step::Offered(offer.clone(), share));
    }
}
