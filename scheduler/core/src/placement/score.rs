//! The one score by which agents are ranked. It never excludes an agent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use statemachine::AgentId;
use statemachine::agent::Agent;
use statemachine::resources::Resources;

use super::demand::{Demand, MAINTENANCE_LEAD_MS, maintenance_period};
use super::links::cut_off_hosts;
use super::spread::Crowding;
use crate::host::View;
use crate::model::{Amounts, Criterion, Needs, State, Workload};

/// The number of agents without a drawback among which the best is sought.
pub(crate) const SAMPLE: usize = 32;
/// Two fits are equal if they leave the same number of whole CPUs, and of these parts of their agents' memory.
const MEMORY_PARTS: i64 = 4;

/// The rank of an agent for the next instance. The lowest wins, and an earlier field outweighs all later ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Score {
    risks: Risks,
    pub(crate) crowding: Crowding,
    /// Whether work without a time limit would have to leave for a maintenance window.
    has_window: bool,
    is_unprepared: bool,
    /// The tasks of a gang that would need other agents.
    gang_rest: usize,
    gpus_left: i64,
    /// For a job, the CPUs and the memory that would be left, in coarse steps.
    slack: (i64, i64),
    /// The CPUs that services use without a reservation, in tenths of the agent, and its tasks per 1,000 CPUs.
    load: (i64, i64),
}

/// What makes an instance likely to fail on an agent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Risks {
    failures: u8,
    is_cut_off: bool,
    /// Whether a maintenance window starts before the time limit ends.
    overruns_window: bool,
    is_full: bool,
}

impl Score {
    /// Returns whether nothing suggests that the instance would fail there, or have to leave.
    pub(crate) fn is_safe(&self) -> bool {
        self.risks == Risks::default() && !self.has_window
    }

    /// Returns whether another agent can be better only by its fit or its load.
    pub(crate) fn has_no_drawback(&self, demand: &Demand) -> bool {
        self.is_safe()
            && self.crowding.is_none()
            && !self.is_unprepared
            && (self.gpus_left == 0 || demand.needs.total().gpus.0 > 0)
    }

    /// Returns the criterion that decides between two scores.
    fn difference(&self, other: &Self) -> Option<Criterion> {
        let criteria = [
            (self.risks.failures != other.risks.failures, Criterion::Failures),
            (self.risks.is_cut_off != other.risks.is_cut_off, Criterion::Links),
            (self.risks.overruns_window != other.risks.overruns_window, Criterion::Maintenance),
            (self.risks.is_full != other.risks.is_full, Criterion::Memory),
            (self.crowding.groups != other.crowding.groups, Criterion::Preference),
            (self.crowding.agent != other.crowding.agent, Criterion::Spread),
            (self.has_window != other.has_window, Criterion::Maintenance),
            (self.is_unprepared != other.is_unprepared, Criterion::Prepared),
            (self.gang_rest != other.gang_rest, Criterion::Gang),
            (self.gpus_left != other.gpus_left, Criterion::Gpus),
            (self.slack != other.slack, Criterion::Fit),
            (self.load != other.load, Criterion::Load),
        ];
        criteria.into_iter().find_map(|(differs, ground)| differs.then_some(ground))
    }

    /// Returns the criteria by which it has won against its rivals.
    pub(crate) fn grounds<'a>(&self, rivals: impl Iterator<Item = &'a Self>) -> Vec<Criterion> {
        let mut grounds: Vec<Criterion> =
            rivals.map(|rival| self.difference(rival).unwrap_or(Criterion::Tie)).collect();
        grounds.sort_unstable();
        grounds.dedup();
        match grounds[..] {
            [] => grounds.push(Criterion::Only),
            [_, .., Criterion::Tie] => grounds.truncate(grounds.len() - 1),
            _ => {}
        }
        grounds
    }
}

/// Scores agents during one decision, and counts the placements that the state does not show yet.
#[derive(Debug)]
pub(crate) struct Scorer {
    cut_off: BTreeSet<Arc<str>>,
    /// The number of placements on each agent, and their resources.
    placed: BTreeMap<AgentId, (usize, Amounts)>,
}

impl Scorer {
    pub(crate) fn new(state: &State) -> Self {
        Self { cut_off: cut_off_hosts(state), placed: BTreeMap::new() }
    }

    /// Counts one instance as placed.
    pub(crate) fn place(&mut self, agent: AgentId, needs: &Needs) {
        let (count, amounts) = self.placed.entry(agent).or_default();
        (*count, *amounts) = (*count + 1, amounts.plus(1, needs.total()));
    }

    /// Returns the resources of the placements on an agent.
    pub(crate) fn taken(&self, agent: AgentId) -> Amounts {
        self.placed.get(&agent).map_or_default(|(_, amounts)| *amounts)
    }

    pub(crate) fn score(
        &self,
        (state, view): (&State, View<'_>),
        demand: &Demand,
        agent: &Agent,
    ) -> Score {
        let (needs, is_job) = (&*demand.needs, matches!(demand.workload, Some(Workload::Job(_))));
        let (placed, taken) = self.placed.get(&agent.id).copied().unwrap_or_default();
        let (total, needed, overused) =
            (usable(needs, &agent.total), needs.total(), overused(state, agent.id));
        let mut free = total.plus(-1, usable(needs, &agent.used)).plus(-1, taken);
        free.mem.0 = free.mem.0.saturating_sub(overused.mem.0);
        let copies = if demand.is_gang { free.copies(needed).min(demand.count) } else { 1 };
        let left = free.plus(-(copies as i64), needed);
        let window = maintenance_period(view, agent.id).filter(|period| view.now < period.end);
        let starts_at = window.map(|period| period.start.after_ms(MAINTENANCE_LEAD_MS));
        let has_peers = !is_job || demand.is_gang || demand.network.is_some();
        let spreads =
            (!is_job || !needs.preferences.is_empty()) && !crate::planted("ReplicasStacked");
        let cpus = total.cpus.0.max(1);
        Score {
            risks: Risks {
                failures: demand.avoidance.failures(agent.id),
                is_cut_off: has_peers && self.cut_off.contains(&agent.description.hostname),
                overruns_window: starts_at
                    .zip(demand.duration_ms)
                    .is_some_and(|(start, limit_ms)| start < view.now.after_ms(limit_ms)),
                is_full: left.mem.0 < 0 || left.gpus.0 < 0,
            },
            crowding: if spreads {
                demand.spread.crowding(view, needs, agent)
            } else {
                Crowding::default()
            },
            has_window: starts_at.is_some() && demand.duration_ms.is_none(),
            is_unprepared: demand.avoidance.is_unprepared(agent.id),
            gang_rest: demand.together().saturating_sub(copies),
            gpus_left: left.gpus.0,
            slack: match left.cpus.0 {
                _ if !is_job => (0, 0),
                ..0 => (i64::MAX, 0),
                rest => (rest / 1000, left.mem.0.saturating_mul(MEMORY_PARTS) / total.mem.0.max(1)),
            },
            load: (
                overused.cpus.0.saturating_mul(10) / cpus,
                (agent.tasks.len() + placed) as i64 * 1_000_000 / cpus,
            ),
        }
    }
}

/// Returns what the services on an agent are measured to use above their reservations.
fn overused(state: &State, agent: AgentId) -> Amounts {
    let Some(roles) = state.platform.usage.agents.get(&agent) else { return Amounts::default() };
    roles.values().fold(Amounts::default(), |sum, part| {
        sum.plus(1, Amounts { cpus: part.cpus(), mem: part.memory(), ..Amounts::default() })
    })
}

/// Sums the regular resources that are unreserved, or reserved for the whole role.
fn usable(needs: &Needs, resources: &Resources) -> Amounts {
    Amounts::sum(resources, |resource| {
        !resource.revocable
            && resource
                .reservations
                .last()
                .is_none_or(|held| held.labels.is_empty() && needs.role.is_within(&held.role))
    })
}
