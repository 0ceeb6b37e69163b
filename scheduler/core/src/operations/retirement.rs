//! Removes a host for good: once other hosts have its pushed images, and it has no data that the request has not named.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::nodes::{self, Authority, Role};
use statemachine::AgentId;
use statemachine::agent::{Agent, MarkGone};

use super::driver::{Action, Context, Driver, Move, Next};
use super::host::data::{check_named, is_reachable, only_copies};
use super::host::images;
use super::host::inspection::{Inspection, Progress};
use super::request::{Admitted, Earlier};
use super::wait::{Done, Wait};
use crate::host::View;
use crate::model::State;
use crate::model::operations::{
    Effect, HostData, ImageCopies, Plan, RetiredHost, Retirement, RetirementStage, Target, Verdict,
    Work,
};
use crate::services::Rejection;

/// How long a master may take to leave the quorum.
const QUORUM_TIMEOUT_MS: u64 = 120_000;

fn has_tasks(view: View<'_>, agent: &Agent) -> bool {
    view.cluster.tasks_holding(agent).next().is_some()
}

impl Retirement {
    /// Runs the checks of its admission, which need no feature level.
    pub fn check(&self, state: &State, view: View<'_>) -> Result<(), Rejection> {
        self.admit(state, view).map(drop)
    }

    fn agents<'a>(&self, view: View<'a>) -> Vec<&'a Agent> {
        let all = view.cluster.agents.values().map(AsRef::as_ref);
        all.filter(|agent| self.host.includes(agent)).collect()
    }

    fn agent_ids(&self, view: View<'_>) -> Vec<AgentId> {
        self.agents(view).iter().map(|agent| agent.id).collect()
    }

    fn inspection<'a>(&'a self, agents: &'a [AgentId]) -> Inspection<'a> {
        Inspection { agents, discarded: &self.discarded, requests: self.inspections }
    }

    fn is_master(&self, state: &State) -> bool {
        matches!(&self.host, RetiredHost::Node(name)
            if state.platform.nodes.node(name).is_some_and(|node| node.role == Role::Master))
    }

    fn target(&self, state: &State, view: View<'_>) -> Result<Target, Rejection> {
        let (nodes, cluster) = (&state.platform.nodes, view.cluster);
        match &self.host {
            RetiredHost::Agent(id) => {
                let (name, known) = (cluster.agent_text(*id), cluster.agents.get(id));
                let hostname = match known {
                    Some(agent) => agent.description.hostname.clone(),
                    None if cluster.gone_agents.contains_key(id) => name.into(),
                    None => return Err(Rejection::NotFound(format!("agent {name}"))),
                };
                Ok(Target::Agent { id: *id, hostname })
            }
            RetiredHost::Node(name) if nodes.node(name).is_none() => {
                Err(Rejection::NotFound(format!("node '{name}'")))
            }
            RetiredHost::Node(name) => {
                let masters = nodes.nodes().filter(|(_, node)| node.role == Role::Master);
                if self.is_master(state) && masters.count() == 1 {
                    let cause = format!("'{name}' is the only master; join another first");
                    return Err(Rejection::Conflict(cause));
                }
                Ok(Target::Node(name.clone()))
            }
        }
    }

    fn check_tasks(&self, view: View<'_>) -> Result<(), Rejection> {
        let mut guarded = self.agents(view).into_iter().filter(|_| !self.force);
        let Some(agent) = guarded.find(|agent| has_tasks(view, agent)) else { return Ok(()) };
        let name = &agent.description.hostname;
        let volumes = agent.total.iter().filter(|own| own.volume_id().is_some()).count();
        let remedy = if agent.connection.is_connected() {
            format!(
                "run `mesolith node drain --wait {name}` first, or pass --force to kill the tasks"
            )
        } else {
            "its agent is disconnected and cannot be drained; start it, or pass --force to lose them".to_owned()
        };
        Err(Rejection::Conflict(format!(
            "node '{name}' has {} tasks and {volumes} persistent volumes; {remedy}",
            agent.tasks.len()
        )))
    }

    /// Returns the data that is lost with the host, unless the request may not give it up.
    fn losses(&self, state: &State, view: View<'_>) -> Result<BTreeSet<HostData>, Rejection> {
        let mut all = BTreeSet::new();
        for agent in self.agent_ids(view) {
            let (lost, is_lost) =
                (only_copies(state, view, agent), !is_reachable(state, view, agent));
            if !(self.force && is_lost) {
                let remedy = if is_lost { ". If the host is lost, pass --force" } else { "" };
                check_named(&lost, &self.discarded)
                    .map_err(|cause| Rejection::Conflict(format!("{cause}{remedy}")))?;
            }
            all.extend(lost);
        }
        Ok(all)
    }

    /// Rejects the loss of data that the plan has not announced.
    fn check_plan(&self, context: Context<'_>) -> Result<(), Rejection> {
        let mut lost = self.losses(context.state, context.view)?.into_iter().map(Effect::DataLost);
        let Some(effect) = lost.find(|own| !context.operation.plan.effects.contains(own)) else {
            return Ok(());
        };
        Err(Rejection::Conflict(format!(
            "the host has changed, and its plan did not say that {effect}; repeat the command"
        )))
    }

    fn image_waits(&self, context: Context<'_>) -> Result<Vec<Wait>, Rejection> {
        let mut waits = Vec::new();
        for agent in self.agents(context.view).into_iter().filter(|_| self.keeps_images()) {
            let copies = images::copies(context, agent);
            let is_lost = !is_reachable(context.state, context.view, agent.id)
                || copies == Some(ImageCopies::Unreachable);
            if !(self.force && is_lost) {
                waits.extend(images::wait(agent, copies).map_err(Rejection::Conflict)?);
            }
        }
        Ok(waits)
    }

    /// Returns the last step. `next` is the CA that replaces the one whose key the node's master knows.
    pub(super) fn finish(
        &self,
        context: Context<'_>,
        next: Option<Authority>,
    ) -> Result<Move, Rejection> {
        self.check_plan(context)?;
        let mut actions = Vec::new();
        if let RetiredHost::Node(name) = &self.host {
            actions.push(Action::platform(nodes::Command::RemoveNode { name: name.clone(), next }));
        }
        let agents = self.agent_ids(context.view).into_iter();
        actions.extend(agents.map(|agent| Action::cluster(MarkGone { agent })));
        Ok(Move { actions, next: Next::End(Verdict::Succeeded) })
    }

    fn prepare(&self, context: Context<'_>) -> Result<Option<Move>, Rejection> {
        let to = |work: Self, actions| Ok(Some(Move::to(Work::Retirement(work), actions)));
        if !self.image_waits(context)?.is_empty() {
            return Ok(None);
        }
        self.check_tasks(context.view)?;
        match self.inspection(&self.agent_ids(context.view)).progress(context) {
            Progress::Request(actions) => {
                to(Self { inspections: self.inspections + 1, ..self.clone() }, actions)
            }
            Progress::Pending => Ok(None),
            Progress::Passed if self.is_master(context.state) => {
                self.check_plan(context)?;
                to(Self { stage: RetirementStage::LeavingQuorum, ..self.clone() }, Vec::new())
            }
            Progress::Passed => self.finish(context, None).map(Some),
        }
    }
}

impl Driver for Retirement {
    fn kind(&self) -> &'static str {
        "retirement"
    }

    fn stage(&self) -> &'static str {
        match self.stage {
            RetirementStage::Preparing => "preparing",
            RetirementStage::LeavingQuorum => "leaving",
        }
    }

    fn admit(&self, state: &State, view: View<'_>) -> Result<Admitted, Rejection> {
        let (target, mut earlier) = (self.target(state, view)?, Earlier::Unaffected);
        for (operation, other) in state.operations.retirements() {
            let is_same = (other.force, &other.discarded) == (self.force, &self.discarded);
            let is_leaving = other.stage == RetirementStage::LeavingQuorum;
            if other.host == self.host && (is_same || is_leaving) {
                let (plan, work) =
                    (Arc::unwrap_or_clone(operation.plan.clone()), operation.work.clone());
                return Ok(Admitted {
                    target,
                    plan,
                    work,
                    earlier: Earlier::Joined(operation.number),
                });
            } else if other.host == self.host {
                earlier = Earlier::Superseded(vec![operation.number], Vec::new());
            } else if other.is_master(state) && self.is_master(state) {
                return Err(Rejection::Conflict(format!(
                    "operation {} is removing the master {}; wait for it, or cancel it",
                    operation.number, operation.target
                )));
            }
        }
        self.check_tasks(view)?;
        let mut lost = self.losses(state, view)?;
        lost.extend(self.inspection(&self.agent_ids(view)).given_up(state, view));
        let mut effects: Vec<Effect> = lost.into_iter().map(Effect::DataLost).collect();
        let kills = self.agents(view).iter().any(|agent| has_tasks(view, agent));
        effects.extend(kills.then_some(Effect::AllTasksKilled));
        effects.push(match self.host {
            RetiredHost::Agent(_) => Effect::AgentRemoved,
            RetiredHost::Node(_) => Effect::NodeRemoved,
        });
        effects.extend(self.is_master(state).then_some(Effect::MasterRemoved));
        Ok(Admitted {
            target,
            plan: Plan { effects },
            work: Work::Retirement(self.clone()),
            earlier,
        })
    }

    fn next(&self, context: Context<'_>) -> Result<Option<Move>, Rejection> {
        let Context { view, operation, .. } = context;
        match self.stage {
            RetirementStage::Preparing => self.prepare(context),
            RetirementStage::LeavingQuorum => {
                if view.now < view.timeout(operation.since, QUORUM_TIMEOUT_MS) {
                    return Ok(None);
                }
                let cause = "its master has not left the quorum in time; see `mesolith quorum show`, and repeat the command";
                Err(Rejection::Conflict(cause.into()))
            }
        }
    }

    fn waits(&self, context: Context<'_>) -> Vec<Wait> {
        if self.stage == RetirementStage::LeavingQuorum {
            return vec![Wait::Quorum];
        }
        let mut waits = self.image_waits(context).unwrap_or_default();
        waits.extend(self.inspection(&self.agent_ids(context.view)).waits(context));
        waits
    }

    fn done(&self, _: Context<'_>) -> Vec<Done> {
        Vec::new()
    }

    fn cancel(&self, _: Context<'_>) -> Result<Vec<Action>, Rejection> {
        match self.stage {
            RetirementStage::Preparing => Ok(Vec::new()),
            RetirementStage::LeavingQuorum => Err(Rejection::Conflict(
                "cannot cancel the operation: the node's master is already leaving the quorum"
                    .into(),
            )),
        }
    }
}
