//! Builder for the ordered key-value facts that describe an event or a state item.

use protocol::redact::Redact;
use protocol::v1::{TaskState as WireState, task_status};
use statemachine::maintenance::Machine;
use statemachine::operation::Conversion;
use statemachine::{
    AgentId, ExecutorKey, FrameworkId, OfferId, Reason, Role, Status, TaskKey, TaskState, Time,
};

use crate::facts::{Fact, Facts};
use crate::hex;
use crate::moment;
use crate::names::Names;

/// Accumulates facts and converts numeric ids to v1 ids.
pub(crate) struct Describer<'a> {
    pub(crate) names: &'a Names,
    pub(crate) facts: Facts,
}

impl<'a> Describer<'a> {
    pub(crate) fn new(names: &'a Names) -> Self {
        Self { names, facts: Facts::default() }
    }

    /// Adds a fact, masking URI passwords. Every fact of `replay` and `/events` passes through here.
    pub(crate) fn with(mut self, name: &'static str, mut fact: Fact) -> Self {
        match &mut fact {
            Fact::Text(text) => text.redact(),
            Fact::List(texts) => texts.iter_mut().for_each(Redact::redact),
            Fact::Number(_) => {}
        }
        self.facts.0.push((name.into(), fact));
        self
    }

    pub(crate) fn text(self, name: &'static str, text: impl Into<String>) -> Self {
        self.with(name, Fact::Text(text.into()))
    }

    pub(crate) fn optional(self, name: &'static str, text: Option<&str>) -> Self {
        match text {
            Some(text) => self.text(name, text),
            None => self,
        }
    }

    /// Adds a number. Counts and terms never come near `i64::MAX`.
    pub(crate) fn number(self, name: &'static str, number: u64) -> Self {
        self.with(name, Fact::Number(i64::try_from(number).unwrap_or(i64::MAX)))
    }

    pub(crate) fn list(self, name: &'static str, list: Vec<String>) -> Self {
        if list.is_empty() { self } else { self.with(name, Fact::List(list)) }
    }

    pub(crate) fn machines<'m>(self, machines: impl IntoIterator<Item = &'m Machine>) -> Self {
        let names = machines.into_iter().map(|it| match &*it.hostname {
            "" => it.ip.to_string(),
            hostname => format!("{hostname} {}", it.ip).trim_end().to_owned(),
        });
        self.list("machine_ids", names.collect())
    }

    pub(crate) fn time(self, name: &'static str, time: Time) -> Self {
        self.text(name, moment::text(time))
    }

    pub(crate) fn roles(self, name: &'static str, roles: &[Role]) -> Self {
        self.list(name, roles.iter().map(ToString::to_string).collect())
    }

    pub(crate) fn framework(self, id: FrameworkId) -> Self {
        let name = self.names.framework(id);
        self.text("framework_id", name)
    }

    pub(crate) fn agent(self, id: AgentId) -> Self {
        let name = self.names.agent(id);
        self.text("agent_id", name)
    }

    pub(crate) fn agents(self, id: Option<AgentId>) -> Self {
        match id {
            Some(id) => self.agent(id),
            None => self,
        }
    }

    pub(crate) fn offers(self, ids: &[OfferId]) -> Self {
        let names = ids.iter().map(|id| self.names.offer(*id)).collect();
        self.list("offer_ids", names)
    }

    /// Adds the frameworks, agents and roles of the offers, where known.
    pub(crate) fn whose(self, ids: &[OfferId]) -> Self {
        let names = self.names;
        let found: Vec<_> = ids.iter().filter_map(|id| names.offered.find(*id)).collect();
        let roles = found.iter().filter_map(|(_, _, role)| role.map(ToString::to_string));
        self.list("framework_ids", distinct(found.iter().map(|it| names.framework(it.0))))
            .list("agent_ids", distinct(found.iter().map(|it| names.agent(it.1))))
            .list("roles", distinct(roles))
    }

    pub(crate) fn task(self, key: &TaskKey) -> Self {
        self.text("task_id", &*key.task).framework(key.framework)
    }

    /// Adds the task's agent and role, if known.
    pub(crate) fn home(self, key: &TaskKey) -> Self {
        match self.names.placements.find(key) {
            Some((agent, role)) => self.agent(agent).text("role", &**role),
            None => self,
        }
    }

    pub(crate) fn executor(self, key: &ExecutorKey) -> Self {
        let executor = self.text("executor_id", &*key.executor);
        executor.framework(key.framework).agent(key.agent)
    }

    pub(crate) fn uuid(self, bytes: &[u8; 16]) -> Self {
        self.text("uuid", hex::text(bytes))
    }

    pub(crate) fn wait_status(self, status: i32) -> Self {
        self.with("wait_status", Fact::Number(status.into()))
    }

    pub(crate) fn status(self, status: &Status) -> Self {
        let source = task_status::Source::try_from(status.source as i32);
        let described = self
            .text("state", state(status.state))
            .optional("source", source.ok().map(|source| source.as_str_name()))
            .optional("reason", status.reason.and_then(reason));
        let described = match &status.update {
            Some(update) => described.uuid(&update.0),
            None => described,
        };
        described.optional("message", status.message.as_deref())
    }
}

pub(crate) fn distinct(names: impl Iterator<Item = String>) -> Vec<String> {
    let names: std::collections::BTreeSet<String> = names.collect();
    names.into_iter().collect()
}

/// Returns the v1 name of a task state. The enum numbers are identical.
pub fn state(state: TaskState) -> &'static str {
    WireState::try_from(state as i32).map_or("TASK_UNKNOWN", |state| state.as_str_name())
}

/// Returns the v1 name of a reason, if v1 defines it.
pub fn reason(reason: Reason) -> Option<&'static str> {
    task_status::Reason::try_from(reason.0).ok().map(|reason| reason.as_str_name())
}

pub(crate) fn operation(kind: Conversion) -> &'static str {
    match kind {
        Conversion::Reserve => "RESERVE",
        Conversion::Unreserve => "UNRESERVE",
        Conversion::Create => "CREATE",
        Conversion::Destroy => "DESTROY",
        Conversion::Grow => "GROW_VOLUME",
        Conversion::Shrink => "SHRINK_VOLUME",
    }
}
