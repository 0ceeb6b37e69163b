//! The `unhealthy-agents` endpoint: the agents that cannot run tasks.

use std::sync::Arc;

use scheduler_core::model::Fault;
use serde::Serialize;
use serde_json::{Value, json};
use statemachine::{AgentId, State};

use crate::frame::Frame;

/// An agent that cannot run tasks, as the API lists it.
#[derive(Debug, Serialize)]
pub struct UnhealthyAgent {
    pub agent_id: String,
    pub hostname: String,
    pub cause: String,
    pub message: String,
}

impl UnhealthyAgent {
    /// Lists the connected agents among those with a fault.
    pub fn list<'a>(
        state: &State,
        faults: impl IntoIterator<Item = (&'a AgentId, &'a Arc<Fault>)>,
    ) -> Vec<Self> {
        let describe = |(id, fault): (&AgentId, &Arc<Fault>)| {
            let agent = state.agents.get(id).filter(|it| it.connection.is_connected())?;
            Some(Self {
                agent_id: state.agent_text(*id),
                hostname: agent.description.hostname.to_string(),
                cause: fault.cause.to_string(),
                message: fault.message.to_string(),
            })
        };
        faults.into_iter().filter_map(describe).collect()
    }
}

pub(crate) fn list(frame: &Frame) -> Value {
    json!({"agents": UnhealthyAgent::list(&frame.state, &frame.scheduler.faults)})
}
