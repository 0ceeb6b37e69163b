//! Time without a leader counts against no deployment's deadline.

use std::collections::BTreeMap;

use scheduler_core::Event;
use scheduler_core::model::{Outcome, Uuid};
use statemachine::Time;

use crate::client::PULL_FAILURE;
use crate::client::compose_file::STEP;
use crate::client::definition::DEADLINE_MS;
use crate::invariants::{Violation, require};

/// The journal does not record exactly when its leader was lost.
const TOLERANCE_MS: u64 = 1_500;

/// The time for which each deployment has had a leader.
#[derive(Debug, Default)]
pub struct Outages {
    /// The first and the last sample without a leader, since the last entry.
    leaderless: Option<(u64, u64)>,
    /// The time of the last entry.
    last: Time,
    /// The start of each deployment, postponed by the outages since.
    started: BTreeMap<Uuid, Time>,
}

impl Outages {
    /// Records whether a master leads.
    pub fn sample(&mut self, has_leader: bool, now: u64) {
        if !has_leader {
            self.leaderless = Some((self.leaderless.map_or(now, |it| it.0), now));
        }
    }

    pub(super) fn entry(
        &mut self,
        at: Time,
        is_election: bool,
        events: &[Event],
        crashed: &[Uuid],
    ) -> Result<(), Violation> {
        let gap_ms = at.since_ms(std::mem::replace(&mut self.last, at));
        if let Some((first, last)) = self.leaderless.take().filter(|_| is_election) {
            let outage_ms = gap_ms.min(last - first).saturating_sub(TOLERANCE_MS);
            self.started.values_mut().for_each(|it| *it = it.after_ms(outage_ms));
        }
        for event in events {
            match event {
                Event::DeploymentStarted { deployment, .. } => {
                    self.started.insert(*deployment, at);
                }
                // The project's deployments have no deadline. They fail with their step.
                Event::ServiceDefined { service, deployment, .. } if service.as_str() == STEP => {
                    self.started.remove(deployment);
                }
                // The crash of a deployment's own monitored instance does not wait for the deadline.
                Event::DeploymentEnded { deployment, .. } if crashed.contains(deployment) => {}
                // An agent's rejection does not wait for the deadline.
                Event::DeploymentEnded { outcome: Outcome::Failed { cause, .. }, .. }
                    if cause.contains(PULL_FAILURE) => {}
                Event::DeploymentEnded { deployment, outcome: Outcome::Failed { .. } } => {
                    let led_ms =
                        self.started.remove(deployment).map_or(u64::MAX, |it| at.since_ms(it));
                    require(
                        led_ms >= DEADLINE_MS,
                        "only time with a leader counts against a deadline",
                        || format!("deployment {deployment} fails after {led_ms} ms"),
                    )?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}
