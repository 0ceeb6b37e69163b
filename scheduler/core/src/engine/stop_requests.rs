//! What the leader remembers about the members that it has asked to stop.

use std::collections::BTreeMap;

use statemachine::{AgentId, TaskId, Time};

use crate::model::{Path, Refusal};

/// The inquiries about the tasks of each service.
pub(super) type Consents = BTreeMap<Path, BTreeMap<TaskId, Request>>;

#[derive(Debug)]
pub(super) struct Request {
    pub(super) agent: AgentId,
    pub(super) sent_at: Time,
    /// When the latest response arrived, or else when the first inquiry was sent.
    pub(super) updated_at: Time,
    pub(super) response: Response,
    /// Whether `updated_at` has yet to be set for a response.
    pub(super) is_new: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Response {
    Awaited,
    Consent,
    Refusal(Refusal),
}
