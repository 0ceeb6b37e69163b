//! Renders consecutive entries as log lines, from a journal or from a live master.

use std::cell::LazyCell;
use std::sync::Arc;

use scheduler_core::{Entry, Record};
use statemachine::{Batch, State};

use crate::facts::{self, Facts};
use crate::filter::{Field, Filter};
use crate::line::Line;
use crate::names::Names;
use crate::place::Place;
use crate::{moment, services};

/// Renders entries in order, tracking the ids that they assign.
#[derive(Clone, Debug)]
pub struct LineRenderer(Names);

impl LineRenderer {
    /// Creates a renderer for the entries that directly follow `state`.
    pub fn after(state: &State) -> Self {
        Self(Names::of(state))
    }

    pub fn knowing(names: Names) -> Self {
        Self(names)
    }

    /// Renders the next batch, one line per event.
    pub fn render_batch(&mut self, place: Place, batch: &Batch) -> Vec<Line> {
        self.render_matching(place, batch, &Filter::default())
    }

    /// Renders the next entry, with the built-in scheduler's events after the cluster's.
    pub fn render_entry(&mut self, place: Place, entry: &Entry) -> Vec<Line> {
        let mut lines = self.render_batch(place, &entry.cluster);
        lines.extend(self.render_scheduler(place, &entry.cluster, &entry.scheduler));
        lines
    }

    /// Renders the built-in scheduler's events of the batch that was rendered last.
    pub(crate) fn render_scheduler(
        &self,
        place: Place,
        batch: &Batch,
        records: &[Record],
    ) -> impl Iterator<Item = Line> {
        records.iter().flat_map(move |record| {
            let time: Arc<str> = moment::text(batch.at).into();
            record.events.iter().map(move |event| Line {
                time: Some(Arc::clone(&time)),
                cause: Some(Arc::clone(&record.cause)),
                principal: record.principal.as_ref().map(|it| it.0.clone()),
                origin: record.origin.clone(),
                facts: services::facts_in(batch, record, event, &self.0),
                ..line_at(place, event.name())
            })
        })
    }

    /// Records the ids that a batch assigns, without rendering it.
    pub(crate) fn learn(&mut self, batch: &Batch) {
        let events = batch.records.iter().flat_map(|record| &record.events);
        events.for_each(|event| self.0.learn(event));
    }

    /// Renders the matching events. The others only contribute their ids.
    pub(crate) fn render_matching(
        &mut self,
        place: Place,
        batch: &Batch,
        filter: &Filter,
    ) -> Vec<Line> {
        let time = LazyCell::new(|| Arc::from(moment::text(batch.at)));
        let mut lines = Vec::new();
        for record in &batch.records {
            let record_matches = filter.fits(Field::Cause, [&*record.cause])
                && filter.fits(Field::Principal, record.principal.as_deref());
            let cause = LazyCell::new(|| Arc::from(&*record.cause));
            for event in &record.events {
                if record_matches && filter.fits(Field::Event, [event.name()]) {
                    let line = Line {
                        time: Some(Arc::clone(&time)),
                        cause: Some(Arc::clone(&cause)),
                        principal: record.principal.as_ref().map(|it| it.0.clone()),
                        origin: record.origin.clone(),
                        facts: facts::of(event, &self.0),
                        ..line_at(place, event.name())
                    };
                    lines.extend(Some(line).filter(|line| filter.takes(line)));
                }
                self.0.learn(event);
            }
        }
        lines
    }
}

/// Creates a line with only a position and an event name.
pub(crate) fn line_at(place: Place, event: &'static str) -> Line {
    Line {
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

#[cfg(test)]
mod tests {
    use platform_state::audit;
    use statemachine::cluster::Weigh;

    use super::*;
    use crate::testing::{Tape, story};

    #[test]
    fn the_role_filter_finds_the_reason_for_a_change_of_the_role() {
        let mut tape = Tape::new();
        tape.step("Weigh", |world| world.must(Weigh { weights: vec![("eng".into(), 2000)] }));
        let batch = tape.batches().pop().expect("a batch");
        let given = audit::Event::ReasonGiven { reason: "launch week".into() };
        let events = vec![scheduler_core::Event::Platform(platform_state::Event::Audit(given))];
        let record = Record { cause: "Weigh".into(), principal: None, origin: None, events };
        let place = Place { index: 1, term: 1, committed: true };
        let renderer = LineRenderer::after(&State::default());
        let lines: Vec<_> = renderer.render_scheduler(place, &batch, &[record]).collect();
        let finds =
            |role: &str| Filter::default().with(Field::Role, [role.to_owned()]).takes(&lines[0]);
        assert!(finds("eng") && !finds("ops"), "{lines:?}");
    }

    #[test]
    fn rendering_does_not_depend_on_the_start_index() {
        let (mut state, mut all) = (State::default(), LineRenderer::after(&State::default()));
        for (batch, index) in story().iter().zip(1..) {
            let place = Place { index, term: 1, committed: true };
            let expected = all.render_batch(place, batch);
            assert_eq!(LineRenderer::after(&state).render_batch(place, batch), expected);
            assert!(expected.iter().all(|line| line.index == index), "{expected:?}");
            batch.apply(&mut state);
        }
    }
}
