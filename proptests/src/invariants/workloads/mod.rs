//! The built-in scheduler's promises, checked against the simulated processes and their volumes.
//!
//! The scheduler's state supplies only the definitions, and the moment at which it decides to stop a process.

mod capacity;
mod data;
mod discovery;
mod hooks;
mod images;
mod indexes;
mod members;
mod order;
mod outages;
mod process;
mod retries;
mod root;
mod runs;
pub(super) mod secrets;
mod updates;

use std::collections::BTreeMap;

use statemachine::Time;

use self::process::Process;
pub use self::process::Start;
use crate::client::Program;

/// The committed states of both state machines.
#[derive(Clone, Copy, Debug)]
struct States<'a> {
    cluster: &'a statemachine::State,
    scheduler: &'a scheduler_core::State,
}

/// What ran on the hosts, and what the users asked for. It survives a restore.
#[derive(Debug, Default)]
pub struct Workloads {
    /// The number of restores so far.
    pub restores: u32,
    /// The contents of the volumes.
    pub data: data::Data,
    /// The times without a leader.
    pub outages: outages::Outages,
    /// Whether tasks may run as root.
    pub root: root::Root,
    /// The attempts of jobs.
    pub indexes: indexes::Indexes,
    /// The releases of monitored servers.
    pub updates: updates::Updates,
    /// By task id. A process that has ended stays until the masters know that.
    processes: BTreeMap<String, Process>,
    /// The highest instance count that was ever requested for each service.
    largest: BTreeMap<String, usize>,
    images: images::Images,
    order: order::Order,
    retries: retries::Retries,
    runs: runs::Runs,
}

impl Workloads {
    /// Records that a user sends a request about a workload.
    pub fn requested(&mut self, workload: &str, destroys: bool, now: u64) {
        self.retries.reset(workload);
        if destroys {
            self.data.destroy_requested(workload, now);
        }
    }

    /// Records that a host evicts a job's task, which is no failure of that task.
    pub fn reclaimed(&mut self, task: &str) {
        self.retries.displaced.insert(task.to_owned());
    }

    /// Records the latest time that a restored master can know of, from its clock or its backup.
    pub(crate) fn resumed_at(&mut self, time: Time) {
        self.runs.forget_after(time);
    }

    /// Records that a user requests a restart of a service.
    pub fn restarted(&mut self, service: &str) {
        self.images.restart_requested(service);
    }

    /// Records an instance count that a user requests.
    pub fn scaled(&mut self, service: &str, instances: u8) {
        let largest = self.largest.entry(service.to_owned()).or_default();
        *largest = usize::from(instances).max(*largest);
    }

    /// Records the result of a health check.
    pub fn probed(&mut self, task: &str, is_healthy: bool) {
        if let Some(process) = self.processes.get_mut(task) {
            process.is_healthy = is_healthy;
            process.was_healthy |= is_healthy;
            self.order.note(process);
        }
    }

    /// Records that a process has exited.
    pub fn exited(&mut self, task: &str, is_success: bool) {
        if let Some(process) = self.processes.get_mut(task) {
            process.end =
                Some(if is_success { process::End::Success } else { process::End::Failure });
            self.order.note(process);
        }
    }

    /// Records that all processes of a host have died.
    pub fn rebooted(&mut self, host: u8) {
        for process in self.processes.values_mut().filter(|it| it.start.host == host) {
            process.end.get_or_insert(process::End::HostDied);
        }
    }

    /// Counts the running processes of a service, and those of them that serve.
    pub fn count(&self, service: &str) -> (usize, usize) {
        let running = || self.of(service).filter(|it| it.end.is_none());
        (running().count(), running().filter(|it| it.serves()).count())
    }

    /// Iterates over the commands of the running processes, in the order of their task ids.
    pub fn programs(&self) -> impl Iterator<Item = &Program> {
        let running = self.processes.values().filter(|process| process.end.is_none());
        running.map(|process| &process.start.program)
    }

    fn of<'a>(&'a self, workload: &'a str) -> impl Iterator<Item = &'a Process> {
        self.processes.values().filter(move |it| it.start.program.workload == workload)
    }

    /// Forgets what the lost history knew.
    pub(super) fn restored(&mut self) {
        self.restores += 1;
        self.processes.retain(|_, it| it.end.is_none());
        for process in self.processes.values_mut() {
            process.has_served = false;
        }
        self.outages = outages::Outages::default();
        self.retries = retries::Retries::default();
        self.root.restored();
        self.updates.restored();
        self.indexes.restored();
    }
}
