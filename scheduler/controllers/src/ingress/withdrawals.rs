//! Ends the withdrawal of the instances that no proxy uses any more, so that they are killed early.

use std::convert::Infallible;

use scheduler_core::model::{Path, Uuid};
use scheduler_core::services::Command;

use super::proxies::{Proxy, Version, have_confirmed};
use crate::{Controller, Round};

/// The shortest withdrawal. Service addresses need a moment too, and agents do not confirm them.
const WITHDRAWAL_MIN_MS: u64 = 500;

/// The controller.
#[derive(Debug, Default)]
pub struct Withdrawals;

/// What the leader has published, and the responses of the proxies.
#[derive(Debug, Default)]
pub struct Reports {
    pub withdrawn: Vec<Withdrawn>,
    pub proxies: Vec<Proxy>,
}

/// An instance that has left the published configuration.
#[derive(Clone, Debug)]
pub struct Withdrawn {
    pub service: Path,
    pub instance: Uuid,
    /// The first version without the instance.
    pub version: Version,
    /// The time since that version was published.
    pub age_ms: u64,
}

impl Controller for Withdrawals {
    type Reports = Reports;
    type Order = Infallible;
    type Outcome = Infallible;
    type Output = ();
    const NAME: &str = "withdrawals";
    const PAUSE_MS: u64 = 100;

    fn step(&mut self, round: &mut Round<'_, Infallible, Infallible>, reports: &Reports) {
        let mut released = Vec::new();
        for Withdrawn { service, instance, version, age_ms } in &reports.withdrawn {
            let known = round.state.services.get(service);
            let stopping = known.and_then(|known| known.instances.get(instance)?.stopping);
            if stopping.is_some_and(|stopping| stopping.kill_at > round.view.now)
                && round.has_uptime(round.uptime_ms + WITHDRAWAL_MIN_MS.saturating_sub(*age_ms))
                && have_confirmed(round, &reports.proxies, *version, Some(&instance.to_string()))
            {
                released.push((service.clone(), *instance));
            }
        }
        round.commit_together((!released.is_empty()).then_some(Command::Release(released)));
    }
}
