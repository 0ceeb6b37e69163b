//! A framework that suppressed offers receives none until it revives or resubscribes.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::{Event, FrameworkId};

use super::{Fact, Violation, demand};

/// Who wants no offers.
#[derive(Debug, Default)]
pub struct Quiet {
    suppressed: BTreeSet<FrameworkId>,
    /// When each last wanted offers, in events.
    wanted: BTreeMap<FrameworkId, u64>,
}

impl Quiet {
    /// A scheduler hears 202 for a SUPPRESS that it sent when there had been so many events.
    pub fn suppressed(&mut self, framework: FrameworkId, since: u64) {
        if self.wanted.get(&framework).is_none_or(|at| *at <= since) {
            self.suppressed.insert(framework);
        }
    }

    pub(super) fn event(&mut self, fact: &Fact<'_>, number: u64) -> Result<(), Violation> {
        let wants = match fact.event {
            Event::RolesRevived(revived) => revived.framework,
            Event::FrameworkResubscribed(back) => back.id,
            Event::OffersMade(made) => {
                let offer = made.offers.iter().find(|it| self.suppressed.contains(&it.framework));
                return demand(offer.is_none(), "suppressed roles receive no offers", || {
                    format!("{offer:?}")
                });
            }
            _ => return Ok(()),
        };
        self.suppressed.remove(&wants);
        self.wanted.insert(wants, number);
        Ok(())
    }
}
