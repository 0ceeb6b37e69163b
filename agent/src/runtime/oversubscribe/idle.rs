//! The `idle` resource estimator and quality-of-service controller, which lend reserved CPUs that are not in use.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use agent_core::decide::Correction;
use agent_core::idle_cpus::{IdleCpus, Sample, Tenure};
use agent_model::allocation::scalar;
use protocol::v1;

use super::{Holder, QosController, ResourceEstimator};
use crate::runtime::usage::Meter;

/// Both decide from the estimator's measurements.
#[derive(Debug)]
pub(super) struct Idle {
    meter: Meter,
    started: Instant,
    cpus: Mutex<IdleCpus>,
    /// The executors' containers that the latest measurement has selected, until the controller takes them.
    victims: Mutex<BTreeSet<String>>,
}

fn thousandths(cpus: f64) -> u64 {
    (cpus * 1000.0).round() as u64
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Idle {
    pub(super) fn new(meter: Meter, total: &[v1::Resource], stale_after: Duration) -> Arc<Self> {
        let cpus =
            IdleCpus::new(thousandths(scalar(total, "cpus")), stale_after.as_millis() as u64);
        Arc::new(Self {
            meter,
            started: Instant::now(),
            cpus: Mutex::new(cpus),
            victims: Mutex::default(),
        })
    }
}

impl ResourceEstimator for Arc<Idle> {
    fn estimate(&self, holders: &[Holder]) -> Vec<v1::Resource> {
        let sample = |Holder { root, .. }: &Holder| {
            let cpu_ms = (root.tenure == Tenure::Owner)
                .then(|| self.meter.cpu_ms(&root.container_id))
                .flatten();
            (
                root.container_id.clone(),
                Sample { tenure: root.tenure, cpus: thousandths(root.cpus), cpu_ms },
            )
        };
        let samples = holders.iter().map(sample).collect();
        let mut cpus = lock(&self.cpus);
        let estimate = cpus.measure(self.started.elapsed().as_millis() as u64, samples);
        *lock(&self.victims) = cpus.victims().into_iter().map(str::to_owned).collect();
        let revocable = Some(v1::resource::RevocableInfo::default());
        Vec::from_iter((estimate > 0).then(|| v1::Resource {
            revocable,
            ..v1::Resource::scalar("cpus", estimate as f64 / 1000.0)
        }))
    }
}

impl QosController for Arc<Idle> {
    fn is_due(&self) -> bool {
        !lock(&self.victims).is_empty()
    }

    fn corrections(&self, holders: &[Holder]) -> Vec<Correction> {
        let victims = std::mem::take(&mut *lock(&self.victims));
        holders
            .iter()
            .filter(|holder| victims.contains(&holder.root.container_id))
            .map(Holder::correction)
            .collect()
    }
}
