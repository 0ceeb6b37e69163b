//! Describes each item of a state. Items of one kind have the same keys in the same order; absent
//! values are empty.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message;
use protocol::v1::{FrameworkInfo, TaskInfo};
use statemachine::agent::Agent;
use statemachine::framework::{CompletedFramework, Framework};
use statemachine::maintenance::{Mode, Unavailability};
use statemachine::quota::Amounts;
use statemachine::resources::{Quantities, Resource, Resources};
use statemachine::task::Task;
use statemachine::{AgentId, Connection, FrameworkId, Role, State, TaskKey, Time};

use super::Item;
use crate::describer::{Describer, operation, state};
use crate::facts::{Fact, Facts};
use crate::moment;
use crate::names::Names;

/// A state with the lookup tables needed to describe its items.
pub(super) struct View<'a> {
    state: &'a State,
    names: Names,
    completed_frameworks: BTreeMap<FrameworkId, &'a CompletedFramework>,
    /// Completed tasks of the selected frameworks.
    ended: BTreeMap<TaskKey, &'a Arc<Task>>,
    /// Resources used by or offered to each role.
    held: BTreeMap<&'a Role, &'a Quantities>,
    /// The number of frameworks subscribed to each role.
    subscribers: BTreeMap<&'a Role, u64>,
}

impl<'a> View<'a> {
    pub(super) fn new(state: &'a State, frameworks: &BTreeSet<FrameworkId>) -> Self {
        let completed_frameworks =
            state.completed_frameworks.iter().map(|it| (it.framework.id, &**it)).collect();
        let held = state.book.held.by_role().map(|(role, held)| (role, &held.quantities)).collect();
        let mut subscribers = BTreeMap::new();
        for role in state.frameworks.values().flat_map(|it| it.description.roles.iter()) {
            *subscribers.entry(role).or_default() += 1;
        }
        let names = Names::of(state);
        let mut view =
            Self { state, names, completed_frameworks, ended: BTreeMap::new(), held, subscribers };
        for id in frameworks {
            let ended = view.framework(*id).into_iter().flat_map(|it| &it.completed);
            view.ended.extend(ended.map(|task| (task.key.clone(), task)));
        }
        view
    }

    /// Returns the completed tasks of the selected frameworks.
    pub(super) fn ended(&self) -> impl Iterator<Item = &TaskKey> {
        self.ended.keys()
    }

    fn framework(&self, id: FrameworkId) -> Option<&'a Framework> {
        let live = self.state.frameworks.get(&id).map(AsRef::as_ref);
        live.or_else(|| self.completed_frameworks.get(&id).map(|it| &*it.framework))
    }

    /// Describes an item, or returns `None` if the state does not contain it.
    pub(super) fn facts(&self, item: &Item) -> Option<Facts> {
        let new = Describer::new(&self.names);
        let described = match item {
            Item::Cluster => {
                let cluster = &self.state.cluster;
                let new = new.text("cluster_id", &*cluster.id).number("leader", cluster.leader);
                new.number("leader_term", cluster.term).time("elected", cluster.elected_at)
            }
            Item::Framework(id) => self.describe_framework(new, self.framework(*id)?),
            Item::Agent(id) => match self.state.agents.get(id) {
                Some(agent) => self.describe_agent(new, agent),
                None => self.describe_gone_agent(new, *id)?,
            },
            Item::Task(key) => {
                let task = self.state.tasks.get(key).or_else(|| self.ended.get(key).copied())?;
                describe_task(new, task)
            }
            Item::Executor(key) => {
                let executor = self.state.executors.get(key)?;
                let new = new.executor(key).text("role", &*executor.role);
                let state = if executor.shutdown.is_some() { "SHUTTING_DOWN" } else { "ACTIVE" };
                new.resources("resources", &executor.resources).text("state", state)
            }
            Item::Offer(id) => {
                let offer = self.state.offers.get(id)?;
                new.text("offer_id", self.names.offer(*id))
                    .framework(offer.framework)
                    .agent(offer.agent)
                    .text("role", &*offer.role)
                    .resources("resources", &offer.resources)
                    .moment("until", offer.until)
            }
            Item::Operation(key) => {
                let tracked = self.state.operations.get(key)?;
                new.text("operation_id", &*key.operation)
                    .framework(key.framework)
                    .agent(tracked.agent)
                    .text("operation", operation(tracked.kind))
                    .resources("consumed", &tracked.consumed)
                    .resources("converted", &tracked.converted)
                    .moment("finished", tracked.finished_at)
            }
            Item::Role(role) => self.describe_role(new, role)?,
            Item::Reservation(role, agent) => {
                let is_reservation =
                    |it: &Resource| it.role() == Some(role) && it.volume_id().is_none();
                let reserved = self.state.agents.get(agent)?.total.filtered(is_reservation);
                let reserved = Some(reserved).filter(|reserved| !reserved.is_empty())?;
                let new = new.text("role", &**role).agent(*agent);
                new.resources("resources", &reserved)
            }
            Item::Volume(role, id, agent) => {
                let total = &self.state.agents.get(agent)?.total;
                let volume = total.iter().find(|it| it.volume_id() == Some((role, id)))?;
                new.text("volume_id", &**id)
                    .text("role", &**role)
                    .agent(*agent)
                    .text("resources", volume.to_string())
                    .text("shared", if volume.shared { "true" } else { "" })
            }
            Item::Machine(machine) => {
                let (mode, unavailability) = self.state.maintenance.machines.get(machine)?;
                let (from, until) = window(*unavailability);
                new.machines([machine])
                    .text("state", if *mode == Mode::Down { "DOWN" } else { "DRAINING" })
                    .moment("from", Some(from))
                    .moment("until", until)
            }
        };
        Some(described.facts)
    }

    fn describe_framework<'n>(&self, new: Describer<'n>, it: &Framework) -> Describer<'n> {
        let ended = self.completed_frameworks.get(&it.id).map(|it| it.ended_at);
        let state = match it.connection {
            _ if ended.is_some() => "COMPLETED",
            Connection::Connected(_) => "ACTIVE",
            Connection::Awaited { .. } => "AWAITED",
            Connection::Disconnected { .. } => "DISCONNECTED",
        };
        let description = &it.description;
        let info = FrameworkInfo::decode(&*description.payload).unwrap_or_default();
        new.text("framework_id", &*it.wire_id)
            .text("name", info.name)
            .text("state", state)
            .text("framework_principal", description.principal.as_deref().unwrap_or_default())
            .names("roles", description.roles.iter())
            .names("suppressed", &it.suppressed)
            .number("tasks", self.state.tasks_of(it.id).count() as u64)
            .number("offers", it.offers.len() as u64)
            .moment("ended", ended)
    }

    fn describe_agent<'n>(&self, new: Describer<'n>, it: &Agent) -> Describer<'n> {
        let connection = match it.connection {
            _ if it.unreachable_since.is_some() => Some("UNREACHABLE"),
            Connection::Connected(_) => None,
            Connection::Awaited { .. } => Some("AWAITED"),
            Connection::Disconnected { .. } => Some("DISCONNECTED"),
        };
        let drain = it.drain.as_ref().map(|it| if it.runs() { "DRAINING" } else { "DRAINED" });
        let deactivated = it.deactivated.then_some("DEACTIVATED");
        let mut states: Vec<_> = [connection, drain, deactivated].into_iter().flatten().collect();
        if states.is_empty() {
            states.push("ACTIVE");
        }
        let lingering = it.lingering.keys().map(|id| self.names.framework(*id));
        new.agent(it.id)
            .text("hostname", &*it.description.hostname)
            .names("state", states)
            .resources("resources", &it.total)
            .resources("used", &it.used)
            .resources("offered", &it.offered)
            .number("tasks", it.tasks.len() as u64)
            .names("lingering", lingering)
            .moment("ended", None)
    }

    fn describe_gone_agent<'n>(&self, new: Describer<'n>, id: AgentId) -> Option<Describer<'n>> {
        let gone = self.state.gone_agents.get(&id)?;
        let nothing = Resources::default();
        let new = new.agent(id).text("hostname", &*gone.hostname).names("state", ["GONE"]);
        let new = ["resources", "used", "offered"]
            .into_iter()
            .fold(new, |new, name| new.resources(name, &nothing));
        Some(new.number("tasks", 0).names("lingering", [""; 0]).moment("ended", Some(gone.at)))
    }

    fn describe_role<'n>(&self, new: Describer<'n>, role: &Role) -> Option<Describer<'n>> {
        let weight = self.state.weights.get(role);
        let quota = self.state.quotas.get(role);
        let held = self.held.get(role).copied().filter(|held| !held.is_empty());
        let reserved = self.state.book.reserved.get(role).filter(|reserved| !reserved.is_empty());
        let subscribers = self.subscribers.get(role);
        if weight.is_none() && quota.is_none() && held.is_none() && reserved.is_none() {
            subscribers?;
        }
        let sum = |sum: Option<&Quantities>| sum.map_or_default(ToString::to_string);
        Some(
            new.text("role", &**role)
                .text("weight", weight.map_or(1.0, |weight| *weight as f64 / 1000.0).to_string())
                .text("guarantees", quota.map_or_default(|it| amounts(&it.guarantees)))
                .text("limits", quota.map_or_default(|it| amounts(&it.limits)))
                .text("held", sum(held))
                .text("reserved", sum(reserved))
                .number("frameworks", subscribers.copied().unwrap_or(0)),
        )
    }
}

fn describe_task<'n>(new: Describer<'n>, it: &Task) -> Describer<'n> {
    let info = TaskInfo::decode(&*it.payload).unwrap_or_default();
    let newest = it.pending.as_ref().or(it.statuses.last());
    let message = newest.and_then(|status| status.message.as_deref());
    let pending = it.pending.as_ref().map(|status| state(status.state));
    // A task is completed once its framework has acknowledged the terminal update or was removed.
    let ended = newest.filter(|status| it.state.is_terminal() && status.state.is_terminal());
    let ended = ended.map(|status| status.at).or(it.completed_at);
    new.task(&it.key)
        .text("name", info.name)
        .text("state", state(it.state))
        .agent(it.agent)
        .text("executor_id", it.executor.as_deref().unwrap_or_default())
        .text("role", &*it.role)
        .resources("resources", &it.resources)
        .moment("launched", Some(it.launched_at))
        .moment("kill_requested", it.kill.as_ref().map(|kill| kill.at))
        .text("unacknowledged", pending.unwrap_or_default())
        .text("message", message.unwrap_or_default())
        .moment("ended", ended)
}

/// Formats amounts as `cpus:2;mem:64`.
fn amounts(amounts: &Amounts) -> String {
    let parts: Vec<_> = amounts.iter().map(|(name, it)| format!("{name}:{it}")).collect();
    parts.join(";")
}

/// Returns the start and end of a maintenance window.
fn window(it: Unavailability) -> (Time, Option<Time>) {
    let time = |ns: i64| Time(u64::try_from(ns / 1_000_000).unwrap_or(0));
    (time(it.start_ns), it.duration_ns.map(|duration| time(it.start_ns.saturating_add(duration))))
}

impl Describer<'_> {
    /// Adds a time, or an empty string for `None`.
    fn moment(self, name: &'static str, time: Option<Time>) -> Self {
        self.text(name, time.map_or_default(moment::text))
    }

    fn resources(self, name: &'static str, resources: &Resources) -> Self {
        let text = if resources.is_empty() { String::new() } else { resources.to_string() };
        self.text(name, text)
    }

    fn names(self, name: &'static str, names: impl IntoIterator<Item = impl ToString>) -> Self {
        self.with(name, Fact::List(names.into_iter().map(|name| name.to_string()).collect()))
    }
}
