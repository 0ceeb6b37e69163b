//! The open conditions, and the latest that have ended.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::Time;

use super::codes::Code;
use crate::namespaces::{prefix_of, prefix_of_job};

/// The number of ended conditions that the state retains. The journal has the earlier ones.
pub const ENDED_MAX: usize = 1000;

/// All recorded conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// By [`Problem::key`].
    pub open: Arc<BTreeMap<Arc<str>, Arc<Condition>>>,
    /// Oldest first.
    pub ended: Arc<Vec<Arc<Condition>>>,
}

/// What is wrong with one object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Problem {
    pub code: Arc<str>,
    /// The kind of the object, such as `service` or `host`.
    pub kind: Arc<str>,
    pub object: Arc<str>,
    /// The name of the job, or the id of the service or group, that the object belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<Arc<str>>,
    /// The host that the object is, is on, or is routed at.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<Arc<str>>,
    /// Describes it for people. No decision reads this text.
    pub cause: Arc<str>,
    /// The first hosts that it cannot reach, if it is about network links.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub peers: Vec<Arc<str>>,
    /// Its recorded cause. The journal has it from feature level 8 on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<Link>,
    /// Set if a service lacks instances. The journal has it from feature level 8 on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shortage: Option<Shortage>,
}

/// The details of a service's missing instances.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortage {
    pub serving: usize,
    pub desired: usize,
    /// The name of the [`Code`] of what the scheduler waits for.
    pub wait: Option<Arc<str>>,
}

/// The host that the scheduler waits for. Neither a common host nor closeness in time makes a link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Link {
    /// The object has instances or data on a host that is out of contact.
    AbsentHost(Arc<str>),
    /// Its instances can start only on a host that cannot run tasks.
    UnhealthyHost(Arc<str>),
}

impl Link {
    /// Returns the host, and the codes of which its problem has one.
    pub fn target(&self) -> (&Arc<str>, &'static [Code]) {
        match self {
            Self::AbsentHost(host) => (host, &[Code::AGENT_DISCONNECTED, Code::AGENT_UNREACHABLE]),
            Self::UnhealthyHost(host) => (host, &[Code::AGENT_UNHEALTHY]),
        }
    }
}

/// A period in which an object has a problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    pub problem: Problem,
    pub start: Time,
    pub end: Option<Time>,
    /// When its cause was recorded.
    pub changed_at: Time,
    /// How often in a row the problem has returned soon after its end.
    pub recurrences: u32,
}

impl Code {
    /// Returns the [`Problem::key`] of an object's problem.
    pub fn key(self, object: &str) -> Arc<str> {
        key(self.name, object)
    }

    /// Describes an object's problem. A service or job owns its own problems.
    pub fn of(self, object: &str, cause: &str) -> Problem {
        Problem {
            code: self.name.into(),
            kind: self.kind.into(),
            object: object.into(),
            owner: matches!(self.kind, "service" | "job").then(|| object.into()),
            host: (self.kind == "host").then(|| object.into()),
            cause: cause.into(),
            peers: Vec::new(),
            link: None,
            shortage: None,
        }
    }
}

fn key(code: &str, object: &str) -> Arc<str> {
    format!("{code} {object}").into()
}

impl Problem {
    /// Identifies it by its code and its object.
    pub fn key(&self) -> Arc<str> {
        key(&self.code, &self.object)
    }

    /// Returns the name of the code of what its service waits for.
    pub fn wait(&self) -> Option<&str> {
        self.shortage.as_ref()?.wait.as_deref()
    }

    /// Assigns it to a service or group. The root group owns nothing.
    #[must_use]
    pub fn owned_by(self, path: &str) -> Self {
        let path = path.trim_matches('/');
        Self { owner: (!path.is_empty()).then(|| format!("/{path}").into()), ..self }
    }

    /// Returns the namespace that its owner's name selects.
    pub fn namespace(&self) -> Option<&str> {
        let owner = self.owner.as_deref()?;
        if owner.starts_with('/') { Some(prefix_of(owner)) } else { prefix_of_job(owner) }
    }
}
