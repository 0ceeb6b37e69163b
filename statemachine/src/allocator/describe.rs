//! Human-readable descriptions of the allocator's verdicts.

use super::explain::{Inactive, Standing, Taken, Verdict};
use super::headroom::Bound;
use super::trace::Obstacle;
use crate::model::state::State;
use crate::types::id::{FrameworkId, Role};
use crate::types::time::Time;

/// The maximum number of items that a description lists.
const NAMED_MAX: usize = 3;

impl Standing {
    /// Returns why the framework receives no offers; none if it does.
    pub fn words(self) -> Option<&'static str> {
        match self {
            Self::Asking => None,
            Self::Suppressed => {
                Some("the framework suppressed offers for this role; REVIVE resumes them")
            }
            Self::Disconnected => Some("the framework is not connected"),
        }
    }
}

impl Verdict {
    /// Returns the verdict's machine-readable name.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Offered(_) => "OFFERED",
            Self::Next => "NEXT",
            Self::Drawn => "DRAWN",
            Self::OthersFirst(_) => "OTHERS_FIRST",
            Self::Inactive(Inactive::Unreachable) => "UNREACHABLE",
            Self::Inactive(Inactive::Disconnected) => "DISCONNECTED",
            Self::Inactive(Inactive::Draining) => "DRAINING",
            Self::Inactive(Inactive::Drained) => "DRAINED",
            Self::Inactive(Inactive::Deactivated) => "DEACTIVATED",
            Self::Unfit(Obstacle::Gpus) => "GPUS",
            Self::Unfit(Obstacle::Region) => "REGION",
            Self::Unfit(Obstacle::Constraints) => "CONSTRAINTS",
            Self::Unfit(Obstacle::Whitelist) => "WHITELIST",
            Self::Unfit(_) => "TOO_SMALL",
            Self::Reserved(_) => "RESERVED",
            Self::Taken(_) | Self::Used(_) => "TAKEN",
            Self::Refused(_) => "REFUSED",
            Self::Bound(Bound::Limit) => "LIMIT",
            Self::Bound(Bound::Guarantees) => "GUARANTEES",
        }
    }

    /// Returns a description for the framework `caller`, using wire ids for frameworks and offers.
    pub fn words(&self, state: &State, caller: FrameworkId, now: Time) -> String {
        match self {
            Self::Offered(offer) => {
                format!("the framework holds offer {}", state.offer_text(*offer))
            }
            Self::Next => "the next cycle offers it".into(),
            Self::Drawn => "the random sorter picks a framework in the next cycle".into(),
            Self::OthersFirst(others) if others.is_empty() => {
                "earlier offers of the next cycle exhaust the quota headroom".into()
            }
            Self::OthersFirst(others) => {
                let others = listed(others.iter().map(|(id, role)| client(state, *id, role)));
                format!("the next cycle offers it to {others} first")
            }
            Self::Inactive(Inactive::Unreachable) => "the agent is unreachable".into(),
            Self::Inactive(Inactive::Disconnected) => "the agent is not connected".into(),
            Self::Inactive(Inactive::Draining) => "the agent is being drained".into(),
            Self::Inactive(Inactive::Drained) => "the agent is drained".into(),
            Self::Inactive(Inactive::Deactivated) => "an operator deactivated the agent".into(),
            Self::Unfit(Obstacle::Gpus) => {
                "the agent has GPUs, and the framework lacks GPU_RESOURCES".into()
            }
            Self::Unfit(Obstacle::Region) => {
                "the agent is in another region, and the framework lacks REGION_AWARE".into()
            }
            Self::Unfit(Obstacle::Constraints) => {
                "the framework's offer constraints exclude the agent".into()
            }
            Self::Unfit(Obstacle::Whitelist) => "the agent is not in --whitelist".into(),
            Self::Unfit(_) => {
                "the agent has too few resources for this role, even when idle".into()
            }
            Self::Reserved(roles) => {
                let roles = listed(roles.iter().map(|role| format!("'{role}'")));
                format!("the agent's resources are reserved for {roles}")
            }
            Self::Taken(taken) => taken.words(state, caller),
            Self::Used(rest) if rest.is_empty() => "the agent's resources are in use".into(),
            Self::Used(rest) => format!("only {rest} is unused"),
            Self::Refused(until) => {
                let left = Time(until.since_ms(now));
                format!("an offer filter applies for another {left} s")
            }
            Self::Bound(Bound::Limit) => {
                "a quota limit of the role or an ancestor is reached".into()
            }
            Self::Bound(Bound::Guarantees) => {
                "the free resources are held back for unmet quota guarantees".into()
            }
        }
    }
}

impl Taken {
    fn words(&self, state: &State, caller: FrameworkId) -> String {
        let (own, others): (Vec<_>, Vec<_>) = self.offers.iter().partition(|it| it.0 == caller);
        let own = own.iter().map(|(_, role, id)| format!("{} for '{role}'", state.offer_text(*id)));
        let others = others.iter().map(|(framework, role, offer)| {
            format!("{} in {}", client(state, *framework, role), state.offer_text(*offer))
        });
        let over = self.over.iter().map(ToString::to_string);
        let clauses = [
            ("the agent is still stopping tasks of removed frameworks: ", listed(over)),
            ("the unused resources are offered to ", listed(others)),
            ("the framework already holds ", listed(own)),
        ];
        let clauses = clauses.iter().filter(|(_, names)| !names.is_empty());
        clauses.map(|(prefix, names)| format!("{prefix}{names}")).collect::<Vec<_>>().join("; ")
    }
}

fn client(state: &State, framework: FrameworkId, role: &Role) -> String {
    let known = state.frameworks.get(&framework);
    let wire_id = known.map_or("a removed framework", |framework| &framework.wire_id);
    format!("{wire_id} for role '{role}'")
}

fn listed(all: impl ExactSizeIterator<Item = String>) -> String {
    let more = all.len().saturating_sub(NAMED_MAX);
    let named: Vec<_> = all.take(NAMED_MAX).collect();
    let named = named.join(", ");
    if more == 0 { named } else { format!("{named} and {more} more") }
}
