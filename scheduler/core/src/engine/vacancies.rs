//! Lets a search skip the blocks of agents that are known to be too full.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use statemachine::AgentId;
use statemachine::agent::Agent;

use crate::model::Amounts;

/// The number of consecutive agent ids that share a bound.
const BLOCK: u32 = 32;

/// For some blocks, amounts that no agent has more of. A launch keeps a bound true, so only a release costs work.
#[derive(Debug, Default)]
pub(super) struct Vacancies(BTreeMap<u32, Amounts>);

impl Vacancies {
    /// Notes that an agent may have more resources available.
    pub(super) fn forget(&mut self, agent: AgentId) {
        self.0.remove(&(agent.0 / BLOCK));
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Calls `visit` for the agents that have `needed` available, from a random position, until it breaks. Returns the
    /// number of agents and blocks that were checked.
    pub(super) fn search<'a>(
        &mut self,
        cluster: &'a statemachine::State,
        (needed, seed): (Amounts, u64),
        mut visit: impl FnMut(&'a Agent) -> ControlFlow<()>,
    ) -> usize {
        let Some((last, _)) = cluster.agents.get_max() else { return 0 };
        let start = (seed % (u64::from(last.0) + 1)) as u32;
        let mut checked = 0;
        for (mut from, to) in [(start, last.0.saturating_add(1)), (0, start)] {
            while from < to {
                let block = from / BLOCK;
                let block_end = (block + 1).saturating_mul(BLOCK);
                checked += 1;
                if self.0.get(&block).is_none_or(|it| it.copies(needed) > 0) {
                    // The whole block is measured, even if the range covers only a part of it.
                    let mut bound = Amounts::default();
                    for (id, agent) in
                        cluster.agents.range(AgentId(block * BLOCK)..AgentId(block_end))
                    {
                        let used = Amounts::sum(&agent.used, |resource| !resource.shared);
                        let unused = Amounts::sum(&agent.total, |_| true).plus(-1, used);
                        (bound, checked) = (bound.merge(unused, i64::max), checked + 1);
                        let is_vacant = (from..to).contains(&id.0) && unused.copies(needed) > 0;
                        if is_vacant && visit(agent).is_break() {
                            return checked;
                        }
                    }
                    self.0.insert(block, bound);
                }
                from = block_end;
            }
        }
        checked
    }
}
