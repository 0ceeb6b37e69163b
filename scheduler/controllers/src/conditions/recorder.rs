//! Opens, changes and ends conditions, slowly enough that no problem can fill the journal.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use platform_state::conditions::{Command, OPEN_MAX};
use statemachine::Time;

use super::findings::{Findings, Verdict};
use super::outages::Outages;
use super::survey::Survey;
use crate::{Controller, planted};

pub(super) type Round<'a> = crate::Round<'a, Infallible, Infallible>;

/// A condition opens if its problem is present this long after it appeared.
const OPENING_SECS: u64 = 10;
/// A problem is over once it has been absent for this long.
const CLEARING_SECS: u64 = 30;
/// A problem that is over before its condition opens still opens it at this return, after absences of less than [`RETURN_SECS`].
const OPENING_RETURNS: u32 = 2;
const RETURN_SECS: u64 = 600;
/// The minimum time between two causes of a condition. It grows with the condition's age.
const CHANGE_SECS: u64 = 60;
/// The number of events that a leader may record at once. After that, it records one per second.
const BURST: u64 = 1000;
/// The maximum number of open conditions of one namespace.
const NAMESPACE_OPEN_MAX: usize = 500;

/// The controller of conditions. The simulation shortens its second.
#[derive(Debug, Default)]
pub struct Recorder<const SECOND_MS: u64 = 1000> {
    /// When each problem without a condition appeared.
    appeared: BTreeMap<Arc<str>, Appearance>,
    /// When each of those, and each problem with a condition, disappeared.
    disappeared: BTreeMap<Arc<str>, Moment>,
    /// The uptime at which the whole burst is available again.
    refilled_ms: u64,
    outages: Outages,
}

#[derive(Clone, Copy, Debug)]
struct Moment {
    time: Time,
    uptime_ms: u64,
}

#[derive(Clone, Copy, Debug)]
struct Appearance {
    since: Moment,
    /// How often the problem has returned after it was over.
    returns: u32,
}

impl Moment {
    fn of(round: &Round<'_>) -> Self {
        Self { time: round.view.now, uptime_ms: round.uptime_ms }
    }
}

impl<const SECOND_MS: u64> Controller for Recorder<SECOND_MS> {
    type Reports = Findings;
    type Order = Infallible;
    type Outcome = Infallible;
    type Output = ();

    const NAME: &'static str = "conditions";
    const PAUSE_MS: u64 = 1000;

    fn step(&mut self, round: &mut Round<'_>, reports: &Findings) {
        let survey = Survey::new(round.state, round.view, Some(reports));
        if let Some(due) = survey.due() {
            round.is_due(due);
        }
        self.track(round, &survey);
        self.end(round);
        self.open(round, &survey);
        self.change(round, &survey);
        let appeared = |key: &str| self.appeared.get(key).map(|it| it.since.time);
        self.outages.step(round, &survey, appeared, SECOND_MS);
    }
}

impl<const SECOND_MS: u64> Recorder<SECOND_MS> {
    /// Notes which problems have appeared and disappeared. A short absence does not restart the wait of one that flaps.
    fn track(&mut self, round: &Round<'_>, survey: &Survey<'_>) {
        let (open, now) = (&round.state.platform.conditions.open, Moment::of(round));
        let before = std::mem::take(&mut self.disappeared);
        let was_absent = |key: &str, seconds: u64| {
            before
                .get(key)
                .is_some_and(|since| now.uptime_ms >= since.uptime_ms + seconds * SECOND_MS)
        };
        self.appeared.retain(|key, _| !open.contains_key(key) && !was_absent(key, RETURN_SECS));
        for (key, _) in survey.current().filter(|(key, _)| !open.contains_key(*key)) {
            let Some(known) = self.appeared.get_mut(key) else {
                self.appeared.insert(key.clone(), Appearance { since: now, returns: 0 });
                continue;
            };
            if was_absent(key, CLEARING_SECS) {
                *known = Appearance { since: now, returns: known.returns.saturating_add(1) };
            }
        }
        let unrecorded = self
            .appeared
            .keys()
            .filter(|key| !matches!(survey.verdict(key), Some(Verdict::Present(_))));
        let recorded = open.keys().filter(|key| survey.verdict(key).is_none());
        self.disappeared.extend(
            unrecorded
                .chain(recorded)
                .map(|key| (key.clone(), before.get(key).copied().unwrap_or(now))),
        );
    }

    fn end(&mut self, round: &mut Round<'_>) {
        for key in round.state.platform.conditions.open.keys() {
            let Some(since) =
                self.disappeared.get(key).copied().filter(|_| !planted("ConditionNeverEnds"))
            else {
                continue;
            };
            let clearing_ms = CLEARING_SECS * SECOND_MS;
            if (round.has_uptime(since.uptime_ms + clearing_ms) || planted("ConditionNotDamped"))
                && self.may_record(round)
            {
                round.commit(Command::EndCondition { key: key.clone(), end: since.time });
            }
        }
    }

    fn open(&mut self, round: &mut Round<'_>, survey: &Survey<'_>) {
        let open = &round.state.platform.conditions.open;
        let (mut total, mut counts) = (open.len(), BTreeMap::<Option<&str>, usize>::new());
        for condition in open.values() {
            *counts.entry(condition.problem.namespace()).or_default() += 1;
        }
        for (key, problem) in survey.current() {
            let Some(Appearance { since, returns }) = self.appeared.get(key).copied() else {
                continue;
            };
            let count = counts.entry(problem.namespace()).or_default();
            let fits = total < OPEN_MAX && (problem.owner.is_none() || *count < NAMESPACE_OPEN_MAX);
            if fits
                && (returns >= OPENING_RETURNS
                    || round.has_uptime(since.uptime_ms + OPENING_SECS * SECOND_MS))
                && self.may_record(round)
            {
                round.commit(Command::RaiseCondition {
                    problem: survey.explained(problem),
                    start: since.time,
                });
                *count += 1;
                total += 1;
            }
        }
    }

    /// Records other causes. Their number grows only with the logarithm of a condition's duration.
    fn change(&mut self, round: &mut Round<'_>, survey: &Survey<'_>) {
        let open = &*round.state.platform.conditions.open;
        for (key, condition) in open {
            let Some(Verdict::Present(problem)) = survey.verdict(key) else { continue };
            // A service needs a moment to start after its host has returned.
            let is_recovering = problem.link.is_none()
                && condition.problem.link.as_ref().is_some_and(|link| {
                    let (host, codes) = link.target();
                    codes.iter().any(|code| open.contains_key(&code.key(host)))
                });
            let has_new_link = problem.link.is_some() && condition.problem.link.is_none();
            let pause_ms =
                condition.changed_at.since_ms(condition.start).max(CHANGE_SECS * SECOND_MS);
            if survey.differs(problem, &condition.problem)
                && !is_recovering
                && (has_new_link || round.is_due(condition.changed_at.after_ms(pause_ms)))
                && self.may_record(round)
            {
                round.commit(Command::RaiseCondition {
                    problem: survey.explained(problem),
                    start: condition.start,
                });
            }
        }
    }

    /// Takes one event from the rate limit.
    fn may_record(&mut self, round: &mut Round<'_>) -> bool {
        let refilled_ms = self.refilled_ms.max(round.uptime_ms) + SECOND_MS;
        let is_allowed = round.has_uptime(refilled_ms.saturating_sub(BURST * SECOND_MS));
        if is_allowed {
            self.refilled_ms = refilled_ms;
        }
        is_allowed
    }
}
