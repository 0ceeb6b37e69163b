//! Detects offers from which a quota withholds all CPUs or all memory.
//!
//! A role at its CPU limit is still offered memory, which its framework declines. The allocator's verdict is then
//! "next" or "refused", although the quota is why no task can be launched.

use std::collections::BTreeMap;

use statemachine::allocator::{Question, Verdict, explain};
use statemachine::quota::Bound;
use statemachine::resources::{Name, Scalar};
use statemachine::{AgentId, Context, Role, State};

/// The quota bound that keeps an essential resource out of a role's offers, by agent.
pub(super) struct Withheld(BTreeMap<(Role, AgentId), (Bound, Name)>);

impl Withheld {
    /// Asks the allocator whether each offer could contain any amount of the `candidates`. A question that states its
    /// needs is already answered for them.
    pub(super) fn probe(
        state: &State,
        context: &Context,
        question: &Question,
        candidates: &[Name],
    ) -> Self {
        let mut found = BTreeMap::new();
        for name in candidates.iter().filter(|_| question.needs.is_empty()) {
            let probe = Question { needs: [(name.clone(), Scalar(1))].into(), ..question.clone() };
            for role in explain(state, context, &probe) {
                for (agent, verdict) in role.agents {
                    if let Verdict::Bound(bound) = verdict {
                        found.entry((role.role.clone(), agent)).or_insert((bound, name.clone()));
                    }
                }
            }
        }
        Self(found)
    }

    /// Returns the quota verdict and the missing resource, if `verdict` describes an offer that no task can use.
    pub(super) fn instead_of(
        &self,
        verdict: &Verdict,
        role: &Role,
        agent: AgentId,
    ) -> Option<(Verdict, &Name)> {
        let is_offer = matches!(
            verdict,
            Verdict::Offered(_)
                | Verdict::Next
                | Verdict::Drawn
                | Verdict::OthersFirst(_)
                | Verdict::Refused(_)
        );
        let (bound, name) = self.0.get(&(role.clone(), agent)).filter(|_| is_offer)?;
        Some((Verdict::Bound(*bound), name))
    }
}
