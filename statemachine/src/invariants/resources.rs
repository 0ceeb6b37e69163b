//! No resource is allocated twice. On each agent, used and offered resources fit in the total and equal the sums
//! over tasks, executors, removed frameworks and offers. The allocator's sums match a recount.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::change::Change;
use super::{Violation, demand};
use crate::agent::Agent;
use crate::allocator::{AllocatorState, ClientKey, exclusive};
use crate::changes::changes;
use crate::id::AgentId;
use crate::offer::Offer;
use crate::resources::{Quantities, Resources};
use crate::state::State;
use crate::task::{Executor, Task};

const NAME: &str = "resources";

/// What somebody has on an agent.
#[derive(PartialEq)]
struct Hold<'a> {
    agent: AgentId,
    client: ClientKey,
    resources: &'a Resources,
    /// Which of the two piles it is in: what is used, or what is offered.
    pile: usize,
}

const USED: usize = 0;
const OFFERED: usize = 1;

/// What the sums should be.
struct Recount<'a> {
    before: &'a State,
    /// What is used and what is offered on agents on which something has changed.
    agents: BTreeMap<AgentId, [Resources; 2]>,
    book: AllocatorState,
}

pub(super) fn check(change: &Change<'_>) -> Vec<Violation> {
    let mut violations = Vec::new();
    let recount = Recount::of(change);
    for (id, piles) in &recount.agents {
        if let Some(agent) = change.after.agents.get(id) {
            check_agent(agent, piles, &mut violations);
        }
    }
    check_book(change, &recount.book, &mut violations);
    violations
}

impl<'a> Recount<'a> {
    fn of(change: &Change<'a>) -> Self {
        let (before, after) = (change.before, change.after);
        let mut recount = Self { before, agents: BTreeMap::new(), book: before.book.clone() };
        let tasks =
            change.tasks.iter().map(|it| [it.before, it.after].map(|it| it.and_then(of_task)));
        let executors = changes(&before.executors, &after.executors)
            .map(|it| [it.before, it.after].map(|it| it.and_then(of_executor)));
        let offers =
            change.offers.iter().map(|it| [it.before, it.after].map(|it| it.map(of_offer)));
        let holds = tasks.chain(executors).chain(offers);
        let (old, new): (Vec<_>, Vec<_>) =
            holds.filter(|[old, new]| old != new).map(|[old, new]| (old, new)).unzip();
        let lingering = |agent: Option<&'a Arc<Agent>>| agent.into_iter().flat_map(of_lingering);
        let old_lingering = change.agents.iter().flat_map(|it| lingering(it.before));
        let new_lingering = change.agents.iter().flat_map(|it| lingering(it.after));
        // first out, then in: one may have what was another's
        old.into_iter().flatten().chain(old_lingering).for_each(|hold| recount.release(&hold));
        new.into_iter().flatten().chain(new_lingering).for_each(|hold| recount.hold(&hold));
        for it in &change.agents {
            recount.pile(*it.key, USED);
            recount.book.recount(*it.key, it.before, it.after);
        }
        for it in &change.frameworks {
            recount.book.roster.replace(it.before, it.after);
        }
        recount
    }

    fn pile(&mut self, agent: AgentId, pile: usize) -> &mut Resources {
        let before = || {
            let agent = self.before.agents.get(&agent);
            agent.map(|agent| [agent.used.clone(), agent.offered.clone()]).unwrap_or_default()
        };
        &mut self.agents.entry(agent).or_insert_with(before)[pile]
    }

    fn release(&mut self, hold: &Hold<'_>) {
        self.pile(hold.agent, hold.pile).remove_all(hold.resources);
        self.book.refund(&hold.client, hold.agent, hold.resources);
    }

    fn hold(&mut self, hold: &Hold<'_>) {
        self.pile(hold.agent, hold.pile).add_all(hold.resources);
        self.book.charge(&hold.client, hold.agent, hold.resources);
    }
}

impl AllocatorState {
    /// An agent's part of the sums, made anew.
    fn recount(&mut self, id: AgentId, before: Option<&Arc<Agent>>, after: Option<&Arc<Agent>>) {
        let [before, after] = [before, after].map(|agent| agent.filter(|agent| agent.counts()));
        if before.map(|agent| &agent.total) != after.map(|agent| &agent.total) {
            if let Some(agent) = before {
                self.exclude(id, &agent.total);
            }
            if let Some(agent) = after {
                self.include(id, &agent.total);
            }
        }
        let free = after.map(|agent| Quantities::of(exclusive(&agent.free())));
        self.set_free(id, free.unwrap_or_default());
    }
}

fn of_task(task: &Arc<Task>) -> Option<Hold<'_>> {
    let client = (task.key.framework, task.role.clone());
    let hold = Hold { agent: task.agent, client, resources: &task.resources, pile: USED };
    task.holds().then_some(hold)
}

fn of_executor(executor: &Arc<Executor>) -> Option<Hold<'_>> {
    let (agent, client) = (executor.key.agent, (executor.key.framework, executor.role.clone()));
    let hold = Hold { agent, client, resources: &executor.resources, pile: USED };
    executor.holds.then_some(hold)
}

fn of_offer(offer: &Arc<Offer>) -> Hold<'_> {
    let client = (offer.framework, offer.role.clone());
    Hold { agent: offer.agent, client, resources: &offer.resources, pile: OFFERED }
}

fn of_lingering(agent: &Arc<Agent>) -> impl Iterator<Item = Hold<'_>> {
    agent.lingers().map(|(framework, role, resources)| Hold {
        agent: agent.id,
        client: (framework, role.clone()),
        resources,
        pile: USED,
    })
}

fn check_agent(agent: &Agent, [used, offered]: &[Resources; 2], violations: &mut Vec<Violation>) {
    demand(violations, NAME, agent.used == *used, || {
        format!("agent {} records {} as used, but the sum is {used}", agent.id, agent.used)
    });
    demand(violations, NAME, agent.offered == *offered, || {
        format!("agent {} records {} as offered, but the sum is {offered}", agent.id, agent.offered)
    });
    let mut out = Resources::default();
    exclusive(used).chain(exclusive(offered)).for_each(|resource| out.add(resource));
    demand(violations, NAME, agent.total.contains(&out), || {
        format!("agent {} has {} but {out} is in use or offered", agent.id, agent.total)
    });
    let revocable = agent.total.filtered(|resource| resource.revocable);
    demand(violations, NAME, revocable == agent.revocable(), || {
        format!("agent {} has revocable resources {revocable}, not {}", agent.id, agent.revocable())
    });
    let mut shared = used.iter().chain(offered).filter(|resource| resource.shared);
    demand(violations, NAME, shared.all(|it| agent.total.iter().any(|held| held == it)), || {
        format!("agent {} shares a volume that it does not have", agent.id)
    });
}

fn check_book(change: &Change<'_>, count: &AllocatorState, violations: &mut Vec<Violation>) {
    let book = &change.after.book;
    demand(violations, NAME, book.total == count.total, || {
        format!("the cluster has {:?}, not {:?}", count.total, book.total)
    });
    demand(violations, NAME, book.reserved == count.reserved, || {
        format!("{:?} is reserved, not {:?}", count.reserved, book.reserved)
    });
    demand(violations, NAME, book.free == count.free, || {
        format!("free is {:?}, not {:?}", count.free, book.free)
    });
    demand(violations, NAME, book.special == count.special, || {
        format!("agents {:?} have special resources, not {:?}", count.special, book.special)
    });
    demand(violations, NAME, book.copies == count.copies, || {
        format!("copies are {:?}, not {:?}", count.copies, book.copies)
    });
    for (framework, role) in count.held.differing(&book.held) {
        let client = (framework, role);
        let [expected, found] = [count, book].map(|it| it.held.of(&client));
        violations.push(Violation {
            invariant: NAME,
            text: format!(
                "framework {framework} holds {expected:?} for {}, not {found:?}",
                client.1
            ),
        });
    }
    demand(violations, NAME, book.held.is_summed_up(&change.before.book.held), || {
        format!("role allocations differ from the sum of framework allocations: {:?}", book.held)
    });
    demand(violations, NAME, book.roster == count.roster, || {
        format!("{:?} take offers, not {:?}", count.roster, book.roster)
    });
}
