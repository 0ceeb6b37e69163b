//! The agents that a simulation adds and removes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use statemachine::agent::{AgentRegistered, Description};
use statemachine::quota::Amounts;
use statemachine::resources::{Name, Ranges, Resource, Value};
use statemachine::{AgentId, Capabilities, Session};

/// The ports that an agent offers by default.
const PORTS: (u64, u64) = (31_000, 32_000);

/// The agents of a period.
pub(super) type Recorded<'a> = BTreeMap<AgentId, &'a Description>;

#[derive(Debug)]
pub(super) struct Fleet {
    pub(super) gone: Vec<AgentId>,
    /// The first number that no real agent has. The scheduler's searches depend on numbers without large gaps.
    pub(super) first_free: u32,
    pub(super) added: Vec<AgentRegistered>,
}

impl Fleet {
    /// Adds an agent with the resources and attributes of another.
    pub(super) fn add_copy(&mut self, original: &Description) {
        let name: Arc<str> = format!("added-{}", self.added.len() + 1).into();
        self.added.push(AgentRegistered {
            id: AgentId(self.first_free.saturating_add(self.added.len() as u32)),
            description: Arc::new(Description {
                hostname: name.clone(),
                address: name,
                ..original.clone()
            }),
            session: Session(0),
            total: None,
            process: None,
        });
    }

    /// Adds an agent without attributes, which supports and allows what the newest recorded one does.
    pub(super) fn add(&mut self, amounts: &Amounts, recorded: &Recorded<'_>) {
        let resource = |(name, value)| Resource {
            name,
            value,
            reservations: Arc::default(),
            disk: None,
            provider: None,
            shared: false,
            revocable: false,
        };
        let scalars = amounts.iter().map(|(name, amount)| (name.clone(), Value::Scalar(*amount)));
        let ports = (!amounts.contains_key(&Name::Ports))
            .then(|| (Name::Ports, Value::Ranges(Ranges::new([PORTS]))));
        let newest = recorded.values().rfind(|description| !description.is_apache_mesos());
        self.add_copy(&Description {
            hostname: "".into(),
            address: "".into(),
            version: "".into(),
            capabilities: newest
                .map_or_else(Capabilities::default, |description| description.capabilities),
            resources: scalars.chain(ports).map(resource).collect(),
            attributes: Vec::new(),
            domain: None,
            speaks_tls: false,
            tells_stops: false,
            payload: Bytes::default(),
        });
    }
}
