//! What the parts of the controller share in one round.

use std::sync::Arc;

use platform_state::backups::{Backup, Command, Content, Details, Failure, State};
use scheduler_core::services;
use statemachine::agent::Agent;
use statemachine::cluster::FeatureLevel;
use statemachine::{AgentId, Time};

use super::orders::{
    AgentOrder, AgentStatus, Assignments, Order, Outcome, Reports, Snapshot, Task,
};
use crate::{Round, Status};

pub(super) const HOUR_MS: u64 = 3_600_000;
/// The timeout of the leader's work is an hour, and the time to read its data at this rate.
const SLOWEST_BYTES_PER_MS: u64 = 1_000;
const FIRST_TIMEOUT_MAX_MS: u64 = 24 * HOUR_MS;
const DOUBLINGS_MAX: u32 = 8;

/// Doubles a time limit whenever it is exceeded, so that slow storage does not fail every attempt.
#[derive(Debug, Default)]
pub(super) struct Extension(u32);

impl Extension {
    pub(super) fn of(&self, limit_ms: u64) -> u64 {
        limit_ms << self.0
    }

    pub(super) fn double(&mut self) {
        self.0 = (self.0 + 1).min(DOUBLINGS_MAX);
    }
}

pub(super) struct Context<'r, 'a> {
    pub(super) round: &'r mut Round<'a, Order, Outcome>,
    pub(super) reports: &'r Reports,
    pub(super) state: &'a State,
    pub(super) now: Time,
    pub(super) assignments: Assignments,
    /// Why this cluster must not write to the repository.
    pub(super) refusal: Option<String>,
}

impl<'r, 'a> Context<'r, 'a> {
    pub(super) fn new(round: &'r mut Round<'a, Order, Outcome>, reports: &'r Reports) -> Self {
        let (state, now) = (&round.state.platform.backups, round.view.now);
        let assignments = Assignments { policy: state.policy.clone(), ..Assignments::default() };
        Self { round, reports, state, now, assignments, refusal: None }
    }

    pub(super) fn connected(&self, agent: AgentId) -> Option<&'a Agent> {
        let agent = self.round.view.cluster.agents.get(&agent)?;
        agent.connection.is_connected().then_some(agent)
    }

    pub(super) fn repository(&self) -> Option<Arc<str>> {
        self.state.policy.as_ref().map(|policy| policy.repository.clone())
    }

    /// Returns [`Reports::access`], unless this cluster must not write.
    pub(super) fn write_access(&self) -> Result<String, String> {
        self.refusal.clone().map_or_else(|| self.reports.access.clone(), Err)
    }

    /// Gives an agent an order, and returns its report, if any. An order that runs for `timeout_ms` counts as failed.
    pub(super) fn assign(
        &mut self,
        agent: AgentId,
        name: String,
        timeout_ms: u64,
        order: AgentOrder,
    ) -> Option<AgentStatus> {
        let status = self.reports.agents.get(&agent).and_then(|all| all.get(&name)).cloned();
        let is_late = self.round.has_lasted(format!("{} {name}", agent.0), timeout_ms);
        self.assignments.orders.entry(agent).or_default().insert(name, order);
        match status {
            Some(AgentStatus::Running(_)) if is_late => {
                Some(AgentStatus::Failed(timed_out(timeout_ms)))
            }
            status => status,
        }
    }

    /// Has the leader work on about `bytes` of the repositories. Returns `None` until that has ended.
    pub(super) fn perform(
        &mut self,
        subject: &str,
        task: &Task,
        bytes: u64,
        extension: &mut Extension,
    ) -> Option<Outcome> {
        let policy = self.state.policy.clone()?;
        let timeout_ms =
            extension.of((HOUR_MS + bytes / SLOWEST_BYTES_PER_MS).min(FIRST_TIMEOUT_MAX_MS));
        let key = format!("{subject} {}", policy.repository);
        match self.round.order(key, timeout_ms, || Order::Repository(policy, task.clone())) {
            Status::Running => None,
            Status::Done(outcome) => Some(outcome),
            Status::TimedOut => {
                extension.double();
                Some(Err(timed_out(timeout_ms)))
            }
        }
    }

    /// Commits results together, unless another repository is configured first.
    pub(super) fn record(&mut self, results: impl IntoIterator<Item = Command>) {
        let check = self.repository().map(|repository| Command::CheckRepository { repository });
        let level = self.round.view.cluster.cluster.feature_level;
        let all = check.into_iter().chain(results).map(|mut command| {
            if let Command::RecordBackup { backup } = &mut command
                && level < FeatureLevel::SAFE_DEFAULTS
            {
                Arc::make_mut(backup).details.is_on_own_disk = false;
            }
            command
        });
        self.round.commit_together(all.map(|command| services::Command::Platform(command.into())));
    }

    /// Shows the progress of a backup, and notes if it has stalled.
    pub(super) fn show_backup(&mut self, subject: &str, progress: &str) {
        self.show(subject, progress);
        let interval_ms = self.state.policy.as_ref().map_or(HOUR_MS, |policy| policy.interval_ms);
        if self
            .round
            .has_lasted(format!("{subject} stalled"), interval_ms.saturating_mul(2).min(HOUR_MS))
        {
            self.assignments.stalled.insert(subject.to_owned());
        }
    }

    pub(super) fn show(&mut self, subject: &str, progress: &str) {
        self.assignments.progress.insert(subject.to_owned(), progress.to_owned());
    }
}

fn timed_out(timeout_ms: u64) -> String {
    format!("timed out after {} h", timeout_ms / HOUR_MS)
}

pub(super) fn success(at: Time, snapshot: Snapshot, content: Content) -> Command {
    let backup = Backup {
        at,
        snapshot: snapshot.id,
        bytes: snapshot.bytes,
        content,
        details: Details { is_on_own_disk: snapshot.is_on_own_disk, ..Details::default() },
    };
    Command::RecordBackup { backup: Arc::new(backup) }
}

pub(super) fn failure(at: Time, subjects: Vec<Arc<str>>, cause: &str) -> Command {
    Command::RecordBackupFailure { subjects, failure: Failure { at, cause: cause.into() } }
}
