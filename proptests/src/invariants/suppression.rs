//! A framework that suppressed offers receives none until it revives or resubscribes.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::{Event, FrameworkId};

use super::{Transition, Violation, require};

/// The frameworks that have suppressed offers.
#[derive(Debug, Default)]
pub struct Suppression {
    suppressed: BTreeSet<FrameworkId>,
    /// The number of events when each last revived or resubscribed.
    revived_at: BTreeMap<FrameworkId, u64>,
}

impl Suppression {
    /// Records a SUPPRESS that received 202 and was sent after `since` events.
    pub fn suppressed(&mut self, framework: FrameworkId, since: u64) {
        if self.revived_at.get(&framework).is_none_or(|at| *at <= since) {
            self.suppressed.insert(framework);
        }
    }

    pub(super) fn event(
        &mut self,
        transition: &Transition<'_>,
        number: u64,
    ) -> Result<(), Violation> {
        let framework = match transition.event {
            Event::RolesRevived(revived) => revived.framework,
            Event::FrameworkResubscribed(back) => back.id,
            Event::OffersMade(made) => {
                let offer = made.offers.iter().find(|it| self.suppressed.contains(&it.framework));
                return require(offer.is_none(), "suppressed roles receive no offers", || {
                    format!("{offer:?}")
                });
            }
            _ => return Ok(()),
        };
        self.suppressed.remove(&framework);
        self.revived_at.insert(framework, number);
        Ok(())
    }
}
