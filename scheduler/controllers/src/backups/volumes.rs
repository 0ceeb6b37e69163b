//! Has agents back up the volumes that are due. On each, a team's units take turns, apart from those with `failover`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::backups::{Transfer, Volume};
use platform_state::namespaces::prefix_of;
use scheduler_core::model::Path;
use scheduler_core::services::{DataHold, backup_hold};
use scheduler_core::volumes::driver::UNCONFIRMED;
use scheduler_core::volumes::failover::next_backup;
use scheduler_core::volumes::kept::reinstated_at;
use scheduler_core::volumes::newest::outdated;
use scheduler_core::volumes::restore::may_lack_events;
use scheduler_core::volumes::units::{Part, Unit};
use statemachine::{AgentId, Time};

use super::context::{Context, HOUR_MS, failure};
use super::orders::{AgentOrder, AgentStatus, Description};

/// How long an agent may take to confirm an order, or to return after a restart or a change of the leader.
const SILENCE_MAX_MS: u64 = 30_000;
/// The next attempt reuses what restic has uploaded by then.
pub(super) const TIMEOUT_MS: u64 = 24 * HOUR_MS;
/// How many backups an agent starts within [`HEAD_START_MS`]. Older ones do not count, so a slow one delays no other team.
const STARTS_MAX: usize = 2;
const HEAD_START_MS: u64 = 10_000;
/// How many units with `failover` an agent backs up for one team at a time.
const URGENT_MAX: usize = 8;
/// A rollout that takes longer is stuck, and its data needs backups.
const ROLLOUT_MAX_MS: u64 = 600_000;

#[derive(Debug)]
struct Attempt {
    at: Time,
    /// The controller's uptime at its start.
    began_ms: u64,
    /// Unique, because an agent's report on an earlier order of this name would count.
    name: String,
    /// The fingerprint of the repository that it writes to.
    access: String,
    volumes: Vec<Volume>,
    description: Arc<Description>,
    order: AgentOrder,
}

/// The backups that take turns.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Lane {
    agent: AgentId,
    /// The top-level group of the volumes.
    team: String,
    /// The first volume of a unit with `failover`. Its deadline does not let it wait for another unit.
    urgent: Option<String>,
}

/// The running backups.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    running: BTreeMap<Lane, Attempt>,
    has_waiting: bool,
}

/// The volumes of a unit on one agent.
struct Due<'a> {
    unit: &'a Unit,
    agent: AgentId,
    volumes: Vec<Volume>,
}

impl Attempts {
    pub(super) fn is_idle(&self) -> bool {
        self.running.is_empty() && !self.has_waiting
    }

    /// `journal_at` is the time of the journal's backup that is being stored.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_, '_>,
        may_start: bool,
        journal_at: Option<Time>,
    ) {
        let (state, access, now) = (context.state, context.write_access(), context.now);
        self.running.retain(|Lane { agent, .. }, attempt| {
            // A transfer is about to replace or remove the directories that it copies.
            let is_held = state
                .running()
                .any(|it| it.phase.is_holding() && affects(it, *agent, &attempt.volumes));
            let is_enabled = state.policy.as_ref().is_some_and(|policy| !policy.is_paused);
            // `backup cancel` records a failure.
            let is_cancelled = attempt.volumes.iter().any(|volume| {
                state.failures.get(&*volume.key()).is_some_and(|it| it.at >= attempt.at)
            });
            access.as_ref() == Ok(&attempt.access)
                && is_enabled
                && !is_held
                && !is_cancelled
                && !is_superseded(context, *agent, &attempt.volumes)
        });
        self.has_waiting = false;
        let absent = absent_agents(context);
        for Due { unit, agent, volumes } in due(context) {
            let is_transferred = state.running().any(|transfer| affects(transfer, agent, &volumes));
            let team = volumes.first().map_or("", |volume| prefix_of(&volume.owner));
            let urgent = next_backup(context.round.state, unit).and(volumes.first());
            let lane =
                Lane { agent, team: team.to_owned(), urgent: urgent.map(|it| it.key().into()) };
            let hold = backup_hold(context.round.state, context.round.view, unit, agent);
            match (&access, context.connected(agent), hold) {
                _ if is_transferred || hold == Some(DataHold::Transfer) => {
                    show(context, &volumes, "waiting for its move or restore");
                }
                (Err(cause), ..) if may_start => fail(context, &volumes, now, cause),
                (_, None, _) if absent.contains(&agent) => {
                    fail(context, &volumes, now, "its agent is not connected");
                }
                (_, Some(_), Some(hold)) => self.postpone(context, &volumes, hold),
                (Ok(access), Some(_), None)
                    if may_start && self.admits(context, &lane, &volumes) =>
                {
                    let resources = volumes.iter().map(|volume| volume.resource.clone()).collect();
                    let description = Description::new(context, &volumes);
                    let order = AgentOrder::Backup {
                        volumes: resources,
                        dumps: unit.dumps(),
                        description: description.clone(),
                    };
                    let suffix = lane.urgent.as_ref().unwrap_or(&lane.team);
                    let name = format!("backup-{}-{}-{suffix}", now.0, context.round.uptime_ms);
                    let (access, began_ms) = (access.clone(), context.round.uptime_ms);
                    let attempt =
                        Attempt { at: now, began_ms, name, access, volumes, description, order };
                    self.running.insert(lane, attempt);
                }
                _ => {
                    self.has_waiting = true;
                    show(context, &volumes, "waiting for its turn");
                }
            }
        }
        // The cluster's backup must include those that this round records.
        self.has_waiting |= !self.running.is_empty();
        self.running.retain(|lane, attempt| attempt.continues(context, lane.agent, journal_at));
    }

    /// Reports that a copy may be outdated. That is a failure once the agents have had the time to reconnect.
    fn postpone(&mut self, context: &mut Context<'_, '_>, volumes: &[Volume], hold: DataHold) {
        let cause = format!("its copy may be outdated: {}", hold.describe(context.round.view));
        if context.round.has_uptime(SILENCE_MAX_MS) {
            fail(context, volumes, context.now, &cause);
        } else {
            self.has_waiting = true;
            show(context, volumes, &cause);
        }
    }

    /// Returns whether a backup of some volumes can start in a lane.
    fn admits(&self, context: &mut Context<'_, '_>, lane: &Lane, volumes: &[Volume]) -> bool {
        let local = || self.running.iter().filter(|(other, _)| other.agent == lane.agent);
        // A unit changes its lane with its setting.
        let is_own = |it: &Volume| volumes.iter().any(|own| own.key() == it.key());
        let is_running = local().any(|(_, attempt)| attempt.volumes.iter().any(is_own));
        let neighbors =
            || local().filter(|(other, _)| other.urgent.is_some() == lane.urgent.is_some());
        let mut is_young = |it: &Attempt| !context.round.has_uptime(it.began_ms + HEAD_START_MS);
        !self.running.contains_key(lane)
            && !is_running
            && neighbors().filter(|(other, _)| other.team == lane.team).count() < URGENT_MAX
            && neighbors().filter(|(_, it)| is_young(it)).count() < STARTS_MAX
    }
}

/// Returns the agents with volumes that have been disconnected for [`SILENCE_MAX_MS`].
fn absent_agents(context: &mut Context<'_, '_>) -> BTreeSet<AgentId> {
    let parts = context.reports.units.iter().flat_map(|unit| &unit.parts);
    let absent = parts.filter_map(|part| part.agent).filter(|agent| {
        context.connected(*agent).is_none()
            && context.round.has_lasted(format!("{} absent", agent.0), SILENCE_MAX_MS)
    });
    absent.collect()
}

/// Lists the volumes that need a backup, in the order in which they get one.
fn due<'r>(context: &Context<'r, '_>) -> Vec<Due<'r>> {
    let (state, latest, mut queue) = (context.state, context.state.latest_times(), Vec::new());
    let saved_at = |volume: &Volume| latest.get(&*volume.key()).copied();
    for unit in context.reports.units.iter() {
        let agents: BTreeSet<AgentId> = unit.parts.iter().filter_map(|part| part.agent).collect();
        queue.extend(agents.into_iter().map(|agent| Due {
            unit,
            agent,
            volumes: unit.protected(agent),
        }));
    }
    queue.retain(|Due { unit, volumes, .. }| {
        let requests =
            state.requests.iter().filter(|(path, _)| volumes.iter().any(|it| it.is_under(path)));
        let reinstated =
            volumes.iter().filter_map(|it| reinstated_at(context.round.state, it, saved_at(it)?));
        let requested = requests.map(|(_, at)| *at).chain(reinstated).max();
        let is_due = volumes
            .iter()
            .any(|it| state.is_due(&it.key(), (saved_at(it), requested), context.now))
            || next_backup(context.round.state, unit).is_some_and(|at| at <= context.now);
        // A first backup of a service that is still starting would protect nothing for a whole interval.
        is_due
            && (volumes.iter().any(|it| requested > saved_at(it)) || !is_rolling_out(context, unit))
    });
    // A unit that is slow or keeps failing is always due, so the one with the oldest attempt is first.
    let attempted =
        |volume: &Volume| state.failures.get(&*volume.key()).map(|it| it.at).max(saved_at(volume));
    queue.sort_by_cached_key(|due| due.volumes.iter().map(attempted).min());
    queue
}

/// Returns whether a transfer takes or replaces any of an agent's volumes.
fn affects(transfer: &Transfer, agent: AgentId, volumes: &[Volume]) -> bool {
    volumes.iter().any(|volume| transfer.has(volume) || transfer.writes(agent, volume))
}

/// Returns whether any of an agent's volumes has turned out to be an older copy, or restored masters may still find a newer one.
fn is_superseded(context: &Context<'_, '_>, agent: AgentId, volumes: &[Volume]) -> bool {
    let (state, view) = (context.round.state, context.round.view);
    let is_saved = |part: &&Part| {
        !part.owner.is_empty() && volumes.iter().any(|it| it.labels() == part.labels)
    };
    (may_lack_events(state) || !outdated(state, view).is_empty())
        && context.reports.units.iter().any(|unit| {
            let mut saved = unit.parts.iter().filter(is_saved).peekable();
            saved.peek().is_some()
                && (saved.any(|part| part.agent != Some(agent))
                    || backup_hold(state, view, unit, agent).is_some())
        })
}

fn is_rolling_out(context: &Context<'_, '_>, unit: &Unit) -> bool {
    let users = unit.parts.iter().flat_map(|part| &part.users);
    let mut services =
        users.filter_map(|id| context.round.state.services.get(&id.parse::<Path>().ok()?));
    services.any(|it| it.rollout.is_some() && context.now.since_ms(it.current.at) < ROLLOUT_MAX_MS)
}

fn show(context: &mut Context<'_, '_>, volumes: &[Volume], progress: &str) {
    for volume in volumes {
        context.show_backup(&volume.key(), progress);
    }
}

fn fail(context: &mut Context<'_, '_>, volumes: &[Volume], at: Time, cause: &str) {
    context.record([failure(
        at,
        volumes.iter().map(|volume| volume.key().into()).collect(),
        cause,
    )]);
}

impl Attempt {
    /// Repeats the order, and records its result. Returns false once it has ended.
    fn continues(
        &self,
        context: &mut Context<'_, '_>,
        agent: AgentId,
        journal_at: Option<Time>,
    ) -> bool {
        match context.assign(agent, self.name.clone(), TIMEOUT_MS, self.order.clone()) {
            Some(AgentStatus::Running(progress)) => {
                show(context, &self.volumes, &progress);
                return true;
            }
            None if !context
                .round
                .has_lasted(format!("{} {} silent", agent.0, self.name), SILENCE_MAX_MS) =>
            {
                show(context, &self.volumes, UNCONFIRMED);
                return true;
            }
            // Without a description, its place before that journal's backup would claim that the journal lists it.
            Some(AgentStatus::Done(Some(snapshot)))
                if Some(self.at) <= journal_at && snapshot.allocated_bytes.is_none() =>
            {
                show(context, &self.volumes, "waiting for the cluster's backup");
                return true;
            }
            Some(AgentStatus::Done(Some(snapshot))) => {
                let command = self.description.success(snapshot, context);
                context.record([command]);
            }
            Some(AgentStatus::Failed(cause)) => fail(context, &self.volumes, self.at, &cause),
            None | Some(AgentStatus::Done(None)) => {
                fail(
                    context,
                    &self.volumes,
                    self.at,
                    "its agent does not respond, or runs Apache Mesos",
                );
            }
        }
        false
    }
}
