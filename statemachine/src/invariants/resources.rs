//! No resource is allocated twice. On each agent, used and offered resources fit in the total and equal the sums
//! over tasks, executors, removed frameworks and offers. The allocator's sums match a recount.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::change::Change;
use super::{Violation, ensure};
use crate::model::agent::Agent;
use crate::model::allocation::rotation::ClientKey;
use crate::model::allocation::state::{AllocatorState, exclusive};
use crate::model::offer::Offer;
use crate::model::state::State;
use crate::model::task::{Executor, Task};
use crate::types::changes::changes;
use crate::types::id::AgentId;
use crate::types::resources::{Quantities, Resources};

const NAME: &str = "resources";

/// One allocation on an agent.
#[derive(PartialEq)]
struct Allocation<'a> {
    agent: AgentId,
    client: ClientKey,
    resources: &'a Resources,
    /// [`USED`] or [`OFFERED`].
    bucket: usize,
}

const USED: usize = 0;

const OFFERED: usize = 1;

/// The expected sums.
struct Recount<'a> {
    before: &'a State,
    /// The used and offered resources of the agents affected by the change.
    agents: BTreeMap<AgentId, [Resources; 2]>,
    book: AllocatorState,
}

pub(super) fn check(change: &Change<'_>) -> Vec<Violation> {
    let mut violations = Vec::new();
    let recount = Recount::of(change);
    for (id, buckets) in &recount.agents {
        if let Some(agent) = change.after.agents.get(id) {
            check_agent(agent, buckets, &mut violations);
        }
    }
    check_allocator(change, &recount.book, &mut violations);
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
        // Release first, because a new allocation may reuse the resources.
        old.into_iter().flatten().chain(old_lingering).for_each(|hold| recount.release(&hold));
        new.into_iter().flatten().chain(new_lingering).for_each(|hold| recount.hold(&hold));
        for it in &change.agents {
            recount.bucket(*it.key, USED);
            recount.book.recount(*it.key, it.before, it.after);
        }
        for it in &change.frameworks {
            recount.book.roster.replace(it.before, it.after);
        }
        recount
    }

    fn bucket(&mut self, agent: AgentId, bucket: usize) -> &mut Resources {
        let before = || {
            let agent = self.before.agents.get(&agent);
            agent.map_or_default(|agent| [agent.used.clone(), agent.offered.clone()])
        };
        &mut self.agents.entry(agent).or_insert_with(before)[bucket]
    }

    fn release(&mut self, hold: &Allocation<'_>) {
        self.bucket(hold.agent, hold.bucket).remove_all(hold.resources);
        self.book.refund(&hold.client, hold.agent, hold.resources);
    }

    fn hold(&mut self, hold: &Allocation<'_>) {
        self.bucket(hold.agent, hold.bucket).add_all(hold.resources);
        self.book.charge(&hold.client, hold.agent, hold.resources);
    }
}

impl AllocatorState {
    /// Recomputes an agent's contribution to the sums.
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

fn of_task(task: &Arc<Task>) -> Option<Allocation<'_>> {
    let client = (task.key.framework, task.role.clone());
    let hold = Allocation { agent: task.agent, client, resources: &task.resources, bucket: USED };
    task.holds().then_some(hold)
}

fn of_executor(executor: &Arc<Executor>) -> Option<Allocation<'_>> {
    let (agent, client) = (executor.key.agent, (executor.key.framework, executor.role.clone()));
    let hold = Allocation { agent, client, resources: &executor.resources, bucket: USED };
    executor.holds.then_some(hold)
}

fn of_offer(offer: &Arc<Offer>) -> Allocation<'_> {
    let client = (offer.framework, offer.role.clone());
    Allocation { agent: offer.agent, client, resources: &offer.resources, bucket: OFFERED }
}

fn of_lingering(agent: &Arc<Agent>) -> impl Iterator<Item = Allocation<'_>> {
    agent.lingers().map(|(framework, role, resources)| Allocation {
        agent: agent.id,
        client: (framework, role.clone()),
        resources,
        bucket: USED,
    })
}

fn check_agent(agent: &Agent, [used, offered]: &[Resources; 2], violations: &mut Vec<Violation>) {
    ensure(violations, NAME, agent.used == *used, || {
        format!("agent {} records {} as used, but the sum is {used}", agent.id, agent.used)
    });
    ensure(violations, NAME, agent.offered == *offered, || {
        format!("agent {} records {} as offered, but the sum is {offered}", agent.id, agent.offered)
    });
    let mut allocated = Resources::default();
    exclusive(used).chain(exclusive(offered)).for_each(|resource| allocated.add(resource));
    ensure(violations, NAME, agent.total.contains(&allocated), || {
        format!("agent {} has {} but {allocated} is in use or offered", agent.id, agent.total)
    });
    let revocable = agent.total.filtered(|resource| resource.revocable);
    ensure(violations, NAME, revocable == agent.revocable(), || {
        format!("agent {} has revocable resources {revocable}, not {}", agent.id, agent.revocable())
    });
    let mut shared = used.iter().chain(offered).filter(|resource| resource.shared);
    ensure(violations, NAME, shared.all(|it| agent.total.iter().any(|held| held == it)), || {
        format!("agent {} shares a volume that it does not have", agent.id)
    });
}

fn check_allocator(change: &Change<'_>, count: &AllocatorState, violations: &mut Vec<Violation>) {
    let book = &change.after.book;
    ensure(violations, NAME, book.total == count.total, || {
        format!("the cluster has {:?}, not {:?}", count.total, book.total)
    });
    ensure(violations, NAME, book.reserved == count.reserved, || {
        format!("{:?} is reserved, not {:?}", count.reserved, book.reserved)
    });
    ensure(violations, NAME, book.free == count.free, || {
        format!("free is {:?}, not {:?}", count.free, book.free)
    });
    ensure(violations, NAME, book.special == count.special, || {
        format!("agents {:?} have special resources, not {:?}", count.special, book.special)
    });
    ensure(violations, NAME, book.copies == count.copies, || {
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
    ensure(violations, NAME, book.held.is_summed_up(&change.before.book.held), || {
        format!("role allocations differ from the sum of framework allocations: {:?}", book.held)
    });
    ensure(violations, NAME, book.roster == count.roster, || {
        format!("{:?} take offers, not {:?}", count.roster, book.roster)
    });
}
