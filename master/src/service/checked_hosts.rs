//! The inputs of the previous check of the hosts' reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use backup::version::Requirement;
use imbl::OrdMap;
use platform_state::conditions::Condition;
use statemachine::AgentId;
use statemachine::agent::Agent;

/// What the previous check has seen. An agent without problems is checked again only after a change that concerns it.
#[derive(Debug, Default)]
pub(crate) struct CheckedHosts(pub(super) Mutex<Checked>);

#[derive(Debug, Default)]
pub(super) struct Checked {
    pub(super) settings: Settings,
    pub(super) ingress_hosts: Arc<BTreeMap<String, bool>>,
    pub(super) agents: OrdMap<AgentId, Arc<Agent>>,
    pub(super) open: Arc<BTreeMap<Arc<str>, Arc<Condition>>>,
    /// The agents that every check includes.
    pub(super) watched: BTreeSet<AgentId>,
}

/// Everything that can give all agents a problem at once.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Settings {
    pub(super) has_network: bool,
    pub(super) ships_logs: bool,
    pub(super) log_headers_error: Option<String>,
    pub(super) restic: Option<Requirements>,
    pub(super) is_restored: bool,
}

/// Every host needs restic, and the repository can require a release of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Requirements(pub(super) Option<Requirement>);
