//! Takes each move and restore through its phases, and releases the copies that they leave behind.
//!
//! The orders follow from the committed state, so the next leader continues a transfer where this one has left it.

use std::collections::BTreeMap;

use platform_state::backups::{Command, Phase, Source, Transfer};
use statemachine::resources::Resource;
use statemachine::{AgentId, Time};

use super::restore::{is_doubtful, may_be_newer};
use super::targets::{choose_target_with_space, has_volume};
use super::transfers::{
    Blocker, awaited_rollback, blocker, former_copies, is_connected, running_job,
};
use super::units::Unit;
use crate::host::View;
use crate::model::State;

/// How long a transfer waits for an agent before it fails, so that its services run again.
const ABSENCE_MAX_MS: u64 = 30_000;
/// The text of [`Progress::Unconfirmed`].
pub const UNCONFIRMED: &str = "waiting for the agent";

/// What the target of a transfer is to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// Copies the data while its users run. That completes the copy of a backup.
    Copy,
    /// Copies the rest from the source agent.
    Finish,
    Install,
}

/// How far an agent is with an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// It has not reported on the order.
    Unconfirmed,
    Running(String),
    Done,
    Failed(String),
}

/// Gives orders to agents. An order that a round does not repeat is withdrawn.
pub trait Agents {
    /// Orders a step of the transfer with this number.
    fn work(&mut self, target: AgentId, transfer: (u64, &Transfer), work: Work) -> Progress;

    /// Has former copies set aside. They do not expire if they `may_be_newer` than the owner's.
    fn retire(&mut self, agent: AgentId, volumes: &[Resource], may_be_newer: bool) -> Progress;

    /// Returns the disk space that the volumes of a move take, once its source has measured that.
    fn measured_bytes(&self, _transfer: (u64, &Transfer)) -> Option<u64> {
        None
    }

    /// Returns the free space of an agent's work directory, if it has reported that.
    fn free_bytes(&self, _agent: AgentId) -> Option<u64> {
        None
    }
}

/// The result of one round.
#[derive(Debug, Default)]
pub struct Outcome {
    pub commands: Vec<Command>,
    /// What the other transfers wait for, by their numbers.
    pub progress: Vec<(u64, String)>,
}

impl Outcome {
    fn retire_former_copies(&mut self, (state, view): (&State, View<'_>), agents: &mut dyn Agents) {
        for ((agent, labels), volumes) in former_copies(state, view.cluster) {
            let may_be_newer = may_be_newer(state, agent, &labels)
                || super::tombstones::had_no_home(state, &labels)
                || super::failover::has_diverged(state, view.cluster, agent, &labels);
            if crate::planted("FormerCopyDeleted")
                || agents.retire(agent, &volumes, may_be_newer) == Progress::Done
            {
                self.commands.push(Command::ReleaseFormerCopy { agent, labels: labels.to_vec() });
            }
        }
    }

    /// Lets the transfers of a rollback stop their users only together, once all of its data is extracted.
    fn postpone_early_stops(&mut self, state: &State) {
        let stop_of = |command: &Command| match command {
            Command::AdvanceTransfer { number, phase: Phase::Stopping(_) } => Some(*number),
            _ => None,
        };
        let ready: Vec<u64> = self.commands.iter().filter_map(stop_of).collect();
        let is_extracted = |number: &u64| {
            let transfer = state.platform.backups.transfers.get(number);
            ready.contains(number) || transfer.is_some_and(|it| it.phase.is_holding())
        };
        self.commands.retain(|command| {
            let early = stop_of(command).filter(|number| {
                awaited_rollback(state, *number)
                    .is_some_and(|release| !release.extractions.iter().all(is_extracted))
            });
            self.progress.extend(early.map(|it| (it, "waiting for the other volumes".into())));
            early.is_none()
        });
    }
}

/// What one leadership retains between rounds, by the number of a transfer.
#[derive(Debug, Default)]
pub struct Driver {
    /// Since when it has waited for an agent.
    absences: BTreeMap<u64, Time>,
    /// The measured size of a move.
    sizes: BTreeMap<u64, u64>,
}

/// What a transfer does in one round.
enum Step {
    Wait(String),
    /// Waits for an agent, for at most [`ABSENCE_MAX_MS`].
    Absent,
    Enter(Phase),
}

impl Driver {
    /// Returns when the next wait for an agent ends.
    pub fn next_due(&self) -> Option<Time> {
        self.absences.values().min().map(|since| since.after_ms(ABSENCE_MAX_MS + 1))
    }

    /// Runs one round.
    pub fn advance(
        &mut self,
        (state, view): (&State, View<'_>),
        units: &[Unit],
        agents: &mut dyn Agents,
    ) -> Outcome {
        let (earlier, mut outcome, mut has_chosen) =
            (std::mem::take(&mut self.absences), Outcome::default(), false);
        self.sizes.retain(|number, _| state.platform.backups.active().any(|it| it.0 == *number));
        for (number, transfer) in state.platform.backups.active() {
            let transfer: &Transfer = transfer;
            let is_doubtful = is_doubtful(state, view, transfer);
            let measured = agents.measured_bytes((number, transfer));
            let is_new_size = measured.is_some_and(|it| self.sizes.insert(number, it).is_none());
            let bytes = match transfer.source {
                Source::Backup { bytes, .. } => Some(bytes),
                Source::Agent(_) | Source::Kept { .. } => self.sizes.get(&number).copied(),
            };
            let lacks_space =
                |agent| agents.free_bytes(agent).zip(bytes).is_some_and(|(free, it)| free <= it);
            let choose = || choose_target_with_space(state, view, units, transfer, &lacks_space);
            let step = match transfer.phase {
                Phase::Waiting | Phase::Copying(_) | Phase::Stopping(_) if is_doubtful => failure(
                    "the masters were restored from a backup; run the command again if you still need it",
                ),
                // Each choice must see the previous one.
                Phase::Waiting if !has_chosen => choose()
                    .inspect(|_| has_chosen = true)
                    .map_or_else(Step::Wait, |it| Step::Enter(Phase::Copying(it))),
                // The target was chosen by the reserved size, which is no limit.
                Phase::Copying(target)
                    if is_new_size
                        && lacks_space(target)
                        && choose().is_ok_and(|it| !lacks_space(it)) =>
                {
                    Step::Enter(Phase::Waiting)
                }
                Phase::Copying(target) | Phase::Stopping(target) => {
                    copy((state, view), (number, transfer), target, agents)
                }
                Phase::Installing(target) => {
                    install((state, view), (number, transfer), target, agents)
                }
                Phase::Waiting | Phase::Done(_) | Phase::Failed(_) => continue,
            };
            let since = earlier.get(&number).copied().unwrap_or(view.now);
            match step {
                Step::Absent if view.now.since_ms(since) > ABSENCE_MAX_MS => {
                    let phase =
                        Phase::Failed("an agent does not respond, or runs Apache Mesos".into());
                    outcome.commands.push(Command::AdvanceTransfer { number, phase });
                }
                Step::Absent => {
                    self.absences.insert(number, since);
                    outcome.progress.push((number, UNCONFIRMED.into()));
                }
                Step::Wait(progress) => outcome.progress.push((number, progress)),
                Step::Enter(Phase::Installing(_)) if awaited_rollback(state, number).is_some() => {
                    outcome.progress.push((number, "waiting for the project to stop".into()));
                }
                Step::Enter(phase) => {
                    if let (Phase::Stopping(_), Source::Agent(_)) = (&phase, &transfer.source) {
                        // The scheduler rejects this phase until the target can start the services, and their sets let them stop.
                        let wait = "waiting for the images, or for a member's turn to stop";
                        outcome.progress.push((number, wait.into()));
                    }
                    outcome.commands.push(Command::AdvanceTransfer { number, phase });
                }
            }
        }
        outcome.postpone_early_stops(state);
        outcome.retire_former_copies((state, view), agents);
        outcome
    }
}

/// Returns what follows the rejection of a round's command: a transfer fails if its volumes cannot be handed over.
pub fn after_rejection(command: &Command, cause: &str) -> Option<Command> {
    let Command::AdvanceTransfer { number, phase: Phase::Installing(_) } = command else {
        return None;
    };
    Some(Command::AdvanceTransfer { number: *number, phase: Phase::Failed(cause.into()) })
}

fn failure(cause: &str) -> Step {
    Step::Enter(Phase::Failed(cause.into()))
}

fn copy(
    (state, view): (&State, View<'_>),
    (number, transfer): (u64, &Transfer),
    target: AgentId,
    agents: &mut dyn Agents,
) -> Step {
    let is_stopping = transfer.phase == Phase::Stopping(target);
    // A job is not interrupted, and the services keep running while it is awaited.
    let user = if is_stopping {
        blocker(state, view.cluster, transfer)
    } else {
        running_job(state, view.cluster, transfer).map(Blocker::Workload)
    };
    let is_final = is_stopping
        && user.is_none()
        && matches!(transfer.source, Source::Agent(_))
        && !crate::planted("FinalCopySkipped");
    let work = if is_final { Work::Finish } else { Work::Copy };
    match (agents.work(target, (number, transfer), work), user) {
        (Progress::Unconfirmed, _) => Step::Absent,
        (Progress::Failed(cause), _) => failure(&cause),
        (Progress::Running(progress), _) => Step::Wait(progress),
        (Progress::Done, Some(user)) => Step::Wait(format!("waiting for {user} to stop")),
        (Progress::Done, None) if is_stopping => Step::Enter(Phase::Installing(target)),
        (Progress::Done, None) => Step::Enter(Phase::Stopping(target)),
    }
}

/// No task has run since the final copy, so a move can still return to its source, and a failover can go to the next host.
/// Any other restore waits while its target exists.
fn install(
    (state, view): (&State, View<'_>),
    (number, transfer): (u64, &Transfer),
    target: AgentId,
    agents: &mut dyn Agents,
) -> Step {
    if !view.cluster.agents.contains_key(&target) {
        return failure("its agent was removed; run the command again");
    }
    let source = intact_source(state, view.cluster, transfer);
    let can_return = state.platform.failover.failovers.contains_key(&number)
        || source.is_some_and(|it| is_connected(view.cluster, it));
    match agents.work(target, (number, transfer), Work::Install) {
        _ if crate::planted("InstallationNotAwaited") => Step::Enter(Phase::Done(target)),
        Progress::Unconfirmed if can_return => Step::Absent,
        Progress::Unconfirmed => Step::Wait(UNCONFIRMED.into()),
        Progress::Failed(cause) if can_return => failure(&cause),
        Progress::Running(progress) | Progress::Failed(progress) => Step::Wait(progress),
        Progress::Done => Step::Enter(Phase::Done(target)),
    }
}

/// Returns the source of a move, or the former holder of a failover, if it still has all volumes.
pub(crate) fn intact_source(
    state: &State,
    cluster: &statemachine::State,
    transfer: &Transfer,
) -> Option<AgentId> {
    let source = match transfer.source {
        Source::Agent(source) => source,
        Source::Backup { .. } | Source::Kept { .. } => {
            super::failover::former_holder(state, transfer)?
        }
    };
    let agent = cluster.agents.get(&source)?;
    transfer.volumes.iter().all(|(it, _)| has_volume(agent, &it.resource)).then_some(source)
}
