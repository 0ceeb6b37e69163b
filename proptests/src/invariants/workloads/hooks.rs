//! Passes the events of hosts, operators and the journal to the checks of workloads.

use scheduler_core::Event;
use statemachine::Command;

use super::process::{Process, Start};
use super::{States, capacity, discovery, secrets};
use crate::client::definition::ROLE;
use crate::invariants::{Oracle, require};
use crate::network::Network;

impl Oracle {
    /// Checks a process that starts.
    pub fn started(&mut self, task: &str, start: Start, now: u64) {
        let (cluster, all) = (self.agreement.state(), &mut self.workloads);
        let mut process = Process::new(task, start);
        let fetched =
            secrets::fetch(&process, States { cluster, scheduler: self.services.state() });
        let largest = all.largest.get(&process.start.program.workload).copied().unwrap_or_default();
        let record = process.record(cluster);
        if record.is_some() {
            all.updates.started(&process.start.program);
        }
        let findings = [
            fetched.map(|it| process.secret = it),
            all.data.alone(&process, record.is_none(), all.processes.values()),
            all.data.mounted(&process, largest, record.is_none()),
            all.retries.started(&process, record.map(|it| it.launched_at), largest, now),
            all.order.started(&process),
            all.runs.started(&process),
            if process.start.program.is_service() {
                Ok(())
            } else {
                all.index_started(task, false)
            },
            require(
                all.processes.get(task).is_none_or(|it| it.end.is_some()),
                "no task is launched twice",
                || task.to_owned(),
            ),
            all.root.started(&process, record.map(|it| it.launched)),
        ];
        all.processes.insert(task.to_owned(), process);
        for finding in findings {
            self.record(finding);
        }
    }

    /// Checks a process that its agent kills.
    pub fn signalled(&mut self, task: &str) {
        let states = States { cluster: self.agreement.state(), scheduler: self.services.state() };
        let finding = capacity::signalled(&mut self.workloads, states, task);
        self.record(finding);
    }

    /// Checks the deletion of a volume.
    pub fn deleted(&mut self, host: u8, role: &str, id: &str) {
        let finding = if role == ROLE {
            self.workloads.data.deleted(host, id)
        } else {
            self.volumes.deleted(host, id)
        };
        self.record(finding);
    }

    /// Records what an operator's command declares about agents.
    pub fn operated(&mut self, command: &Command) {
        let (cluster, data) = (self.agreement.state(), &mut self.workloads.data);
        match command {
            Command::MarkAgentGone(it) => data.declared_gone(cluster, it.agent),
            Command::DrainAgent(it) if it.mark_gone => {
                data.declared_gone(cluster, it.agent);
            }
            Command::StartMaintenance(it) => {
                for agent in
                    cluster.agents.values().filter(|agent| it.machines.contains(&agent.machine()))
                {
                    data.declared_down(cluster.agent_text(agent.id));
                }
            }
            _ => {}
        }
    }

    /// Checks the entry that was just committed.
    pub fn observe(&mut self, now: u64) {
        let states = States { cluster: self.agreement.state(), scheduler: self.services.state() };
        let all = &mut self.workloads;
        // A changed secret, or the rollback of its deployment, defines services for which no user has sent a request.
        for event in &self.scheduled.1 {
            if let Event::ServiceDefined { service, spec: Some(spec), .. } = event
                && !spec.secrets.is_empty()
            {
                all.retries.reset(service.as_str());
            }
        }
        if self.newest.contains(&"MachinesDowned") {
            all.retries.maintained(&self.scheduled.1);
        }
        all.root.observe(states.cluster, self.newest.contains(&"RestoreDetected"));
        let mut exact = Ok(());
        for process in all.processes.values_mut() {
            let had_served = process.has_served;
            process.observe(states, now);
            process.note_wipe(states.cluster, &self.scheduled.1);
            if process.has_served && !had_served {
                exact = exact.and(all.images.served(process, states, all.restores));
            }
        }
        capacity::cover(all, states, &self.scheduled.1);
        exact = exact.and(super::members::check(all, states, &self.scheduled.1));
        all.processes.retain(|_, process| {
            let is_over = process.end.is_some() && process.record(states.cluster).is_none();
            if is_over {
                all.runs.ended(process, states.cluster);
                all.retries.ended(process);
            }
            !is_over
        });
        let is_election = self.newest.contains(&"LeaderElected");
        let findings = [
            exact,
            secrets::deployed(all, states, &self.scheduled.1),
            self.acknowledged.check(states.scheduler),
            all.outages.entry(
                self.scheduled.0,
                is_election,
                &self.scheduled.1,
                &all.updates.crashed(&self.scheduled.1),
            ),
            all.updates.entry(states.scheduler, self.scheduled.0, &self.scheduled.1),
            all.retries.evicted(&self.scheduled.1),
            all.indexes.entry(&self.scheduled.1),
        ];
        for finding in findings {
            self.record(finding);
        }
    }

    /// Checks what discovery publishes. `settled_since` is set while a leader is undisturbed.
    pub fn discover(&mut self, network: &Network, settled_since: Option<u64>, now: u64) {
        let states = States { cluster: self.agreement.state(), scheduler: self.services.state() };
        let finding = discovery::check(&self.workloads, states, network, settled_since, now);
        self.record(finding);
    }
}
