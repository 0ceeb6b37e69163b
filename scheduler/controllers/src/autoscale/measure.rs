//! Turns the reported load of a service into the number of instances that it needs.

use std::collections::BTreeMap;

use scheduler_core::model::{Instance, Metric, Path, ScaleStep, Service, Uuid};
use scheduler_core::services::is_serving;
use scheduler_core::template::{Amount, Autoscale};
use scheduler_core::{State, View};
use statemachine::resources::Scalar;

/// A load may exceed the target by this much before it needs another instance.
const TOLERANCE_PERCENT: u64 = 10;

/// The load of the services that scale themselves.
#[derive(Clone, Debug, Default)]
pub struct Reports {
    /// What each instance has used in its agent's latest sample. An instance without a sample is absent.
    pub millicpus: BTreeMap<Uuid, u64>,
    /// A counter of each service's requests.
    pub requests: BTreeMap<Path, u64>,
    /// Whether a proxy may have received requests that are not counted.
    pub lacks_proxies: bool,
}

/// The total load of one kind, in thousandths. An incomplete one is a lower bound.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    pub(super) total: u64,
    pub(super) is_complete: bool,
}

/// The result of one measurement.
#[derive(Clone, Copy, Debug)]
pub(super) struct Need {
    pub(super) instances: u32,
    pub(super) is_complete: bool,
    metric: Metric,
    total: u64,
    target: Amount,
}

impl Need {
    /// Evaluates each target, and returns the one that needs the most instances.
    pub(super) fn of(settings: Autoscale, count: u32, cpus: Load, requests: Load) -> Option<Self> {
        let targets =
            [(Metric::Cpus, settings.cpus, cpus), (Metric::Requests, settings.requests, requests)];
        let needs =
            targets.into_iter().filter_map(|(metric, target, Load { total, is_complete })| {
                let target = target?;
                let each = target.0.0.max(1) as u64;
                let exact = u32::try_from(total.div_ceil(each)).unwrap_or(u32::MAX);
                let tolerated =
                    each.saturating_mul(u64::from(count) * (100 + TOLERANCE_PERCENT)) / 100;
                let instances = if total > tolerated { exact } else { exact.min(count) };
                Some(Self { instances, is_complete, metric, total, target })
            });
        needs.reduce(|first, second| Self {
            is_complete: first.is_complete && second.is_complete,
            ..if second.instances > first.instances { second } else { first }
        })
    }

    /// Describes a step that this measurement causes.
    pub(super) fn step(self, from: u32, to: u32) -> ScaleStep {
        let measured =
            Amount(Scalar((self.total / u64::from(from.max(1))).min(u32::MAX.into()) as i64));
        ScaleStep { from, to, metric: self.metric, measured, target: self.target }
    }
}

/// Adds up the instances that have served for `warmup_ms`. The sample of a younger one includes its start.
pub(super) fn cpu_load(
    state: &State,
    view: View<'_>,
    service: &Service,
    reports: &Reports,
    warmup_ms: u64,
) -> Load {
    let sample = |instance: &Instance| {
        let is_warm = view.now.since_ms(instance.ready_at?) >= warmup_ms
            && is_serving(state, view.cluster, instance);
        reports.millicpus.get(&instance.id).copied().filter(|_| is_warm)
    };
    let active = service.instances.values().filter(|instance| instance.stopping.is_none());
    let samples: Vec<Option<u64>> = active.map(|instance| sample(instance)).collect();
    // The load of an instance that has just stopped is in no sample of the others yet.
    let is_shifting =
        service.scaling.last_step.is_some_and(|(at, _)| view.now.since_ms(at) < warmup_ms);
    let is_complete = !is_shifting && !samples.is_empty() && samples.iter().all(Option::is_some);
    Load {
        total: samples.into_iter().flatten().fold(0, u64::saturating_add),
        is_complete: is_complete || crate::planted("MissingLoadCountsAsIdle"),
    }
}
