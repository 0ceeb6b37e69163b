//! Compares every stop, every change of data and every verdict with the plans that the operators have seen.

use std::collections::{BTreeMap, BTreeSet};

use platform_state::backups::{Phase, Source, Transfer};
use scheduler_core::Host as _;
use scheduler_core::model::Workload;
use scheduler_core::model::operations::{DrainOptions, Effect, Operation, Plan, Verdict};
use scheduler_core::operations::waits;
use scheduler_core::testing::path;
use scheduler_core::volumes::units::Part;
use statemachine::task::Task;
use statemachine::{AgentId, TaskId, TaskState};

use super::disks;
use super::request::{COPY, Request};
use crate::invariants::{Violation, require};
use crate::volumes::ledger::{owner, title};
use crate::volumes::site::Site;
use crate::volumes::workloads::{GROUP, STATELESS};

pub(super) const PLANNED: &str = "only what a plan has announced stops or changes";
pub(super) const CONFIRMED: &str = "a submission is accepted exactly if its plan still holds";
pub(super) const UNCHANGED: &str = "a rejection changes nothing";
pub(super) const ENDS: &str = "every operation ends without its client";
const COMPLETE: &str = "a successful operation has done what its plan says";
const EXPLAINED: &str = "a running operation has a typed wait";
/// An instance is withdrawn from discovery before its kill, so that can follow the end of its operation.
const KILL_TICKS: u64 = 1;

/// An accepted request.
struct Promise {
    request: Request,
    plan: Plan,
    /// The ids of the volumes that it destroys or saves.
    volumes: BTreeSet<String>,
    /// The titles of the volumes that have received data since its start.
    installed: BTreeSet<String>,
    /// The tick of its end.
    ended: Option<u64>,
}

#[derive(Default)]
pub(super) struct Contract {
    /// By the numbers of the operations.
    promises: BTreeMap<u64, Promise>,
    killed: BTreeSet<TaskId>,
    /// The last tick at which each task had a replacement.
    replaced: BTreeMap<TaskId, u64>,
    /// The tasks whose agents have been out of contact, which the scheduler may replace by itself.
    silent: BTreeSet<TaskId>,
    /// The numbers of the transfers that have begun to install their data.
    installations: BTreeSet<u64>,
}

impl Promise {
    fn drains(&self, agent: AgentId) -> bool {
        matches!(self.request, Request::Drain(own, _) if own == agent)
    }

    fn is_recent(&self, site: &Site) -> bool {
        self.ended.is_none_or(|at| site.ticks <= at + KILL_TICKS)
    }

    /// Returns whether the manual says that stops of an ended operation still follow.
    fn outlasts(&self, site: &Site, operation: &Operation) -> bool {
        let state = site.harness.state();
        match (&self.request, &operation.verdict) {
            // The rollback of its release is part of the cancellation.
            (Request::Copy, Some(Verdict::Cancelled(_))) => {
                state.project_services(&path(COPY)).any(|it| it.rollout.is_some())
            }
            // Its services stay removed, and a member among them may wait for its turn.
            (Request::Removal(..), Some(Verdict::Cancelled(_) | Verdict::Superseded(_))) => {
                self.plan.effects.iter().any(|effect| {
                    matches!(effect, Effect::Removed(Workload::Service(id))
                        if state.services.get(id).is_some_and(|it| it.is_removed))
                })
            }
            // Only a reactivation ends the draining of an agent.
            (Request::Drain(agent, _), Some(Verdict::Superseded(_))) => {
                site.harness.cluster().agents.get(agent).is_some_and(|it| it.is_draining())
            }
            _ => false,
        }
    }

    fn stops(&self, task: &Task) -> bool {
        let service = owner(&task.key.task);
        self.plan.effects.iter().any(|effect| match effect {
            Effect::Offline(id) | Effect::Reduced(id) | Effect::Restarted(id) => {
                self.drains(task.agent) && id.as_str() == service
            }
            // A drain may stop a task that is not running yet before its replacement starts.
            Effect::Replaced(id) if task.state != TaskState::Running => {
                self.drains(task.agent) && id.as_str() == service
            }
            Effect::Interrupted(id)
            | Effect::Copied(id)
            | Effect::Removed(Workload::Service(id)) => id.as_str() == service,
            _ => false,
        })
    }

    fn installs(&self, name: &str, source: &Source) -> bool {
        self.plan.effects.iter().any(|effect| match (effect, source) {
            (Effect::VolumeMoved(volume), Source::Agent(agent)) => {
                **volume == *name && self.drains(*agent)
            }
            (Effect::VolumeReplaced { volume, at }, Source::Backup { at: saved, .. }) => {
                **volume == *name && at == saved
            }
            (Effect::VolumeCopied { volume, at }, Source::Backup { at: saved, .. }) => {
                volume.replace(GROUP, COPY) == name && at == saved
            }
            _ => false,
        })
    }

    fn destroyed(&self) -> impl Iterator<Item = &str> {
        self.plan.effects.iter().filter_map(|effect| match effect {
            Effect::VolumeDestroyed(volume) => Some(&**volume),
            _ => None,
        })
    }

    /// Iterates over the ids of the volumes that it destroys.
    fn doomed(&self) -> impl Iterator<Item = &String> {
        self.volumes.iter().filter(|_| self.destroyed().next().is_some())
    }

    fn check_success(&self, site: &Site, operation: &Operation) -> Result<(), Violation> {
        let (state, all) = (site.harness.state(), site.units());
        let parts = || all.iter().flat_map(|unit| &unit.parts);
        let has = |part: &Part, name: &str| part.volumes().any(|it| title(it.id()) == name);
        let omitted = self.plan.effects.iter().find(|effect| match effect {
            Effect::VolumeMoved(name) => {
                parts().any(|it| has(it, name) && it.agent.is_some_and(|agent| self.drains(agent)))
            }
            Effect::VolumeDestroyed(name) => parts().any(|it| has(it, name)),
            Effect::VolumeReplaced { volume, .. } => !self.installed.contains(&**volume),
            Effect::VolumeCopied { volume, .. } => {
                !self.installed.contains(&volume.replace(GROUP, COPY))
            }
            Effect::Removed(Workload::Service(id)) => state.services.contains_key(id),
            Effect::VolumesSaved(_) => {
                let saved = state.platform.backups.latest_times();
                let mut own =
                    parts().flat_map(Part::volumes).filter(|it| self.volumes.contains(it.id()));
                own.any(|it| saved.get(it.id()).is_none_or(|at| *at < operation.at))
            }
            _ => false,
        });
        let mut tasks = site.harness.cluster().tasks.values();
        let left = tasks.find(|task| self.drains(task.agent) && !task.state.is_terminal());
        require(omitted.is_none() && left.is_none(), COMPLETE, || {
            format!(
                "operation {}: {omitted:?}, {:?}",
                operation.number,
                left.map(|it| &it.key.task)
            )
        })
    }
}

impl Contract {
    /// Records the plan of a submission, unless that has joined a running operation.
    pub(super) fn accept(&mut self, site: &Site, number: u64, request: &Request, plan: Plan) {
        let (volumes, installed) = (BTreeSet::new(), BTreeSet::new());
        let mut promise =
            Promise { request: request.clone(), plan, volumes, installed, ended: None };
        if let Request::Backup(path) = request {
            let all = site.units();
            let parts = all.iter().flat_map(|unit| &unit.parts).filter(|part| part.is_under(path));
            promise.volumes = parts.flat_map(Part::volumes).map(|it| it.id().to_owned()).collect();
        }
        self.promises.entry(number).or_insert(promise);
    }

    /// Checks all that has happened since the last call.
    pub(super) fn observe(&mut self, site: &mut Site) -> Result<(), Violation> {
        self.check_stops(site)?;
        for (number, transfer) in &site.harness.state().platform.backups.transfers {
            if matches!(transfer.phase, Phase::Installing(_)) && self.installations.insert(*number)
            {
                self.check_installation(*number, transfer)?;
            }
        }
        self.check_verdicts(site)?;
        let (state, view) = (site.harness.state(), site.harness.host.view());
        let is_explained =
            state.operations.running.values().all(|it| !waits(state, view, it).is_empty());
        require(is_explained, EXPLAINED, || describe_running(site))
    }

    fn check_stops(&mut self, site: &Site) -> Result<(), Violation> {
        let cluster = site.harness.cluster();
        let is_connected = |agent: AgentId| {
            cluster.agents.get(&agent).is_some_and(|it| it.connection.is_connected())
        };
        let silent = cluster.tasks.values().filter(|task| !is_connected(task.agent));
        self.silent.extend(silent.map(|task| task.key.task.clone()));
        let recent = || self.promises.values().filter(|it| it.is_recent(site));
        for task in cluster.tasks.values().filter(|task| !self.killed.contains(&task.key.task)) {
            let id = &task.key.task;
            // A replacement that starts first is no disruptive effect, so a drain need not have announced it. Its
            // cancellation may stop a replacement that does not run yet.
            let is_replaced = owner(id).ends_with(STATELESS)
                && cluster.tasks.values().any(|other| {
                    let has_cause = self.silent.contains(&other.key.task)
                        || other.state == TaskState::Running
                            && recent().any(|it| it.drains(task.agent))
                        || task.state != TaskState::Running
                            && recent().any(|it| it.drains(other.agent));
                    other.key.task != *id && owner(&other.key.task) == owner(id) && has_cause
                });
            if is_replaced {
                self.replaced.insert(id.clone(), site.ticks);
            }
            // The replacement can be lost between the withdrawal and the kill.
            let was_replaced =
                self.replaced.get(id).is_some_and(|at| site.ticks <= at + KILL_TICKS);
            let is_allowed =
                self.silent.contains(id) || was_replaced || recent().any(|it| it.stops(task));
            require(task.kill.is_none() || is_allowed, PLANNED, || format!("{id} is killed"))?;
        }
        let killed = cluster.tasks.values().filter(|task| task.kill.is_some());
        self.killed.extend(killed.map(|task| task.key.task.clone()));
        Ok(())
    }

    fn check_installation(&mut self, number: u64, transfer: &Transfer) -> Result<(), Violation> {
        for (volume, _) in &transfer.volumes {
            let (name, mut is_announced) = (title(volume.id()), false);
            for promise in self.promises.values_mut().filter(|it| it.ended.is_none()) {
                if promise.installs(&name, &transfer.source) {
                    promise.installed.insert(name.clone());
                    is_announced = true;
                }
            }
            require(is_announced, PLANNED, || format!("transfer {number} installs {name}"))?;
        }
        Ok(())
    }

    /// Also records in the ledger which volumes may be deleted: those of running and of successful plans.
    fn check_verdicts(&mut self, site: &mut Site) -> Result<(), Violation> {
        let (operations, mut doomed) = (site.harness.state().operations.clone(), BTreeSet::new());
        for (number, promise) in &mut self.promises {
            let Some(operation) = operations.get(*number) else { continue };
            let is_success = operation.verdict == Some(Verdict::Succeeded);
            if promise.ended.is_none() {
                let stored = site.hosts.iter().flat_map(|host| host.volumes.keys());
                let named = stored.filter(|id| promise.destroyed().any(|name| name == title(id)));
                let named: Vec<String> = named.cloned().collect();
                promise.volumes.extend(named);
            }
            if promise.ended.is_none() && operation.verdict.is_some() {
                promise.ended = Some(site.ticks);
                site.note(format_args!("operation {number}: {:?}", operation.verdict));
                if is_success {
                    promise.check_success(site, operation)?;
                    // The hosts delete these volumes later, unless they are replaced first.
                    promise.destroyed().for_each(|name| site.ledger.destroy(name));
                    promise.doomed().for_each(|id| site.ledger.acknowledged.give_up(id));
                    if let Request::Drain(agent, DrainOptions { mark_gone: true, .. })
                    | Request::Retirement(agent, _) = promise.request
                    {
                        disks::discard(site, agent, &promise.plan)?;
                    }
                }
            }
            if promise.is_recent(site) && promise.outlasts(site, operation) {
                promise.ended = Some(site.ticks);
            }
            if is_success || operation.verdict.is_none() {
                doomed.extend(promise.doomed().cloned());
            }
        }
        site.ledger.acknowledged.doomed = doomed;
        Ok(())
    }
}

pub(super) fn describe_running(site: &Site) -> String {
    let (state, view) = (site.harness.state(), site.harness.host.view());
    let running = state.operations.running.values().map(|it| {
        format!(
            "{} {} is {}: {:?}",
            it.work.kind(),
            it.number,
            it.work.stage(),
            waits(state, view, it)
        )
    });
    running.collect::<Vec<_>>().join("; ")
}
