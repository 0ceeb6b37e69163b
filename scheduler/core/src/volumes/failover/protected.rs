//! Finds the units whose writers need leases.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use platform_state::backups::Transfer;
use platform_state::failover::Lease;

use crate::model::{Instance, Service, State, StopCause};
use crate::volumes::units::Unit;
use crate::volumes::users::{group_records, reservations};

/// A unit with the leases that its writers need.
#[derive(Clone, Debug)]
pub struct Protected<'a> {
    pub unit: &'a Unit,
    /// The service of each lease, by the lease's name.
    pub writers: BTreeMap<Arc<str>, &'a Service>,
}

impl<'a> Protected<'a> {
    /// Iterates over the leases that are assigned.
    pub fn leases<'s>(&self, state: &'s State) -> impl Iterator<Item = &'s Lease> {
        self.writers
            .keys()
            .filter_map(|name| state.platform.failover.leases.get(name).map(|own| &**own))
    }

    /// Iterates over the services whose current definition has the setting.
    pub fn services(&self) -> impl Iterator<Item = &'a Service> {
        self.writers.values().copied().filter(|service| is_requested(service))
    }

    /// Returns the strictest maximum loss, if any of those services is to run.
    pub fn max_loss_ms(&self) -> Option<u64> {
        let is_wanted = |service: &Service| !service.current.runs_nothing();
        let settings =
            self.services().filter_map(|service| service.current.spec.lifecycle.failover);
        settings.map(|own| own.max_loss.ms).min().filter(|_| self.services().any(is_wanted))
    }

    /// Returns whether a transfer has any of its volumes.
    pub fn is_in(&self, transfer: &Transfer) -> bool {
        self.unit.parts.iter().any(|part| transfer.includes(&part.labels))
    }
}

/// Returns whether the current definition of a service has the setting.
pub fn is_requested(service: &Service) -> bool {
    !service.is_removed && service.current.spec.lifecycle.failover.is_some()
}

/// Returns whether an instance has tasks that need a lease.
pub(crate) fn is_leased(service: &Service, instance: &Instance) -> bool {
    !instance.is_stopped() && service.version_of(instance).spec.lifecycle.failover.is_some()
}

/// Lists the leases of a service, each with a reservation of its unit. A lease stays with an instance that still runs.
fn claims<'a>(state: &'a State, service: &'a Service) -> BTreeMap<String, &'a Bytes> {
    let name = |index| task_lease::name(service.id.as_str(), index);
    let (spec, mut claims) = (&service.current.spec, BTreeMap::new());
    if is_requested(service) && spec.needs.is_stateful() {
        let kept = service.instances.values().filter(|own| !own.is_stopped_for(StopCause::Wiped));
        claims.extend(kept.filter_map(|own| Some((name(own.index), own.reservation.as_ref()?))));
    } else if is_requested(service) {
        let mut records = group_records(state, &spec.template);
        let labels = records.find_map(|record| record.labels.as_ref());
        claims.extend(labels.map(|labels| (name(None), labels)));
    }
    for instance in service.instances.values().filter(|own| is_leased(service, own)) {
        let labels = reservations(state, service, instance).next();
        claims.extend(labels.map(|labels| (name(instance.index), labels)));
    }
    claims
}

/// Lists the units that have such writers.
pub fn protected<'a>(state: &'a State, units: &'a [Unit]) -> Vec<Protected<'a>> {
    let mut found = BTreeMap::<usize, Protected<'a>>::new();
    for service in state.services.values() {
        let mut versions = service.versions.values().chain([&service.current]);
        if versions.all(|version| version.spec.lifecycle.failover.is_none()) {
            continue;
        }
        for (name, labels) in claims(state, service) {
            let has_labels = |unit: &Unit| unit.parts.iter().any(|part| part.labels == *labels);
            if let Some(position) = units.iter().position(has_labels) {
                let new = || Protected { unit: &units[position], writers: BTreeMap::new() };
                found.entry(position).or_insert_with(new).writers.insert(name.into(), service);
            }
        }
    }
    found.into_values().collect()
}
