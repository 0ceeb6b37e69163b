//! Decides which conditions are outages, and groups them for each webhook.
//!
//! `causes` traces each problem to a host, a dependency or planned work. This file measures how long the unplanned ones last, and
//! `grouping` begins and ends the outages. It runs within the rounds of the recorder, so no condition can open and end unseen.

mod causes;
mod grouping;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::conditions::{Code, Problem};
use platform_state::webhooks::Member;
use scheduler_core::model::Path;
use statemachine::Time;

use self::causes::{Causes, Origin};
use super::recorder::Round;
use super::survey::Survey;

/// How long a problem must be present before it begins an outage.
const LASTING_SECS: u64 = 10;
/// The same for hosts and masters, whose daemons restart during an upgrade.
const HOST_LASTING_SECS: u64 = 15;
/// An absence undoes the presence of this much less time, so a problem that flaps lasts in the end.
const DECAY_DIVISOR: u64 = 4;
/// How long the traces of planned work are excused after it. It exceeds the delay of a failed backup's retry.
const AFTERMATH_SECS: u64 = 900;
/// Fewer failed requests than this can be abandoned long polls.
const CONCLUSIVE_ERRORS: u64 = 5;
/// The interval of rounds while a problem is excused, because some excuses expire.
const REVIEW_SECS: u64 = 5;

/// The leader's memory of the problems that could become outages.
#[derive(Debug, Default)]
pub(super) struct Outages {
    /// By the key of a problem, or the subject of an absent host.
    watches: BTreeMap<Arc<str>, Watch>,
    uptime_ms: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Watch {
    /// The time for which it was present, less the decay.
    lasted_ms: u64,
    is_present: bool,
    /// When it was last excused, with its [evidence](causes::Trace::evidence) at that time.
    excused: Option<(Time, Option<u64>)>,
    /// The number of failed requests with which it appeared.
    first_errors: Option<u64>,
}

/// An unplanned problem that is present.
#[derive(Debug)]
struct Suspect<'a> {
    problem: &'a Problem,
    code: Code,
    member: Member,
    /// The absent host that has caused it.
    absent_host: Option<Arc<str>>,
    /// The key of a host's problem that has evidently caused it.
    host_fault: Option<Arc<str>>,
    /// A service that it may need, and what is wrong with that.
    dependency: Option<(Path, &'static str)>,
    start: Time,
    /// Whether its condition is open.
    is_recorded: bool,
    /// Whether it has also lasted for long enough to begin an outage.
    is_due: bool,
}

/// Identifies an object among those of all kinds.
fn subject(kind: &str, object: &str) -> Arc<str> {
    format!("{kind} {object}").into()
}

impl Outages {
    /// Runs one round. `appeared` returns the start of a problem that has no condition yet.
    pub(super) fn step(
        &mut self,
        round: &mut Round<'_>,
        survey: &Survey<'_>,
        appeared: impl Fn(&str) -> Option<Time>,
        second_ms: u64,
    ) {
        let (state, now) = (round.state, round.view.now);
        let mut earlier = self.advance(round.uptime_ms, second_ms);
        if !state.platform.webhooks.webhooks.values().any(|it| it.subscription.selects_outages()) {
            return;
        }
        let (mut causes, mut lost) = (Causes::new(state, round.view, survey), Vec::new());
        for host in causes.absent_hosts() {
            let key = subject("host", &host);
            let watch = Watch { is_present: true, ..earlier.remove(&key).unwrap_or_default() };
            lost.extend(watch.has_lasted(round, HOST_LASTING_SECS * second_ms).then_some(host));
            self.watches.insert(key, watch);
        }
        let mut suspects = Vec::new();
        for (key, problem) in survey.present() {
            let Some(trace) = causes.trace(problem) else { continue };
            let mut watch = earlier.remove(key).unwrap_or_default();
            if trace.origin == Origin::Planned {
                watch = Watch { excused: Some((now, trace.evidence)), ..Watch::default() };
            }
            let is_aftermath = watch.excused.is_some_and(|(at, known)| {
                now.since_ms(at) < AFTERMATH_SECS * second_ms && trace.is_explained_by(known)
            });
            if trace.origin == Origin::Planned || is_aftermath {
                round.wake_in(REVIEW_SECS * second_ms);
                self.watches.insert(key.clone(), watch);
                continue;
            }
            let absent_host = trace.origin.absent_host();
            watch.is_present = absent_host.is_none();
            let is_of_host = matches!(&*problem.kind, "host" | "master");
            let needed_ms = if is_of_host { HOST_LASTING_SECS } else { LASTING_SECS } * second_ms;
            let has_lasted = match &absent_host {
                Some(host) => lost.contains(host),
                None => watch.has_lasted(round, needed_ms),
            };
            let errors = trace.evidence.filter(|_| trace.code == Code::REQUESTS_FAILING);
            let is_confirmed = errors.is_none_or(|errors| watch.confirm(errors));
            self.watches.insert(key.clone(), watch);
            if !is_confirmed {
                continue;
            }
            let condition = state.platform.conditions.open.get(key);
            let start = condition.map(|it| it.start).or_else(|| appeared(key)).unwrap_or(now);
            suspects.push(Suspect {
                problem: condition.map_or(problem, |it| &it.problem),
                member: trace.member(problem),
                start: watch.excused.map_or(start, |(at, _)| start.max(at)),
                is_recorded: condition.is_some(),
                is_due: condition.is_some() && has_lasted,
                code: trace.code,
                host_fault: trace.host_fault,
                dependency: trace.dependency,
                absent_host,
            });
        }
        // A problem can also be missing because a worse one stands for it. Recovering requests keep their excuse.
        earlier.retain(|key, watch| {
            watch.lasted_ms > 0
                || survey.verdict(key).is_some()
                || survey.request_errors(key).is_some()
        });
        self.watches.extend(earlier);
        grouping::step(round, (survey, &causes), &suspects, second_ms);
    }

    /// Takes the watches, after adding the time since the last round.
    fn advance(&mut self, uptime_ms: u64, second_ms: u64) -> BTreeMap<Arc<str>, Watch> {
        let passed_ms = uptime_ms - std::mem::replace(&mut self.uptime_ms, uptime_ms);
        let mut watches = std::mem::take(&mut self.watches);
        for watch in watches.values_mut() {
            watch.lasted_ms = if std::mem::take(&mut watch.is_present) {
                (watch.lasted_ms + passed_ms).min(HOST_LASTING_SECS * second_ms)
            } else {
                watch.lasted_ms.saturating_sub(passed_ms.div_ceil(DECAY_DIVISOR))
            };
        }
        watches
    }
}

impl Watch {
    /// Notes the number of failed requests, and returns whether they are many, or more than at first.
    fn confirm(&mut self, errors: u64) -> bool {
        let first = self.first_errors.map_or(errors, |known| known.min(errors));
        self.first_errors = Some(first);
        errors >= CONCLUSIVE_ERRORS || errors > first
    }

    /// Returns whether it is present, and has been for a duration. If not, a round follows when that can be so.
    fn has_lasted(self, round: &mut Round<'_>, duration_ms: u64) -> bool {
        self.is_present
            && round.has_uptime(round.uptime_ms + duration_ms.saturating_sub(self.lasted_ms))
    }
}
