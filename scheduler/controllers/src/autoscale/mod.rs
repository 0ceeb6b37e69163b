//! Adapts the instance counts of services to their load.
//!
//! A service grows on a lower bound of its load, and shrinks only on complete measurements. So neither a missing report
//! nor a failover, which loses the measurements, can stop an instance.

mod history;
mod measure;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::convert::Infallible;

use scheduler_core::model::{Path, ScaleLimit, Service};
use scheduler_core::services::autoscale::{is_settled, quota_allowance, settings_of};
use scheduler_core::services::{Autoscaling, Command, status};
use scheduler_core::template::Autoscale;
use statemachine::Time;

use self::history::{History, Trend};
pub use self::measure::Reports;
use self::measure::{Need, cpu_load};
use crate::Controller;

type Round<'a> = crate::Round<'a, Infallible, Infallible>;

/// The time between measurements, which is that between the samples of agents.
const PERIOD_SECS: u64 = 10;
/// One step at most doubles the count, or adds this many instances.
const SMALL_STEP: u32 = 4;

/// The controller of autoscaling. The simulation shortens its second.
#[derive(Debug, Default)]
pub struct Autoscaler<const SECOND_MS: u64 = 1000> {
    /// By service and version.
    histories: BTreeMap<(Path, Time), History>,
    /// The uptime of the next measurement.
    due_ms: u64,
}

impl<const SECOND_MS: u64> Controller for Autoscaler<SECOND_MS> {
    type Reports = Reports;
    type Order = Infallible;
    type Outcome = Infallible;
    type Output = ();

    const NAME: &'static str = "autoscaling";
    const PAUSE_MS: u64 = 2 * SECOND_MS;

    fn step(&mut self, round: &mut Round<'_>, reports: &Reports) {
        if !round.has_uptime(self.due_ms) {
            return;
        }
        let (state, period_ms, uptime_ms) = (round.state, PERIOD_SECS * SECOND_MS, round.uptime_ms);
        let mut earlier = std::mem::take(&mut self.histories);
        for service in state.services.values().filter(|service| is_settled(service)) {
            let Some((settings, count)) = settings_of(service) else { continue };
            let key = (service.id.clone(), service.current.at);
            let mut history = earlier.remove(&key).unwrap_or_default();
            let counter = reports.requests.get(&service.id).copied().unwrap_or(0);
            let requests = history.request_load(uptime_ms, counter, !reports.lacks_proxies);
            let cpus = cpu_load(state, round.view, service, reports, 2 * period_ms);
            let need = Need::of(settings, count, cpus, requests);
            let trend =
                need.and_then(|need| history.add(uptime_ms, need, settings.scale_down_after_ms()));
            let decision =
                trend.and_then(|trend| Subject { service, settings, count }.decide(round, trend));
            round.commit_together(decision.map(Command::Autoscale));
            self.histories.insert(key, history);
        }
        if !self.histories.is_empty() {
            self.due_ms = uptime_ms + period_ms;
            round.wake_in(period_ms);
        }
    }
}

/// Returns whether a running replica has written to an anonymous volume. Stopping it would detach that data for good, and
/// admission cannot reject the service, because it does not know the volumes of an image.
pub(crate) fn holds_data(service: &Service) -> bool {
    let mut running = service.instances.values().filter(|instance| instance.stopping.is_none());
    running.any(|instance| instance.replica.is_some_and(|replica| replica.has_data))
}

/// A service that may take a step.
struct Subject<'a> {
    service: &'a Service,
    settings: Autoscale,
    count: u32,
}

impl Subject<'_> {
    fn decide(
        &self,
        round: &Round<'_>,
        Trend { sustained, sufficient, peak }: Trend,
    ) -> Option<Autoscaling> {
        let Self { service, settings, count } = *self;
        let (mut step, mut limit) = (None, None);
        if sustained.instances > count {
            let allowed;
            (allowed, limit) = self.grow(round, sustained.instances);
            step = (allowed > count).then(|| sustained.step(count, allowed));
        } else if let Some(peak) = peak.filter(|peak| settings.bound(peak.instances) < count) {
            step = (!holds_data(service)).then(|| peak.step(count, settings.bound(peak.instances)));
        } else if sufficient.is_none_or(|needed| needed > count || self.fills_range(needed)) {
            limit.clone_from(&service.scaling.limit);
        }
        if step.map_or(count, |step| step.to) == settings.max
            && self.fills_range(sustained.instances)
        {
            limit = Some(ScaleLimit::Maximum);
        }
        let is_change = step.is_some() || limit != service.scaling.limit;
        is_change.then(|| Autoscaling {
            service: service.id.clone(),
            version: service.current.at,
            step,
            limit,
        })
    }

    /// Returns whether a load takes the service to its maximum, which the minimum alone would not.
    fn fills_range(&self, needed: u32) -> bool {
        needed >= self.settings.max && needed > self.settings.min
    }

    /// Returns the count that one step may reach, and the quota that keeps it lower.
    fn grow(&self, round: &Round<'_>, needed: u32) -> (u32, Option<ScaleLimit>) {
        let Self { service, settings, count } = *self;
        let wanted = needed.min(settings.max).min(count + count.max(SMALL_STEP));
        let quota = quota_allowance(round.state, round.view, &service.current.spec.needs);
        let (allowance, limit) =
            quota.filter(|(allowance, _)| count.saturating_add(*allowance) < wanted).unzip();
        // Further instances would wait too, and the next deployment would wait for all of them.
        if status(round.state, round.view, service).waiting > 0 {
            return (count, limit);
        }
        (allowance.map_or(wanted, |allowance| count + allowance), limit)
    }
}
