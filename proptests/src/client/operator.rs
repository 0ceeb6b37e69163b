//! A simulated operator that makes temporary changes and reverts them. It reads committed state and
//! retries lost calls.

use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::agent::{Agent, Deactivate, DrainAgent, MarkGone, Reactivate};
use statemachine::cluster::Weigh;
use statemachine::framework::Teardown;
use statemachine::maintenance::{
    Machine, Mode, StartMaintenance, StopMaintenance, Unavailability, UpdateSchedule, Window,
};
use statemachine::quota::{Before, Quota, SetQuotas};
use statemachine::resources::{Name, Scalar};
use statemachine::{AgentId, Command, Role, State};

use super::Scheduler;
use crate::cluster::Node;
use crate::environment::Environment;
use crate::plan::Action;
use crate::sim_event::{OPERATOR, Request, SimEvent};

/// The interval between two checks of the cluster.
const TICK_MS: u64 = 500;
/// The longest failover timeout that ends within a run.
const AWAITED_FAILOVER_MS_MAX: u64 = 60_000;
/// Roles that get quotas and weights: some of the schedulers' roles, and a parent role.
const ROLES: [&str; 6] = ["*", "eng", "eng/web", "eng/batch", "ops", "keep"];

/// The operator. It reverts any setting that it has no record of.
#[derive(Debug, Default)]
pub struct Operator {
    agents: BTreeMap<AgentId, u64>,
    roles: BTreeMap<Role, u64>,
    /// When each machine goes down and comes up again.
    machines: BTreeMap<Machine, (u64, u64)>,
}

impl Operator {
    /// Applies a plan's action to one of the existing agents or roles.
    pub fn act(&mut self, action: Action, leader: Option<Node>, env: &mut Environment) {
        let command = match action {
            Action::SetQuota { pick, guaranteed, limited, force, for_ms } => {
                let role = Role::from(ROLES[usize::from(pick) % ROLES.len()]);
                self.roles.insert(role.clone(), env.now + for_ms);
                let cpus = |count: u8| (Name::Cpus, Scalar(i64::from(count) * 1000));
                let guarantees = (guaranteed > 0).then(|| cpus(guaranteed));
                let quota = Quota {
                    guarantees: guarantees.into_iter().collect(),
                    limits: limited.map(cpus).into_iter().collect(),
                };
                let quotas = vec![(role, quota)];
                Some(SetQuotas { quotas, force, before: Before::Any }.into())
            }
            Action::WeighRole { pick, weight } => {
                let role = Role::from(ROLES[usize::from(pick) % ROLES.len()]);
                Some(Weigh { weights: vec![(role, u64::from(weight) * 1000)] }.into())
            }
            _ => self.agent_command(action, env),
        };
        if let Some(command) = command {
            submit(command, leader, env);
        }
    }

    fn agent_command(&mut self, action: Action, env: &Environment) -> Option<Command> {
        let (Action::DrainAgent { pick, .. }
        | Action::DeactivateAgent { pick, .. }
        | Action::MarkAgentGone { pick }
        | Action::MaintainMachine { pick, .. }) = action
        else {
            return None;
        };
        let state = env.oracle.state();
        let agents: Vec<_> = state.agents.values().collect();
        let agent = agents.get(usize::from(pick) % agents.len().max(1))?;
        let (id, now) = (agent.id, env.now);
        Some(match action {
            Action::DrainAgent { mark_gone, for_ms, .. } => {
                self.agents.insert(id, now + for_ms);
                DrainAgent { agent: id, max_grace_ns: None, mark_gone }.into()
            }
            Action::DeactivateAgent { for_ms, .. } => {
                self.agents.insert(id, now + for_ms);
                Deactivate { agent: id }.into()
            }
            Action::MaintainMachine { notice_ms, for_ms, .. } => {
                let down = now + notice_ms;
                self.machines.insert(agent.machine(), (down, down + for_ms));
                schedule(state, Some(agent.machine()), None)
            }
            _ => MarkGone { agent: id }.into(),
        })
    }

    /// Checks the cluster: brings machines down on schedule and reverts expired changes, or all changes once the faults
    /// have healed.
    pub fn tick(&mut self, leader: Option<Node>, env: &mut Environment) {
        env.after(TICK_MS, SimEvent::Operate);
        let now = env.now;
        let has_expired =
            |until: Option<&u64>| env.healed || until.is_none_or(|until| *until <= now);
        let state = env.oracle.state();
        let mut commands: Vec<Command> = Vec::new();
        for agent in state.agents.values().filter(|agent| agent.deactivated) {
            if has_expired(self.agents.get(&agent.id)) {
                commands.push(Reactivate { agent: agent.id }.into());
            }
        }
        // An agent that unregistered while no master led still has tasks. Its successor on the same host shows that
        // it is gone.
        let is_succeeded = |agent: &&Arc<Agent>| {
            let is_at = |it: &Arc<Agent>| it.description.hostname == agent.description.hostname;
            state.agents.values().any(|it| it.unreachable_since.is_none() && is_at(it))
        };
        let unreachable = state.agents.values().filter(|agent| agent.unreachable_since.is_some());
        for agent in unreachable.filter(|_| env.healed).filter(is_succeeded) {
            commands.push(MarkGone { agent: agent.id }.into());
        }
        for role in state.quotas.keys().filter(|role| has_expired(self.roles.get(*role))) {
            let quotas = vec![(role.clone(), Quota::default())];
            commands.push(SetQuotas { quotas, force: true, before: Before::Any }.into());
        }
        for (machine, (mode, _)) in &state.maintenance.machines {
            let times = self.machines.get(machine);
            let machines = vec![machine.clone()];
            match mode {
                Mode::Down if has_expired(times.map(|times| &times.1)) => {
                    commands.push(StopMaintenance { machines }.into());
                }
                Mode::Draining if has_expired(times.map(|times| &times.1)) => {
                    commands.push(schedule(state, None, Some(machine)));
                }
                Mode::Draining if has_expired(times.map(|times| &times.0)) => {
                    commands.push(StartMaintenance { machines }.into());
                }
                Mode::Down | Mode::Draining => {}
            }
        }
        for command in commands {
            submit(command, leader, env);
        }
    }
}

/// Builds the schedule with one machine added or removed.
/// Repeats the teardowns that a restore has lost, as the manual says, unless the framework soon expires by itself.
pub(crate) fn repeat_teardowns(
    schedulers: &[Scheduler],
    leader: Option<Node>,
    env: &mut Environment,
) {
    let state = env.oracle.state().clone();
    for framework in state.frameworks.values().filter(|it| !it.connection.is_connected()) {
        if env.oracle.workloads.restores > 0
            && framework.description.failover_timeout_ms > AWAITED_FAILOVER_MS_MAX
            && !env.oracle.is_builtin(&state, framework.id)
            && !schedulers.iter().any(|it| it.owns(&framework.wire_id))
        {
            submit(Teardown { framework: framework.id }.into(), leader, env);
        }
    }
}

fn schedule(state: &State, added: Option<Machine>, removed: Option<&Machine>) -> Command {
    let kept = state.maintenance.machines.keys().filter(|machine| Some(*machine) != removed);
    let machines: std::collections::BTreeSet<Machine> = kept.cloned().chain(added).collect();
    let window = |machine: Machine| Window {
        machines: vec![machine],
        unavailability: Unavailability { start_ns: 0, duration_ns: None },
    };
    UpdateSchedule { windows: machines.into_iter().map(window).collect() }.into()
}

/// Sends a command to the leader, if there is one, on an independent connection.
fn submit(command: Command, leader: Option<Node>, env: &mut Environment) {
    let Some(master) = leader else { return };
    env.note(format_args!("the operator asks master {master}: {}", command.name()));
    env.oracle.operated(&command);
    if env.healed || !env.rng.chance(100) {
        let delay_ms = env.delay_ms();
        let request = Request { session: OPERATOR, command, call: None };
        env.after(delay_ms, SimEvent::Ask { master, request: Box::new(request) });
    }
}
