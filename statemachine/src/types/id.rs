//! Internal ids: numbers for ids that the master assigns, shared strings for ids that frameworks choose.
//! [`crate::State::agent_text`] and similar functions produce the wire form.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::shared;

macro_rules! numbers {
    ($($(#[$doc:meta])* $name:ident($inner:ty)),* $(,)?) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }
    )*};
}

numbers! {
    /// A framework's number. Its wire id is stored separately ([`crate::framework::Framework::wire_id`]), because a
    /// client may choose any id.
    FrameworkId(u32),
    /// An agent; [`crate::State::agent_text`] returns its wire id.
    AgentId(u32),
    /// An offer's number. Its wire id is `<cluster>-O<number>`.
    OfferId(u64),
    /// One connection of a framework or agent to one leader. Never reused, so that a late report of an old connection's
    /// end cannot affect a newer one.
    Session(u64),
    /// The number of an event, equal on every replica. It grows by one per event and skips ahead when an
    /// epoch starts. Directives to agents are numbered with it.
    EventNumber(u64),
}

macro_rules! texts {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(#[serde(deserialize_with = "shared::text")] pub Arc<str>);

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self(text.into())
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                Self(text.into())
            }
        }

        impl std::ops::Deref for $name {
            type Target = str;
            fn deref(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    )*};
}

texts! {
    /// A task's id, unique among its framework's live tasks.
    TaskId,
    /// An executor's id, unique among its framework's executors on one agent.
    ExecutorId,
    /// An operation's id, which its framework chose; unique among the framework's operations.
    OperationId,
    /// A role's name, such as `*` or `eng/web`.
    Role,
    /// The identity of a caller or of a reservation's owner.
    Principal,
}

impl Role {
    /// Returns whether this is a descendant of `other`.
    pub fn is_below(&self, other: &Self) -> bool {
        self.strip_prefix(&**other).is_some_and(|rest| rest.starts_with('/'))
    }

    /// Returns whether this is `other` or a descendant of it.
    pub fn is_within(&self, other: &Self) -> bool {
        self == other || self.is_below(other)
    }

    /// Returns the number of levels: 1 for `eng`, 2 for `eng/web`.
    pub fn depth(&self) -> usize {
        self.split('/').count()
    }

    /// Returns the parent role.
    pub fn parent(&self) -> Option<Self> {
        self.rsplit_once('/').map(|(parent, _)| Self::from(parent))
    }

    /// Returns all ancestors, top level first.
    pub fn ancestors(&self) -> impl Iterator<Item = Self> + '_ {
        self.match_indices('/').map(|(end, _)| Self::from(&self[..end]))
    }
}

/// An agent id as given by a framework.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NamedAgent {
    /// An id in this cluster's format. The agent need not exist.
    Ours(AgentId),
    /// An id that this cluster did not assign.
    Stranger(Arc<str>),
}

impl NamedAgent {
    /// Returns the agent's number, if the id is in this cluster's format.
    pub fn ours(&self) -> Option<AgentId> {
        match self {
            Self::Ours(agent) => Some(*agent),
            Self::Stranger(_) => None,
        }
    }
}

impl From<AgentId> for NamedAgent {
    fn from(agent: AgentId) -> Self {
        Self::Ours(agent)
    }
}

/// Identifies a task in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TaskKey {
    /// The framework. It comes first, so that a framework's tasks form one range of the map.
    #[serde(rename = "f")]
    pub framework: FrameworkId,
    /// The task id.
    #[serde(rename = "t")]
    pub task: TaskId,
}

/// Identifies an operation in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OperationKey {
    /// The framework. It comes first, so that a framework's operations form one range of the map.
    #[serde(rename = "f")]
    pub framework: FrameworkId,
    /// The operation id.
    #[serde(rename = "o")]
    pub operation: OperationId,
}

/// Identifies an executor in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ExecutorKey {
    /// The agent. It comes first, so that an agent's executors form one range of the map.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The framework.
    #[serde(rename = "f")]
    pub framework: FrameworkId,
    /// The executor id.
    #[serde(rename = "e")]
    pub executor: ExecutorId,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(role: &str, parent: Option<&str>, ancestors: &[&str]) {
        let role = Role::from(role);
        assert_eq!(role.parent().as_deref(), parent);
        let found: Vec<_> = role.ancestors().collect();
        assert_eq!(found, ancestors.iter().map(|role| Role::from(*role)).collect::<Vec<_>>());
        assert!(found.iter().all(|ancestor| role.is_below(ancestor)));
    }

    #[test]
    fn ancestors_are_path_prefixes() {
        check("*", None, &[]);
        check("eng", None, &[]);
        check("eng/web", Some("eng"), &["eng"]);
        check("a/b/c", Some("a/b"), &["a", "a/b"]);
        assert!(!Role::from("ab").is_below(&"a".into()));
        assert!(!Role::from("a").is_below(&"a".into()));
    }
}
