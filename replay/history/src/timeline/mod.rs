//! Samples role shares and task states over a period, with leader changes and agent losses.

mod axis;
mod chart;

use std::collections::BTreeMap;

use statemachine::{Batch, Event, Role, State, TaskState, Time};

use crate::batches::Next;
use crate::journal::Journal;
use crate::moment::Moment;
use crate::past::PastError;

/// The number of evenly spaced samples, whatever the length of the period.
const SAMPLES: u64 = 800;

/// Samples and notable events of a period.
#[derive(Clone, Debug, PartialEq)]
pub struct Timeline {
    /// The cluster's id.
    pub cluster: String,
    /// The start of the period.
    pub from: Time,
    /// The end of the period.
    pub to: Time,
    /// Samples in time order. Each is valid until the next.
    pub samples: Vec<Sample>,
    /// Changes of leader.
    pub elections: Vec<Time>,
    /// Agents that became unreachable or were marked gone.
    pub losses: Vec<Time>,
    /// Missing parts of the history.
    pub gaps: Vec<Gap>,
}

/// A period without history.
#[derive(Clone, Debug, PartialEq)]
pub struct Gap {
    /// The first and last missing entry.
    pub entries: (u64, u64),
    /// The time of the last state before the gap.
    pub from: Time,
    /// The time of the first state after the gap.
    pub to: Time,
}

/// The cluster at one time.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The time of the sample.
    pub at: Time,
    /// The dominant share of each role that uses resources, including its descendants.
    pub shares: BTreeMap<Role, f64>,
    /// Task counts by state. Terminal tasks count until their update is acknowledged.
    pub tasks: BTreeMap<TaskState, usize>,
}

impl Sample {
    fn of(state: &State, at: Time) -> Self {
        let mut tasks = BTreeMap::new();
        for task in state.tasks.values() {
            *tasks.entry(task.state).or_default() += 1;
        }
        let all = state.shares();
        let shares = all.roles.keys().map(|role| (role.clone(), all.of_role(role)));
        Self { at, shares: shares.filter(|(_, share)| *share > 0.0).collect(), tasks }
    }
}

impl Journal {
    /// Samples the retained history between two moments.
    ///
    /// # Errors
    /// Fails if a moment is outside the history, the moments are out of order, or the journal cannot be read.
    pub fn timeline(&self, from: Moment, to: Moment) -> Result<Timeline, PastError> {
        from.check_before(to)?;
        let end = self.past(to)?;
        let mut past = self.past(from)?;
        let mut batches = self.next_after(past.index, end.index).peekable();
        let begin = match (from, batches.peek()) {
            (Moment::Time(time), _) => time,
            // The state has no time before the first batch.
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
        // The state does not change between batches.
        let due_after = |at: Time| begin.after_ms((at.since_ms(begin) / step + 1) * step);
        let mut due = begin;
        for next in batches {
            let batch = match next? {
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

    /// Records a gap between two states.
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

    /// Samples the standard scenario, with one second between batches.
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
    fn samples_role_shares_and_task_states() {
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
    fn both_sides_of_a_gap_are_drawn() {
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
    fn partial_timeline_matches_the_full_one() {
        let all = line(Moment::Index(0), Moment::Now);
        let late = line(Moment::Time(Time(all.to.0 - 1000)), Moment::Now);
        assert_eq!((late.to, late.elections.len()), (all.to, 0));
        assert_eq!(late.samples.last(), all.samples.last());
    }
}
