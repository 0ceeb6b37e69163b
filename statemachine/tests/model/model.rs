//! The reference model: plain maps, with sums recomputed on demand.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::{AgentId, FrameworkId, OfferId, Session, TaskState, UpdateId};

use crate::amounts::Amounts;
use crate::messages::{Message, Recipient};

/// How long a gone or unreachable agent is retained.
pub(crate) const MEMORY_MS: u64 = 14 * 24 * 3_600_000;

/// The timeout of offers and inverse offers.
pub(crate) const OFFER_TIMEOUT_MS: u64 = 120_000;

pub(crate) type TaskName = (FrameworkId, String);
pub(crate) type ExecutorName = (AgentId, FrameworkId, String);

/// The result of a call, with the name of the rejection as the error.
pub(crate) type Outcome = Result<(), &'static str>;

/// A client's connection state, with its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    Up(Session),
    Awaited(u64),
    Down(u64),
}

#[derive(Clone, Debug)]
pub(crate) struct Agent {
    pub(crate) link: Link,
    pub(crate) is_unreachable: bool,
    pub(crate) is_deactivated: bool,
    /// Whether the agent is to be marked gone, and whether it is drained.
    pub(crate) drain: Option<(bool, bool)>,
    pub(crate) machine: u8,
    pub(crate) total: Amounts,
    /// Whether the agent reports when removed frameworks have stopped.
    pub(crate) reports_stops: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Framework {
    pub(crate) link: Link,
    pub(crate) roles: BTreeSet<String>,
    pub(crate) suppressed: BTreeSet<String>,
    pub(crate) is_aware: bool,
    pub(crate) timeout_ms: u64,
    pub(crate) subscribed_at: u64,
    /// Executors that terminated while the framework was disconnected.
    pub(crate) undelivered_exits: Vec<(AgentId, String)>,
    /// Rejected tasks.
    pub(crate) rejections: Vec<TaskRejection>,
    /// The number after the newest offer that it has responded to.
    pub(crate) answered: u64,
}

/// A rejected task.
#[derive(Clone, Debug)]
pub(crate) struct TaskRejection {
    pub(crate) task: String,
    pub(crate) offer: Option<OfferId>,
    pub(crate) state: TaskState,
    pub(crate) reason: Option<i32>,
    /// The length of the task history at the time.
    pub(crate) after: usize,
    /// The next offer number at the time.
    pub(crate) next: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Offer {
    pub(crate) framework: FrameworkId,
    pub(crate) role: String,
    pub(crate) agent: AgentId,
    pub(crate) amounts: Amounts,
    pub(crate) until: Option<u64>,
}

#[derive(Clone, Debug)]
pub(crate) struct Task {
    /// The first offer that it was launched on.
    pub(crate) offer: Option<OfferId>,
    pub(crate) agent: AgentId,
    pub(crate) role: String,
    pub(crate) amounts: Amounts,
    pub(crate) state: TaskState,
    /// The state last sent to the framework.
    pub(crate) sent_state: Option<TaskState>,
    /// The reason and time of that update, if the master generated it.
    pub(crate) by_master: Option<(Option<i32>, u64)>,
    /// The unacknowledged update: UUID, state and reason.
    pub(crate) pending: Option<(UpdateId, TaskState, Option<i32>)>,
    pub(crate) acknowledged: Option<UpdateId>,
    pub(crate) is_killed: bool,
    /// Number of its launch; tasks of one group share it.
    pub(crate) launched: u64,
    /// Whether the agent has sent an update.
    pub(crate) is_reported: bool,
}

impl Task {
    /// Returns whether the agent received the launch. If so, the task must not run again even if the agent has lost it.
    pub(crate) fn was_delivered(&self, last_launch: u64) -> bool {
        self.launched <= last_launch || self.is_reported
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Executor {
    pub(crate) role: String,
    pub(crate) amounts: Amounts,
    pub(crate) holds: bool,
    pub(crate) is_shut_down: bool,
    pub(crate) launched: u64,
}

/// An offer filter.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    pub(crate) client: (FrameworkId, String),
    pub(crate) agent: AgentId,
    pub(crate) amounts: Amounts,
    pub(crate) until: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Model {
    /// The frameworks' ids as text. They have a random tag after a failover, so they are copied from the state machine.
    pub(crate) wire_ids: BTreeMap<FrameworkId, String>,
    pub(crate) now: u64,
    pub(crate) elected_at: u64,
    pub(crate) agents: BTreeMap<AgentId, Agent>,
    /// Agents marked gone, and when they are pruned.
    pub(crate) gone: BTreeMap<AgentId, u64>,
    pub(crate) frameworks: BTreeMap<FrameworkId, Framework>,
    pub(crate) removed: BTreeSet<FrameworkId>,
    pub(crate) offers: BTreeMap<OfferId, Offer>,
    /// Number of the next offer.
    pub(crate) next_offer: u64,
    /// Whether the leader has changed.
    pub(crate) has_epoch: bool,
    pub(crate) tasks: BTreeMap<TaskName, Task>,
    pub(crate) executors: BTreeMap<ExecutorName, Executor>,
    /// The resources that removed frameworks still use on agents, with their roles.
    pub(crate) lingering: BTreeMap<(AgentId, FrameworkId), Vec<(String, Amounts)>>,
    /// Completed tasks in their final state.
    pub(crate) history: Vec<(TaskName, Task)>,
    pub(crate) filters: Vec<Filter>,
    /// The roles' CPU limits, in thousandths.
    pub(crate) limits: BTreeMap<String, i64>,
    pub(crate) weights: BTreeMap<String, u64>,
    /// The scheduled machines: the start of maintenance, and whether they are down.
    pub(crate) machines: BTreeMap<u8, (i64, bool)>,
    /// The inverse offer state: whether one is outstanding, and when the next may be made.
    pub(crate) inverse: BTreeMap<(AgentId, FrameworkId), (bool, Option<u64>)>,
    /// The messages that the current call produces.
    pub(crate) messages: Vec<(Recipient, Message)>,
}

/// Returns whether `role` is `above` or a descendant of it.
pub(crate) fn is_within(role: &str, above: &str) -> bool {
    role == above || role.strip_prefix(above).is_some_and(|rest| rest.starts_with('/'))
}

impl Task {
    pub(crate) fn holds(&self) -> bool {
        !self.state.is_terminal() && self.state != TaskState::Unreachable
    }
}

impl Agent {
    pub(crate) fn is_active(&self) -> bool {
        self.is_reachable() && !self.is_deactivated
    }

    pub(crate) fn is_reachable(&self) -> bool {
        !matches!(self.link, Link::Down(_)) && !self.is_unreachable
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.drain.is_some_and(|(_, is_done)| !is_done)
    }
}

impl Model {
    pub(crate) fn send(&mut self, framework: FrameworkId, messages: Message) {
        if let Some(Link::Up(session)) = self.frameworks.get(&framework).map(|it| it.link) {
            self.messages.push((Recipient::Framework(framework, session), messages));
        }
    }

    pub(crate) fn broadcast(&mut self, messages: &Message) {
        for framework in self.frameworks.keys().copied().collect::<Vec<_>>() {
            self.send(framework, messages.clone());
        }
    }

    pub(crate) fn direct(&mut self, agent: AgentId, messages: Message) {
        if let Some(Link::Up(session)) = self.agents.get(&agent).map(|it| it.link) {
            self.messages.push((Recipient::Agent(agent, session), messages));
        }
    }

    /// Returns the resources used on an agent by tasks, executors and removed frameworks.
    pub(crate) fn used(&self, agent: AgentId) -> Amounts {
        let mut used = Amounts::default();
        let tasks = self.tasks.values().filter(|task| task.agent == agent && task.holds());
        tasks.for_each(|task| used.add(&task.amounts));
        let executors = self.executors.iter().filter(|(name, it)| name.0 == agent && it.holds);
        executors.for_each(|(_, executor)| used.add(&executor.amounts));
        self.lingers().filter(|it| it.0 == agent).for_each(|(.., amounts)| used.add(amounts));
        used
    }

    /// Returns the resources used by removed frameworks on agents that are not unreachable.
    fn lingers(&self) -> impl Iterator<Item = (AgentId, &String, &Amounts)> {
        let present =
            self.lingering.iter().filter(move |((id, _), _)| !self.agents[id].is_unreachable);
        present
            .flat_map(|((id, _), all)| all.iter().map(move |(role, amounts)| (*id, role, amounts)))
    }

    pub(crate) fn offered(&self, agent: AgentId) -> Amounts {
        let mut offered = Amounts::default();
        let offers = self.offers.values().filter(|offer| offer.agent == agent);
        offers.for_each(|offer| offered.add(&offer.amounts));
        offered
    }

    /// Returns an agent's resources that are neither used nor offered.
    pub(crate) fn free(&self, agent: AgentId) -> Amounts {
        let mut free = self.agents[&agent].total.clone();
        free.take(&self.used(agent));
        free.take(&self.offered(agent));
        free
    }

    /// Returns the CPUs that count against a role's limit: its subtree's reservations on agents that are not
    /// unreachable, and its unreserved allocations, including the given accepted offers.
    pub(crate) fn consumption(&self, role: &str, accepted: Option<(&str, &Amounts)>) -> i64 {
        let unreserved =
            |amounts: &Amounts| amounts.only(|kind| kind.roles.is_empty()).amount("cpus");
        let reserved = |amounts: &Amounts| {
            amounts
                .only(|kind| kind.roles.last().is_some_and(|last| is_within(last, role)))
                .amount("cpus")
        };
        let agents = self.agents.values().filter(|agent| !agent.is_unreachable);
        let offers = self.offers.values().map(|it| (&*it.role, &it.amounts));
        let tasks = self.tasks.values().filter(|it| it.holds()).map(|it| (&*it.role, &it.amounts));
        let executors = self.executors.values().filter(|it| it.holds);
        let executors = executors.map(|it| (&*it.role, &it.amounts));
        let lingers = self.lingers().map(|(_, role, amounts)| (&**role, amounts));
        let held = offers.chain(tasks).chain(executors).chain(lingers).chain(accepted);
        agents.map(|agent| reserved(&agent.total)).sum::<i64>()
            + held.filter(|(of, _)| is_within(of, role)).map(|(_, it)| unreserved(it)).sum::<i64>()
    }

    /// Returns the consumption of every role with a limit.
    pub(crate) fn consumptions(&self, accepted: Option<(&str, &Amounts)>) -> BTreeMap<String, i64> {
        let roles = self.limits.keys();
        roles.map(|role| (role.clone(), self.consumption(role, accepted))).collect()
    }

    /// Returns whether a role exceeds its limit by more than before.
    pub(crate) fn passes(
        &self,
        before: &BTreeMap<String, i64>,
        after: &BTreeMap<String, i64>,
    ) -> bool {
        self.passing(before, after).is_some()
    }

    /// Returns the first role that exceeds its limit by more than before.
    pub(crate) fn passing(
        &self,
        before: &BTreeMap<String, i64>,
        after: &BTreeMap<String, i64>,
    ) -> Option<&String> {
        let grows = |role: &String| after[role] > before.get(role).copied().unwrap_or(0);
        self.limits.keys().find(|role| after[*role] > self.limits[*role] && grows(role))
    }

    /// Returns the oldest offer that counts against a role's limit.
    pub(crate) fn oldest_within(&self, role: &str) -> Option<OfferId> {
        let counts = |offer: &Offer| {
            let unreserved = offer.amounts.only(|kind| kind.roles.is_empty());
            is_within(&offer.role, role) && unreserved.amount("cpus") > 0
        };
        self.offers.iter().find(|(_, offer)| counts(offer)).map(|(id, _)| *id)
    }

    pub(crate) fn rescind(&mut self, offer: OfferId) {
        if let Some(gone) = self.offers.remove(&offer) {
            self.send(gone.framework, Message::Rescinded(offer.0));
        }
    }

    pub(crate) fn rescind_agent(&mut self, agent: AgentId) {
        let offers = self.offers.iter().filter(|(_, offer)| offer.agent == agent);
        for offer in offers.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.rescind(offer);
        }
    }

    pub(crate) fn is_aware(&self, framework: FrameworkId) -> bool {
        self.frameworks.get(&framework).is_some_and(|framework| framework.is_aware)
    }

    pub(crate) fn tasks_on(&self, agent: AgentId) -> Vec<TaskName> {
        let tasks = self.tasks.iter().filter(|(_, task)| task.agent == agent);
        tasks.map(|(name, _)| name.clone()).collect()
    }

    /// Marks empty draining agents as drained, and as gone if requested.
    pub(crate) fn finish_drains(&mut self) {
        let draining = self.agents.iter().filter(|(_, agent)| agent.is_draining());
        for id in draining.map(|(id, _)| *id).collect::<Vec<_>>() {
            let lingers = self.lingering.keys().any(|(agent, _)| *agent == id);
            if lingers || !self.tasks_on(id).is_empty() {
                continue;
            }
            let Some(agent) = self.agents.get_mut(&id) else { continue };
            let marks_gone = agent.drain.is_some_and(|(marks_gone, _)| marks_gone);
            agent.drain = Some((marks_gone, true));
            if marks_gone {
                self.mark_agent_gone(id);
            }
        }
    }
}
