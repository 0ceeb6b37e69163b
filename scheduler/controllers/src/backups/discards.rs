//! Has agents delete the kept copies that an operator has discarded.

use platform_state::restores::Command;

use super::context::{Context, HOUR_MS};
use super::orders::{AgentOrder, AgentStatus};

pub(super) fn advance(context: &mut Context<'_, '_>) {
    let (state, cluster) = (context.round.state, context.round.view.cluster);
    for (agent, copy) in state.platform.restores.discarded.iter().cloned() {
        let (name, order) = (format!("discard-{copy}"), AgentOrder::Discard { copy: copy.clone() });
        if !cluster.agents.contains_key(&agent)
            || matches!(context.assign(agent, name, HOUR_MS, order), Some(AgentStatus::Done(_)))
        {
            context.round.commit(Command::RecordCopyDeletion { agent, copy });
        }
    }
}
