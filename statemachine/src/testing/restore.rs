//! Simulates a restore from backup, and agents that reconnect with newer state.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::World;
use crate::adoption::{AdmitAgent, FrameworkInventory, Inventory, TaskInventory};
use crate::agent::{ExecutorReport, TaskReport};
use crate::cluster::{FeatureLevel, RaiseFeatureLevel};
use crate::task::NewExecutor;
use crate::{AgentId, EventNumber, FrameworkId, Reason, State, Status, TaskState};

/// A restore that has happened.
#[derive(Debug)]
pub struct Restore {
    /// The state just before the restore, which the agents still reflect.
    pub lost: State,
    /// The backup's last event.
    pub term_start: EventNumber,
}

impl World {
    /// Creates a cluster at the latest feature level.
    pub fn at_latest_level() -> Self {
        let mut world = Self::new();
        world.must(RaiseFeatureLevel { level: FeatureLevel::LATEST });
        world
    }

    /// Replaces the state with `backup` one second later, and elects a leader.
    pub fn restore(&mut self, backup: &State) -> Restore {
        let lost = std::mem::replace(&mut self.state, backup.clone());
        self.replica = backup.clone();
        self.now = self.now.after_ms(1000);
        self.lead(backup.cluster.term + 1);
        self.sent();
        Restore { lost, term_start: backup.cluster.events }
    }
}

impl Restore {
    /// Returns the registration, with inventory, of an agent of the lost state.
    pub fn hello(&self, world: &mut World, id: AgentId) -> AdmitAgent {
        let (agent, inventory) = (&self.lost.agents[&id], self.inventory(id));
        let mut register = world.hello(None, "");
        register.description.clone_from(&agent.description);
        register.last_launch = self.lost.cluster.events;
        for (framework, reported) in &inventory.frameworks {
            register.running.insert(framework.clone());
            for (task, it) in &reported.tasks {
                let (framework, task) = (framework.clone(), task.clone());
                register.tasks.push(TaskReport { framework, task, state: it.state() });
            }
            for executor in reported.executors.keys().cloned() {
                register.executors.push(ExecutorReport { framework: framework.clone(), executor });
            }
        }
        AdmitAgent {
            register: Box::new(register),
            wire_id: self.lost.agent_text(id).into(),
            position: self.lost.cluster.events,
            fencing_token: self.lost.cluster.fencing_token(),
            inventory: Some(inventory),
            term_start: self.term_start,
        }
    }

    fn inventory(&self, id: AgentId) -> Inventory {
        let (lost, agent) = (&self.lost, &self.lost.agents[&id]);
        let mut inventory = Inventory { resources: agent.firm(), ..Inventory::default() };
        let tasks = agent.tasks.iter().map(|key| &lost.tasks[key]);
        for task in tasks.filter(|task| task.state != TaskState::Unreachable) {
            let status = Status::by_master(task.state, Reason(0), "reported", lost.cluster.now);
            let reported = TaskInventory {
                role: task.role.clone(),
                resources: task.resources.clone(),
                executor: task.executor.clone(),
                grouped: task.grouped,
                status: Some(Arc::new(status)),
                payload: task.payload.clone(),
            };
            self.entry(&mut inventory, task.key.framework)
                .tasks
                .insert(task.key.task.clone(), reported);
        }
        for it in lost.executors_on(id) {
            let new = NewExecutor { resources: it.resources.clone(), payload: it.payload.clone() };
            let executors = &mut self.entry(&mut inventory, it.key.framework).executors;
            executors.insert(it.key.executor.clone(), (it.role.clone(), new));
        }
        inventory
    }

    fn entry<'a>(
        &self,
        inventory: &'a mut Inventory,
        id: FrameworkId,
    ) -> &'a mut FrameworkInventory {
        let framework = &self.lost.frameworks[&id];
        inventory.frameworks.entry(framework.wire_id.clone()).or_insert_with(|| {
            FrameworkInventory {
                description: framework.description.clone(),
                executors: BTreeMap::new(),
                tasks: BTreeMap::new(),
            }
        })
    }
}
