//! The leader's requests that the successors of leases prepare their services.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::failover::Preparation;
use statemachine::{AgentId, Session, Time};

/// The latest request of each lease, by its name.
pub(super) type Requests = BTreeMap<Arc<str>, Request>;

#[derive(Debug)]
pub(super) struct Request {
    pub(super) subject: (AgentId, Session, Time),
    pub(super) sent_at: Time,
    pub(super) verdict: Option<Preparation>,
}
