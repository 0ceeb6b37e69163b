//! Marks a drained agent gone, unless its tasks have left data while they stopped.

use statemachine::agent::{DrainAgent, DrainWithConsent, MarkGone};

use crate::model::operations::{Drain, Verdict};
use crate::operations::driver::{Action, Context, Move, Next};
use crate::operations::host::data::{check_named, only_copies};
use crate::services::Rejection;

impl Drain {
    fn check_data(&self, Context { state, view, .. }: Context<'_>) -> Result<(), String> {
        check_named(&only_copies(state, view, self.agent), &self.discarded)
            .map_err(|cause| format!("the agent is not marked gone, because {cause}"))
    }

    /// Returns whether `DRAIN_AGENT` must mark the agent gone, so that the tasks of frameworks end as they do in Mesos. That
    /// happens without a further check, so it must not wait for the tasks of services and jobs alone.
    pub(super) fn delegates_removal(&self, Context { state, view, .. }: Context<'_>) -> bool {
        let agent = view.cluster.agents.get(&self.agent).filter(|_| self.options.mark_gone);
        let keys = agent.into_iter().flat_map(|agent| &agent.tasks);
        let (own, foreign): (Vec<_>, Vec<_>) = keys
            .filter_map(|key| view.cluster.tasks.get(key))
            .partition(|task| Some(task.key.framework) == state.framework);
        foreign.iter().any(|task| own.is_empty() || !task.state.is_terminal())
    }

    /// Takes the removal back from `DRAIN_AGENT` once the frameworks no longer need that, or the agent has gained data.
    pub(super) fn resume_removal(&self, context: Context<'_>) -> Option<Move> {
        (!self.delegates_removal(context) || self.check_data(context).is_err()).then(|| {
            let command = DrainAgent { mark_gone: false, ..self.command() };
            self.to(self.stage, vec![Action::cluster(DrainWithConsent(command))])
        })
    }

    /// Returns the last step of a drain that removes its agent.
    pub(super) fn remove(&self, context: Context<'_>) -> Result<Move, Rejection> {
        self.check_data(context).map_err(Rejection::Conflict)?;
        let actions = vec![Action::cluster(MarkGone { agent: self.agent })];
        Ok(Move { actions, next: Next::End(Verdict::Succeeded) })
    }
}
