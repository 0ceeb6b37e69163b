//! Compares how the two versions of an update respond to visitors.

use statemachine::Time;

use super::Step;
use super::watch::Visitors;
use crate::event::Event;
use crate::model::{Evidence, Path};
use crate::services::monitor::is_compared;

impl Step<'_> {
    /// Records which new instances fail the visitors that the previous version serves. Returns when that can lapse.
    pub(super) fn review_visitors(&mut self, id: &Path) -> Option<Time> {
        let (now, state) = (self.now(), &self.scheduler.state);
        let (service, mut unwatched) = (state.service(id)?.clone(), Visitors::default());
        let watch = self.scheduler.watches.get_mut(id);
        let visitors = watch.map_or(&mut unwatched, |watch| &mut watch.visitors);
        visitors.count(&service, now);
        let lapse = visitors.next_lapse();
        if lapse.is_none() && service.trial.is_none() || !is_compared(state, &service) {
            return None;
        }
        let mut changes = Vec::new();
        for instance in service.instances.values() {
            let Some(task) = instance.tasks.first().map(|task| task.id.clone()) else { continue };
            let known = service.trial.as_ref().and_then(|trial| trial.responses.get(&task));
            let fails = visitors.fails_alone(instance.id);
            if fails != known.is_some_and(|known| known.visitors.is_some()) {
                let error =
                    fails.then(|| "it responds to most visitors with a server error".into());
                changes.push(Evidence::Visitors { task, error });
            }
        }
        for evidence in changes {
            self.record(&Event::UpdateObserved { service: id.clone(), evidence });
        }
        lapse
    }
}
