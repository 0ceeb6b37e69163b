//! Tries the adoption of every agent of a running Mesos cluster, on a scratch state.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::Arc;

use clap::{Args, FromArgMatches};
use libprocess::Pid;
use libprocess::agent::{Request, decode};
use libprocess::messages::Encoded;
use libprocess::messages::agent::ReregisterSlave;
use protocol::v1::master::response::GetState;
use protocol::v1::master::response::get_agents::Agent;
use protocol::v1::{AgentInfo, ExecutorInfo, FrameworkInfo, Resource, Task};
use statemachine::cluster::{FeatureLevel, Lead, RaiseFeatureLevel};
use statemachine::{Command, EventNumber, LeaderSettings, Rejection, Session, State, Time};

use super::{admission, report};
use crate::config::Flags;
use crate::wire::convert;

/// Returns the id of each agent in a Mesos master's `GET_STATE` that a master with `--accept-mesos-agents` would reject,
/// with the reason. It runs that master's code on the registration that the agent would send. Fault domains and
/// authentication depend on flags, and are not checked.
pub fn rejected_mesos_agents(mesos: &GetState) -> Vec<(String, String)> {
    let mut workloads = BTreeMap::<&str, (Vec<Task>, Vec<ExecutorInfo>)>::new();
    for task in mesos.get_tasks.iter().flat_map(|it| &it.tasks) {
        workloads.entry(&task.agent_id.value).or_default().0.push(task.clone());
    }
    for it in mesos.get_executors.iter().flat_map(|it| &it.executors) {
        workloads.entry(&it.agent_id.value).or_default().1.push(it.executor_info.clone());
    }
    let frameworks = mesos.get_frameworks.iter().flat_map(|it| &it.frameworks);
    let frameworks: BTreeMap<&str, &FrameworkInfo> = frameworks
        .filter_map(|it| Some((it.framework_info.id.as_ref()?.value.as_str(), &it.framework_info)))
        .collect();
    let (mut trial, mut rejected) = (Trial::new(), Vec::new());
    for agent in mesos.get_agents.iter().flat_map(|it| &it.agents) {
        let id = agent.agent_info.id.clone().unwrap_or_default().value;
        let workload = workloads.remove(id.as_str()).unwrap_or_default();
        let result = match &mut trial {
            Ok(trial) => trial.adopt(agent, workload, &frameworks).map_err(|it| it.to_string()),
            Err(error) => Err(error.to_string()),
        };
        rejected.extend(result.err().map(|reason| (id, reason)));
    }
    rejected
}

/// A cluster with default flags that has only the agents adopted so far.
struct Trial {
    config: Flags,
    settings: Arc<LeaderSettings>,
    state: State,
    sessions: u64,
}

impl Trial {
    fn new() -> Result<Self, Box<dyn Error>> {
        let flags = Flags::augment_args(clap::Command::new("master")).mut_args(|it| it.env(None));
        let config =
            Flags::from_arg_matches(&flags.try_get_matches_from(["master", "--work-dir=unused"])?)?;
        let settings = Arc::default();
        let mut trial = Self { config, settings, state: State::default(), sessions: 0 };
        trial.decide(&Lead { term: 1, leader: 1, cluster: "trial".into(), public: None }.into())?;
        trial.decide(&RaiseFeatureLevel { level: FeatureLevel::LATEST }.into())?;
        Ok(trial)
    }

    fn decide(&mut self, command: &Command) -> Result<(), Rejection> {
        self.settings.decide(&mut self.state, Time(1), 0, None, command).map(drop)
    }

    fn adopt(
        &mut self,
        agent: &Agent,
        workload: (Vec<Task>, Vec<ExecutorInfo>),
        frameworks: &BTreeMap<&str, &FrameworkInfo>,
    ) -> Result<(), Box<dyn Error>> {
        let Encoded { name, body } = registration(agent, workload, frameworks)?.into();
        if body.len() > report::MESSAGE_BYTES_MAX {
            return Err(format!(
                "its registration has {} bytes: {}",
                body.len(),
                report::too_large()
            )
            .into());
        }
        let Request::Register(message) = decode(name, &body)? else { return Ok(()) };
        let pid: Pid = agent.pid().parse()?;
        let hello = report::hello(*message, &pid, false)?;
        self.sessions += 1;
        let register =
            convert::agent::read(&self.state, &self.config, &hello, Session(self.sessions))?;
        let command = convert::agent::command(&self.state, &hello, register)?;
        let command = admission::plan(command, &self.state, EventNumber(0))?;
        Ok(self.decide(&command)?)
    }
}

/// Rebuilds an agent's registration from its master's record of it.
fn registration(
    agent: &Agent,
    (tasks, executors): (Vec<Task>, Vec<ExecutorInfo>),
    frameworks: &BTreeMap<&str, &FrameworkInfo>,
) -> Result<ReregisterSlave, Box<dyn Error>> {
    let of_executors = executors.iter().filter_map(|it| it.framework_id.as_ref());
    let ids = tasks.iter().map(|it| &it.framework_id).chain(of_executors);
    let ids: BTreeSet<&str> = ids.map(|it| it.value.as_str()).collect();
    let frameworks =
        ids.into_iter().filter_map(|id| frameworks.get(id).copied().cloned()).collect();
    let own = agent.total_resources.iter().filter(|it| it.provider_id.is_none());
    let total = convert::resources::read(&own.cloned().collect::<Vec<Resource>>())?;
    Ok(ReregisterSlave {
        info: AgentInfo { domain: None, ..agent.agent_info.clone() },
        tasks,
        executors,
        version: Some(agent.version.clone()),
        checkpointed_resources: convert::resources::write(&admission::checkpointed(&total), None),
        frameworks,
        capabilities: agent.capabilities.clone(),
        resource_version: None,
    })
}
