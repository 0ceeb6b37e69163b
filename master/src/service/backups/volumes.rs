//! Has agents back up the volumes that are due, one unit at a time on each.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use backup::orders::{Order, Status};
use backup::restic::Repository;
use platform_state::backups::{Backup, Command, Content, State, Transfer, Volume};
use scheduler_core::volumes::driver::UNCONFIRMED;
use scheduler_core::volumes::units::Unit;
use statemachine::{AgentId, Time};

use super::round::{Round, volume_of};
use super::settings;

/// How long an agent may take to confirm an order, or to return after a change of the leader.
const SILENCE_MAX_MS: u64 = 30_000;

struct Attempt {
    at: Time,
    /// When the agent last reported on it.
    heard_at: Time,
    volumes: Vec<Volume>,
    order: Order,
}

/// The running backups.
#[derive(Default)]
pub(super) struct Attempts {
    running: BTreeMap<AgentId, Attempt>,
    has_waiting: bool,
    leading_since: Option<Time>,
}

/// Returns the time of the latest backup of each volume, by its key.
pub(super) fn latest(state: &State) -> BTreeMap<Cow<'_, str>, Time> {
    state
        .catalog
        .values()
        .flat_map(|backup| backup.volumes().iter().map(|it| (it.key(), backup.at)))
        .collect()
}

fn subjects(volumes: &[Volume]) -> Vec<Arc<str>> {
    volumes.iter().map(|it| it.key().into()).collect()
}

/// Returns whether a transfer takes or replaces any of an agent's volumes.
fn affects(transfer: &Transfer, agent: AgentId, volumes: &[Volume]) -> bool {
    volumes.iter().any(|it| transfer.has(it) || transfer.writes(agent, it))
}

impl Attempts {
    pub(super) fn is_idle(&self) -> bool {
        self.running.is_empty() && !self.has_waiting
    }

    pub(super) fn advance(&mut self, round: &mut Round<'_>, may_start: bool) {
        let (state, latest) = (round.state, latest(round.state));
        let is_new_leader =
            round.now.since_ms(*self.leading_since.get_or_insert(round.now)) < SILENCE_MAX_MS;
        let repository = settings::repositories(round.master, state).map(|it| it.volumes);
        let is_current = |it: &Attempt| matches!(&it.order, Order::Backup { repository: own, .. } if repository.as_ref() == Ok(own));
        self.running.retain(|agent, it| {
            // A transfer is about to replace or remove the directories that it copies.
            let is_held = state.active().any(|(_, transfer)| {
                transfer.phase.is_holding() && affects(transfer, *agent, &it.volumes)
            });
            is_current(it) && !is_held && state.policy.as_ref().is_some_and(|it| !it.is_paused)
        });
        self.has_waiting = false;
        let saved_at = |volume: &Volume| latest.get(&*volume.key()).copied();
        let units = round.units.clone();
        let mut queue: Vec<(&Unit, AgentId, Vec<Volume>)> = Vec::new();
        for unit in units.iter() {
            let agents: BTreeSet<AgentId> = unit.parts.iter().filter_map(|it| it.agent).collect();
            queue.extend(agents.into_iter().map(|agent| (unit, agent, unit.protected(agent))));
        }
        // A unit that is slow or keeps failing is always due, so the one with the oldest attempt is first.
        queue.sort_by_cached_key(|(_, _, volumes)| {
            let attempted = |volume: &Volume| {
                state.failures.get(&*volume.key()).map(|it| it.at).max(saved_at(volume))
            };
            volumes.iter().map(attempted).min()
        });
        for (unit, agent, volumes) in queue {
            let requested = state
                .requests
                .iter()
                .filter(|(path, _)| volumes.iter().any(|it| it.is_under(path)))
                .map(|it| *it.1)
                .max();
            let is_due = |requested| {
                volumes
                    .iter()
                    .any(|it| state.is_due(&it.key(), (saved_at(it), requested), round.now))
            };
            // A first backup of a service that is still starting would protect nothing for a whole interval.
            let is_new_request = volumes.iter().any(|it| requested > saved_at(it));
            if !is_due(requested) || !is_new_request && is_rolling_out(round, unit) {
                continue;
            }
            let is_transferred = state.running().any(|it| affects(it, agent, &volumes));
            match (&repository, round.connected(agent)) {
                _ if is_transferred => show(round, &volumes, "waiting for its move or restore"),
                (Err(cause), _) => round.fail(subjects(&volumes), round.now, cause),
                (_, None) if !is_new_leader => {
                    round.fail(subjects(&volumes), round.now, "its agent is not connected");
                }
                (Ok(repository), Some(_)) if may_start && !self.running.contains_key(&agent) => {
                    self.running.insert(agent, Attempt::new(unit, volumes, repository, round.now));
                }
                _ => {
                    self.has_waiting = true;
                    show(round, &volumes, "waiting for its turn");
                }
            }
        }
        // The cluster's backup must include those that this round records.
        self.has_waiting |= !self.running.is_empty();
        self.running.retain(|agent, attempt| attempt.continues(round, *agent));
    }
}

fn is_rolling_out(round: &Round<'_>, unit: &Unit) -> bool {
    /// A rollout that takes longer is stuck, and its data needs backups.
    const ROLLOUT_MAX_MS: u64 = 600_000;
    let services = unit.parts.iter().flat_map(|it| &it.users).filter_map(|it| {
        round
            .snapshot
            .machines
            .scheduler
            .services
            .get(&it.parse::<scheduler_core::model::Path>().ok()?)
    });
    services
        .into_iter()
        .any(|it| it.rollout.is_some() && round.now.since_ms(it.current.at) < ROLLOUT_MAX_MS)
}

fn show(round: &mut Round<'_>, volumes: &[Volume], progress: &str) {
    round.progress.extend(volumes.iter().map(|it| (it.key().into_owned(), progress.to_owned())));
}

impl Attempt {
    fn new(unit: &Unit, volumes: Vec<Volume>, repository: &Repository, at: Time) -> Self {
        let ordered = volumes.iter().filter_map(|it| volume_of(&it.resource)).collect();
        Self {
            at,
            heard_at: at,
            volumes,
            order: Order::Backup {
                volumes: ordered,
                dumps: unit.dumps(),
                repository: repository.clone(),
            },
        }
    }

    fn continues(&mut self, round: &mut Round<'_>, agent: AgentId) -> bool {
        match round.order(agent, format!("backup-{}", self.at.0), self.order.clone()) {
            Status::Running(progress)
                if progress != UNCONFIRMED
                    || round.now.since_ms(self.heard_at) < SILENCE_MAX_MS =>
            {
                self.heard_at = if progress == UNCONFIRMED { self.heard_at } else { round.now };
                show(round, &self.volumes, &progress);
                return true;
            }
            Status::Done(Some(snapshot)) => {
                let (at, content) = (
                    Time(self.at.0.saturating_add(snapshot.delay_ms)).min(round.now),
                    Content::Volumes(self.volumes.clone()),
                );
                let backup = Arc::new(Backup {
                    at,
                    snapshot: snapshot.id.into(),
                    bytes: snapshot.bytes,
                    content,
                });
                round.commands.push(Command::RecordBackup { backup });
            }
            Status::Failed(cause) => round.fail(subjects(&self.volumes), self.at, &cause),
            Status::Running(_) | Status::Done(None) => round.fail(
                subjects(&self.volumes),
                self.at,
                "its agent does not respond, or needs an upgrade",
            ),
        }
        false
    }
}
