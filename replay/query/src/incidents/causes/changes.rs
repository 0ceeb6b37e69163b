//! Reads what clients did to one workload: when they stopped or signalled it, and which updates could have broken it.

use event_log::incidents::Incident;
use history::notes::{Category, Object, Recorded};
use history::topics::{Topic, path_of};
use scheduler_core::Event;
use scheduler_core::model::{Outcome, RunOutcome, Scale, Spec};

use super::symptom::{Class, GAP_MS, Source, Symptom};
use crate::incidents::describe::Draft;
use crate::incidents::search::{Found, Search};
use crate::incidents::trace::{EARLIER_MAX, changed_fields, defines, is_stop};

/// The summaries of the signals that end most programs, and of the one that suspends all.
const ENDING_SIGNALS: [&str; 3] = ["was sent SIGINT", "was sent SIGQUIT", "was sent SIGTERM"];
const SUSPENSION: &str = "was sent SIGSTOP";

/// A change of a definition, or a restart.
#[derive(Debug)]
pub(super) struct Update {
    pub(super) action: Incident,
    /// Empty for a restart.
    pub(super) fields: Vec<String>,
    /// When its deployment ended, or its job first succeeded.
    pub(super) ended_at: Option<u64>,
    pub(super) has_succeeded: bool,
    pub(super) changes_resources: bool,
}

/// An action, with its event if that is the built-in scheduler's.
type Action = (Incident, Option<Event>);

/// The actions on a workload, oldest first.
pub(super) struct Changes(Vec<Action>);

impl Changes {
    /// Reads the actions from `since` up to an entry, and the definition before them.
    pub(super) fn read(search: &mut Search<'_>, name: &str, since: u64, last: u64) -> Found<Self> {
        let (path, object, mut found) = (path_of(name), Object::Workload(name.into()), Vec::new());
        for category in [Category::Change, Category::Access] {
            for index in search.before(Topic::Below(&path, category), last, EARLIER_MAX)? {
                let entry = search.entry(index)?;
                if !search.may_view(name, entry.batch.at) {
                    break;
                }
                let (notes, mut is_base) = (entry.notes(), category == Category::Access);
                let own =
                    notes.iter().filter(|own| own.object == object && own.category == category);
                for note in own {
                    let event = match note.event {
                        Recorded::Scheduler(event, _) => Some(event.clone()),
                        Recorded::Cluster(_) => None,
                    };
                    is_base |= event.as_ref().is_some_and(defines);
                    found.push((Draft::of(search, &entry, note)?.into_event(), event));
                }
                if is_base && entry.batch.at.0 < since {
                    break;
                }
            }
        }
        found.sort_by_key(|(action, _)| action.index);
        Ok(Self(found))
    }

    /// Lists the stops, kills and signals. `failures` show whether another signal has ended a program.
    pub(super) fn interruptions(&self, failures: &[Symptom], until: u64) -> Vec<Symptom> {
        let (mut found, mut stopped_until) = (Vec::new(), 0);
        for (at, (action, event)) in self.0.iter().enumerate() {
            let (mut symptom, later) =
                (Symptom::new(action.clone(), Source::Related), &self.0[at + 1..]);
            let until_next = |ends: &dyn Fn(&Action) -> bool| {
                later.iter().find(|next| ends(next)).map_or(until, |(next, _)| next.first)
            };
            let is_followed_by_exit = |failure: &Symptom| {
                failure.class == Class::Exited
                    && failure.incident.name == action.name
                    && (symptom.start..=symptom.end).contains(&failure.start)
            };
            if action.first < stopped_until {
                continue;
            }
            if event.as_ref().is_some_and(halts) && action.kind != "created" {
                stopped_until = until_next(&|(_, next)| next.as_ref().is_some_and(resumes));
                symptom.end = stopped_until;
                if action.kind == "updated" {
                    symptom.incident.summary = "was updated to 0 instances".into();
                }
            } else if action.summary == SUSPENSION {
                symptom.end = until_next(&|(next, _)| next.kind != "access");
            } else if ENDING_SIGNALS.contains(&action.summary.as_str()) {
                symptom.end = action.first.saturating_add(GAP_MS);
            } else if action.kind != "killed"
                && !(action.kind == "signal" && failures.iter().any(is_followed_by_exit))
            {
                continue;
            }
            found.push(symptom);
        }
        found
    }

    /// Lists what clients have run or accessed.
    pub(super) fn accesses(&self) -> Vec<Incident> {
        let actions = self.0.iter().map(|(action, _)| action);
        actions.filter(|action| action.kind == "access").cloned().collect()
    }

    /// Lists the updates and restarts. Automatic rollbacks and starts return to what has worked, and do not count.
    pub(super) fn updates(&self, search: &Search<'_>, has_values: bool) -> Vec<Update> {
        let (mut found, mut before) = (Vec::new(), None::<&Event>);
        for (action, event) in &self.0 {
            let Some(event) = event.as_ref().filter(|_| action.kind != "access") else { continue };
            let is_requested = action.principal.is_some() || action.origin.is_some();
            let is_update =
                action.kind == "updated" || action.kind == "rolled-back" && is_requested;
            let base = before.filter(|base| is_update && !is_stop(base) && !halts(event));
            let fields = base.map_or_default(|base| {
                changed_fields(search, &action.name, (base, event), has_values)
            });
            if !fields.is_empty() || action.kind == "restarted" {
                let end = end_of(search, action.first, event);
                let limits = |event: &Event| {
                    let containers =
                        spec_of(event).into_iter().flat_map(|spec| &spec.template.containers);
                    containers.map(|own| (own.resources, own.limits)).collect::<Vec<_>>()
                };
                found.push(Update {
                    action: action.clone(),
                    fields,
                    ended_at: end.map(|(at, _)| at),
                    has_succeeded: end.is_some_and(|(_, has_succeeded)| has_succeeded),
                    changes_resources: base.is_some_and(|base| limits(base) != limits(event)),
                });
            }
            if defines(event) {
                before = Some(event);
            } else if matches!(event, Event::JobDeleted { .. } | Event::ServiceDeleted { .. }) {
                before = None;
            }
        }
        found
    }
}

fn halts(event: &Event) -> bool {
    is_stop(event)
        || matches!(
            event,
            Event::ServiceDeleted { .. } | Event::ServiceDefined { scale: Scale::Count(0), .. }
        )
}

fn resumes(event: &Event) -> bool {
    matches!(event, Event::ServiceDefined { .. }) && !halts(event)
}

fn spec_of(event: &Event) -> Option<&Spec> {
    match event {
        Event::ServiceDefined { spec, .. } => spec.as_deref(),
        Event::JobDefined { spec, .. } => Some(&spec.task),
        _ => None,
    }
}

/// Returns when the deployment of an update ended and whether it succeeded, or the first success of a job after `at`.
fn end_of(search: &Search<'_>, at: u64, event: &Event) -> Option<(u64, bool)> {
    let state = &search.newest.scheduler;
    match event {
        Event::ServiceDefined { deployment, .. } => {
            // A pruned deployment has ended at an unknown time, so only an immediate failure is evidence.
            let Some(known) = state.deployment(*deployment) else { return Some((at, false)) };
            let (end, outcome) = known.outcome.as_ref()?;
            Some((end.0, *outcome == Outcome::Succeeded))
        }
        Event::JobDefined { job, .. } => {
            let mut runs = state.jobs.get(job)?.history.iter().filter(|run| run.due.0 >= at);
            runs.find_map(|run| match run.outcome? {
                (end, RunOutcome::Succeeded) => Some((end.0, true)),
                _ => None,
            })
        }
        _ => None,
    }
}
