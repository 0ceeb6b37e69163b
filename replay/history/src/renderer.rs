//! Renders consecutive entries as log lines, from a journal or from a live master.

use std::cell::LazyCell;
use std::sync::Arc;

use statemachine::{Batch, State};

use crate::facts::{self, Facts};
use crate::filter::{Field, Filter};
use crate::line::Line;
use crate::moment;
use crate::names::Names;

/// Where an entry stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// Its position.
    pub index: u64,
    /// Its Raft term.
    pub term: u64,
    /// Whether it is known to be committed.
    pub committed: bool,
}

/// Knows the ids that entries up to some place have given out.
#[derive(Clone, Debug)]
pub struct LineRenderer(Names);

impl LineRenderer {
    /// For what comes right after this state.
    pub fn after(state: &State) -> Self {
        Self(Names::of(state))
    }

    pub fn knowing(names: Names) -> Self {
        Self(names)
    }

    /// The events of the next batch, a line each.
    pub fn tell(&mut self, place: Place, batch: &Batch) -> Vec<Line> {
        self.render_matching(place, batch, &Filter::default())
    }

    /// Takes in what a batch says without telling it.
    pub(crate) fn learn(&mut self, batch: &Batch) {
        let events = batch.records.iter().flat_map(|record| &record.events);
        events.for_each(|event| self.0.learn(event));
    }

    /// Those that are asked for. What the rest says is learned and not put into words.
    pub(crate) fn render_matching(
        &mut self,
        place: Place,
        batch: &Batch,
        filter: &Filter,
    ) -> Vec<Line> {
        let time = LazyCell::new(|| Arc::from(moment::text(batch.at)));
        let mut lines = Vec::new();
        for record in &batch.records {
            let is_wanted = filter.fits(Field::Cause, [&*record.cause])
                && filter.fits(Field::Principal, record.principal.as_deref());
            let cause = LazyCell::new(|| Arc::from(&*record.cause));
            for event in &record.events {
                if is_wanted && filter.fits(Field::Event, [event.name()]) {
                    let line = Line {
                        time: Some(Arc::clone(&time)),
                        cause: Some(Arc::clone(&cause)),
                        principal: record.principal.as_ref().map(|it| it.0.clone()),
                        origin: record.origin.clone(),
                        facts: facts::of(event, &self.0),
                        ..Line::at(place, event.name())
                    };
                    lines.extend(Some(line).filter(|line| filter.takes(line)));
                }
                self.0.learn(event);
            }
        }
        lines
    }
}

impl Line {
    /// A line that says no more than its name.
    pub(crate) fn at(place: Place, event: &'static str) -> Self {
        Self {
            index: place.index,
            term: place.term,
            committed: place.committed,
            time: None,
            cause: None,
            principal: None,
            origin: None,
            event: event.into(),
            facts: Facts::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::story;

    #[test]
    fn who_begins_later_says_the_same() {
        let (mut state, mut all) = (State::default(), LineRenderer::after(&State::default()));
        for (batch, index) in story().iter().zip(1..) {
            let place = Place { index, term: 1, committed: true };
            let expected = all.tell(place, batch);
            assert_eq!(LineRenderer::after(&state).tell(place, batch), expected);
            assert!(expected.iter().all(|line| line.index == index), "{expected:?}");
            batch.apply(&mut state);
        }
    }
}
