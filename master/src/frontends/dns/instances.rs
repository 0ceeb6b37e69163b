//! The stable names of stateful instances, `INDEX.TASK.FRAMEWORK`. They resolve whether or not the instance runs, so
//! that the members of a cluster find each other before any of them is healthy.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;

use protocol::address::split;
use scheduler_core::model::{Instance, Service};
use statemachine::State;

use super::hosts::Hosts;
use super::index::Index;
use super::labels;

/// Returns the sorted addresses of every stable name. The name of a service that has any is included without addresses,
/// because NXDOMAIN would deny the names below it (RFC 8020).
pub(super) fn records(
    (state, scheduler): (&State, &scheduler_core::State),
    index: &Index,
    hosts: &Hosts,
) -> HashMap<String, Vec<IpAddr>> {
    let mut records = HashMap::new();
    let Some(framework) = scheduler.framework.and_then(|it| index.frameworks.get(&it)) else {
        return records;
    };
    let ids: BTreeSet<_> = scheduler.stateful.values().collect();
    for service in ids.into_iter().filter_map(|id| scheduler.services.get(id)) {
        let reversed = service.id.segments().rev().collect::<Vec<_>>().join(".");
        for label in [labels::label(&reversed), labels::dotted(&reversed)].into_iter().flatten() {
            let name = format!("{label}.{}", framework.name);
            for instance in service.instances.values() {
                let Some(number) = instance.index else { continue };
                let mut addresses = if is_routed(service, instance) {
                    let own = index
                        .find(&name)
                        .find(|(key, _)| instance.tasks.iter().any(|it| it.id == key.task));
                    own.map_or_default(|(_, it)| it.addresses.clone())
                } else {
                    let agent = state.agents.get(&instance.agent);
                    let host = agent.and_then(|it| split(&it.description.address));
                    host.map_or_default(|(host, _)| hosts.addresses(host))
                };
                addresses.sort_unstable();
                records.insert(format!("{number}.{name}"), addresses);
            }
            records.entry(name).or_default();
        }
    }
    records
}

/// Returns whether other hosts reach an instance at its container's address, and not at its agent's.
fn is_routed(service: &Service, instance: &Instance) -> bool {
    service.version_of(instance).spec.template.network.is_routed()
}
