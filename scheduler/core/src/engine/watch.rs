//! What the leader remembers about the instances of an update, beyond the journal.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::{AgentId, TaskId, Time};
use task_preparation::observation::{Observation, Visits};

use crate::model::{Service, Uuid};
use crate::services::responses::ERRORS_LIMIT_MS;

/// Fewer errors in a row can be those of one visitor's odd requests.
const ERRORS_MIN: u64 = 3;
/// Errors stop counting this long after the latest, so that only lasting ones reach [`ERRORS_LIMIT_MS`].
const LAPSE_MS: u64 = ERRORS_LIMIT_MS / 2;
/// The previous version serves while at most one in this many of its responses is an error.
const TOLERANCE: u64 = 10;

/// What the leader has asked and learned during one rollout.
#[derive(Debug)]
pub(super) struct Watch {
    pub(super) deployment: Uuid,
    /// By the task and the route.
    pub(super) asked: BTreeMap<(TaskId, Option<String>), Asked>,
    /// The observations that are not recorded yet.
    pub(super) inbox: Vec<(TaskId, Observation)>,
    /// The tasks of the previous version that were asked. They may have terminated before they respond.
    pub(super) old_tasks: BTreeSet<TaskId>,
    pub(super) visitors: Visitors,
    /// The routes of the project that have responded since the old instances stopped.
    pub(super) confirmed: BTreeSet<String>,
}

/// When a route of the project is requested. It labels the request, because an agent merges those with one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Moment {
    Before,
    After,
}

impl Moment {
    /// Names a request for a route. No address contains a space.
    pub(super) fn label(self, route: &str) -> String {
        format!("{self:?} {route}")
    }

    /// Reverses [`Self::label`].
    pub(super) fn of(label: &str) -> Option<(Self, &str)> {
        [Self::Before, Self::After]
            .into_iter()
            .find_map(|moment| Some((moment, label.strip_prefix(moment.label("").as_str())?)))
    }
}

#[derive(Debug)]
pub(super) struct Asked {
    pub(super) agent: AgentId,
    pub(super) at: Time,
    pub(super) is_answered: bool,
}

impl Watch {
    /// Returns whether a task has ever answered an inquiry about a route.
    pub(super) fn has_answer(&self, task: &TaskId, route: &str) -> bool {
        self.asked.get(&(task.clone(), Some(route.to_owned()))).is_some_and(|own| own.is_answered)
    }
}

/// The recent responses of a service's instances.
#[derive(Debug, Default)]
pub(super) struct Visitors {
    /// The counts that are not compared yet.
    pub(super) inbox: Vec<Visits>,
    /// The new instances whose latest responses were mostly errors.
    streaks: BTreeMap<Uuid, Streak>,
    /// When the previous version last served, unless it has failed since.
    old_served_at: Option<Time>,
}

#[derive(Debug)]
struct Streak {
    errors: u64,
    first_at: Time,
    last_at: Time,
}

impl Visitors {
    /// Adds the counts of the inbox.
    pub(super) fn count(&mut self, service: &Service, now: Time) {
        let (mut old_requests, mut old_errors) = (0_u64, 0_u64);
        self.streaks.retain(|_, streak| now < streak.last_at.after_ms(LAPSE_MS));
        for Visits { instance, requests, errors, .. } in std::mem::take(&mut self.inbox) {
            let known = Uuid::parse(&instance).and_then(|id| service.instances.get(&id));
            let Some(instance) = known else { continue };
            if service.updated_by(service.version_of(instance)).is_none() {
                old_requests = old_requests.saturating_add(requests);
                old_errors = old_errors.saturating_add(errors);
            } else if errors > requests / 2 {
                let fresh = Streak { errors: 0, first_at: now, last_at: now };
                let streak = self.streaks.entry(instance.id).or_insert(fresh);
                (streak.errors, streak.last_at) = (streak.errors.saturating_add(errors), now);
            } else {
                self.streaks.remove(&instance.id);
            }
        }
        if old_requests > 0 {
            self.old_served_at = (old_errors <= old_requests / TOLERANCE).then_some(now);
        }
    }

    /// Returns when the errors of an instance next stop counting, unless none has errors.
    pub(super) fn next_lapse(&self) -> Option<Time> {
        self.streaks.values().map(|streak| streak.last_at.after_ms(LAPSE_MS)).min()
    }

    /// Returns whether a new instance fails its visitors while the previous version serves its own.
    pub(super) fn fails_alone(&self, instance: Uuid) -> bool {
        self.streaks.get(&instance).is_some_and(|streak| {
            streak.errors >= ERRORS_MIN
                && self.old_served_at.is_some_and(|at| at >= streak.first_at)
        })
    }
}
