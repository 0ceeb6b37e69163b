//! Samples role shares and task states over a period, with leader changes and agent losses.

mod axis;
mod chart;

use std::collections::BTreeMap;

use statemachine::resources::Quantities;
use statemachine::{Batch, Event, Role, State, TaskState, Time};

use crate::batches::Next;
use crate::journal::Journal;
use crate::moment::Moment;
use crate::past::PastError;

/// However long the time is, so many moments of it are looked at, at even distances.
const SAMPLES: u64 = 800;

/// Samples of a time, and what happened in it.
#[derive(Clone, Debug, PartialEq)]
pub struct Timeline {
    /// The cluster's id.
    pub cluster: String,
    /// When it begins.
    pub from: Time,
    /// When it ends.
    pub to: Time,
    /// In order; each holds until the next.
    pub samples: Vec<Sample>,
    /// Changes of leader.
    pub elections: Vec<Time>,
    /// Agents that became unreachable or were marked gone.
    pub losses: Vec<Time>,
    /// What is missing of the history.
    pub gaps: Vec<Gap>,
}

/// A time of which nothing is known.
#[derive(Clone, Debug, PartialEq)]
pub struct Gap {
    /// First and last entry that no file holds.
    pub entries: (u64, u64),
    /// When the last state before it was.
    pub from: Time,
    /// When the first state after it was.
    pub to: Time,
}

/// The cluster at one time.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// When.
    pub at: Time,
    /// The dominant share of what each role uses; offers are not in it.
    pub shares: BTreeMap<Role, f64>,
    /// How many tasks are in each state; those that are over only until that is acknowledged.
    pub tasks: BTreeMap<TaskState, usize>,
}

impl Sample {
    fn of(state: &State, at: Time) -> Self {
        let mut tasks = BTreeMap::new();
        for task in state.tasks.values() {
            *tasks.entry(task.state).or_default() += 1;
        }
        Self { at, shares: shares(state), tasks }
    }
}

/// The dominant share of what each role uses, if it uses anything; offers are not in it.
pub fn shares(state: &State) -> BTreeMap<Role, f64> {
    let held = state.book.held.by_role();
    let mut used: BTreeMap<&Role, Quantities> =
        held.map(|(role, holding)| (role, holding.quantities.clone())).collect();
    for offer in state.offers.values() {
        if let Some(used) = used.get_mut(&offer.role) {
            offer.resources.iter().for_each(|resource| used.remove(resource));
        }
    }
    let share =
        |(role, used): (&Role, Quantities)| (role.clone(), used.share_of(&state.book.total));
    used.into_iter().map(share).filter(|(_, share)| *share > 0.0).collect()
}

impl Journal {
    /// What went on between two moments, as far as the history goes.
    ///
    /// # Errors
    /// When one of them is outside of the history, they are not in order, or something cannot be read.
    pub fn timeline(&self, from: Moment, to: Moment) -> Result<Timeline, PastError> {
        from.check_before(to)?;
        let end = self.past(to)?;
        let mut past = self.past(from)?;
        let mut batches = self.next_after(past.index, end.index).peekable();
        let begin = match (from, batches.peek()) {
            (Moment::Time(time), _) => time,
            // before the first decision there is no time
            (_, Some(Ok(Next::Batch(_, batch)))) if past.state.cluster.now == Time(0) => batch.at,
            _ => past.state.cluster.now,
        };
        let to = end.state.cluster.now;
        let begin = begin.min(to);
        let step = (to.since_ms(begin) / SAMPLES).max(1);
        let mut line = Timeline {
            cluster: end.state.cluster.id.to_string(),
            from: begin,
            to,
            samples: Vec::new(),
            elections: Vec::new(),
            losses: Vec::new(),
            gaps: Vec::new(),
        };
        // nothing changes up to a decision
        let due_after = |at: Time| begin.after_ms((at.since_ms(begin) / step + 1) * step);
        let mut due = begin;
        for decided in batches {
            let batch = match decided? {
                Next::Batch(_, batch) => batch,
                Next::Behind(entries, behind) => {
                    line.skip(entries, &past.state, &behind.state);
                    due = due_after(behind.state.cluster.now);
                    past = *behind;
                    continue;
                }
            };
            if batch.at >= due {
                line.samples.push(Sample::of(&past.state, due));
                due = due_after(batch.at);
            }
            line.take(&batch, &mut past.state);
        }
        line.samples.push(Sample::of(&past.state, to));
        Ok(line)
    }
}

impl Timeline {
    fn take(&mut self, batch: &Batch, state: &mut State) {
        batch.apply(state);
        for event in batch.records.iter().flat_map(|record| &record.events) {
            match event {
                Event::LeaderElected(_) => self.elections.push(batch.at),
                Event::AgentUnreachable(_) | Event::AgentGone(_) => self.losses.push(batch.at),
                _ => {}
            }
        }
    }

    /// Passes over entries that are missing between two states.
    fn skip(&mut self, entries: (u64, u64), before: &State, after: &State) {
        let (from, to) = (before.cluster.now.max(self.from), after.cluster.now);
        self.samples.push(Sample { at: from, shares: BTreeMap::new(), tasks: BTreeMap::new() });
        self.samples.push(Sample::of(after, to));
        self.gaps.push(Gap { entries, from, to });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Step, Tape, story, with_gap, written};

    /// The story with a second between its batches.
    fn line(from: Moment, to: Moment) -> Timeline {
        let mut batches = story();
        for (batch, second) in batches.iter_mut().zip(1..) {
            batch.at = Time(second * 1000);
        }
        let dir = written(batches.into_iter().map(Step::Batch).collect());
        let journal = Journal::open(dir.path()).expect("a journal");
        journal.timeline(from, to).expect("inside of the history")
    }

    #[test]
    fn what_roles_and_tasks_did_is_sampled() {
        let all = line(Moment::Index(0), Moment::Now);
        assert_eq!((all.from, &all.elections[..]), (Time(1000), &[Time(1000)][..]));
        let shares: Vec<_> = all.samples.iter().flat_map(|it| it.shares.values()).collect();
        assert!(shares.contains(&&0.25), "one cpu of four: {shares:?}");
        let mut states: Vec<_> = all.samples.iter().flat_map(|it| it.tasks.keys()).collect();
        states.dedup();
        assert_eq!(states, [&TaskState::Staging, &TaskState::Running]);
        assert!(all.samples.is_sorted_by_key(|sample| sample.at));
        assert_eq!(all.samples.last().map(|sample| sample.at), Some(all.to));
    }

    #[test]
    fn what_lies_before_and_behind_a_gap_is_drawn() {
        let (_dir, journal) = with_gap(&Tape::of_agents().batches(), 20..22);
        let all = journal.timeline(Moment::Index(0), Moment::Now).expect("both parts");
        let [gap] = &all.gaps[..] else { panic!("one gap: {:?}", all.gaps) };
        assert_eq!(Some(gap.entries), journal.gaps().next());
        assert!(all.from < gap.from && gap.from < gap.to && gap.to < all.to, "{gap:?}");
        assert!(all.samples.is_sorted_by_key(|sample| sample.at));
        let behind = Moment::Index(gap.entries.1 + 1);
        let behind = journal.timeline(behind, Moment::Now).expect("no gap in it");
        assert_eq!((behind.gaps.len(), behind.samples.last()), (0, all.samples.last()));
        assert!(all.svg().contains(&format!("no file holds entries {}", gap.entries.0)));
    }

    #[test]
    fn a_part_is_as_the_whole_was_then() {
        let all = line(Moment::Index(0), Moment::Now);
        let late = line(Moment::Time(Time(all.to.0 - 1000)), Moment::Now);
        assert_eq!((late.to, late.elections.len()), (all.to, 0));
        assert_eq!(late.samples.last(), all.samples.last());
    }
}
