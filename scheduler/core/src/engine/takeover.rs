//! Decides the switch from Apache Mesos and back, and applies the imported marks to agents as they register.

use statemachine::agent::{Deactivate, DrainAgent, MarkGone};
use statemachine::{AgentId, Command, Reason, Rejection, Status, TaskId, TaskState};

use super::{Scheduler, Step};
use crate::event::Event;
use crate::host::Host;
use crate::model::{ImportedAgents, Mark};

/// A switch in either direction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Switch {
    TakeOver(ImportedAgents),
    HandBack,
}

impl Switch {
    /// Returns the name that the journal records as the cause.
    pub fn name(&self) -> &'static str {
        match self {
            Self::TakeOver(_) => "TakeOverCluster",
            Self::HandBack => "HandBackCluster",
        }
    }
}

impl Scheduler {
    /// Records a switch, unless the latest one had the same direction.
    pub fn switch(&mut self, host: &mut dyn Host, switch: Switch) {
        let is_handed_back = self.state.takeover.as_ref().map(|it| it.is_handed_back);
        let event = match (switch, is_handed_back) {
            (Switch::TakeOver(_), Some(false)) | (Switch::HandBack, Some(true)) => return,
            (Switch::TakeOver(agents), _) => Event::ClusterTakenOver { agents },
            (Switch::HandBack, _) => Event::ClusterHandedBack {},
        };
        let mut step = Step { scheduler: self, host };
        step.record(&event);
        step.apply_marks();
    }

    /// Rejects an agent that was marked gone in Mesos.
    pub(super) fn reject_gone(&self, command: &Command) -> Result<(), Rejection> {
        match (command, &self.state.takeover) {
            (Command::AdmitAgent(admit), Some(takeover))
                if takeover.agents.marks.get(&admit.wire_id) == Some(&Mark::Gone) =>
            {
                Err(Rejection::AgentGone(admit.wire_id.clone()))
            }
            _ => Ok(()),
        }
    }

    /// Notes the new agents that have a mark.
    pub(super) fn observe_arrivals(
        &mut self,
        cluster: &statemachine::State,
        events: &[statemachine::Event],
    ) {
        let Some(takeover) = &self.state.takeover else { return };
        self.has_marked_agents |= events.iter().any(|event| {
            matches!(event, statemachine::Event::AgentRegistered(it)
                if takeover.agents.marks.contains_key(&*cluster.agent_text(it.id)))
        });
    }
}

impl Step<'_> {
    /// Applies the marks of registered agents. It runs before the allocation, so such an agent is never offered.
    pub(super) fn apply_marks(&mut self) {
        self.scheduler.has_marked_agents = false;
        let Some(takeover) = self.scheduler.state.takeover.clone() else { return };
        for (agent_id, mark) in takeover.agents.marks {
            let cluster = self.host.view().cluster;
            let agent = cluster.parse_agent(&agent_id).filter(|id| cluster.agents.contains_key(id));
            if let Some(agent) = agent {
                self.apply_mark(agent, mark);
                self.record(&Event::AgentMarkApplied { agent_id });
            }
        }
    }

    /// Deactivates a Mesos agent that has dropped a launch, because it continues a drain that a Mesos master began.
    /// No message cancels that drain, and the agent reports it in no other way.
    pub(super) fn follow_mesos_drain(&mut self, task: &TaskId, status: &Status) {
        if status.state == TaskState::Killed || status.reason != Some(Reason::AGENT_DRAINING) {
            return;
        }
        let cluster = self.host.view().cluster;
        let agent = self
            .scheduler
            .state
            .task(cluster, task)
            .and_then(|task| cluster.agents.get(&task.agent));
        if let Some(agent) =
            agent.filter(|it| it.description.is_apache_mesos() && it.is_active()).map(|it| it.id)
        {
            self.send(Deactivate { agent });
        }
    }

    fn apply_mark(&mut self, agent: AgentId, mark: Mark) {
        match mark {
            Mark::Gone => self.send(MarkGone { agent }),
            Mark::Deactivated => self.send(Deactivate { agent }),
            Mark::Drained { max_grace_ns, mark_gone } => {
                // An agent with a maintenance window cannot be drained.
                if self.call(DrainAgent { agent, max_grace_ns, mark_gone }).is_err() {
                    self.send(Deactivate { agent });
                }
            }
        }
    }
}
