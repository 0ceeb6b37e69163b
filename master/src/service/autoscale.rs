//! Collects the load of the services that scale themselves, from the reports of agents and proxies.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;

use controllers::Adapter;
use controllers::autoscale::{Autoscaler, Reports};
use futures::future::BoxFuture;
use scheduler_core::model::Uuid;
use scheduler_core::services::autoscale::settings_of;
use scheduler_core::{State, View};
use task_usage::names::uuid_of;

use super::master::Master;

/// The adapter of [`Autoscaler`].
pub(crate) struct LoadAdapter(pub(crate) Arc<Master>);

impl Adapter<Autoscaler> for LoadAdapter {
    fn is_used(&self, state: &State) -> bool {
        !state.services.is_empty()
    }

    fn reports(&self, state: &State, view: View<'_>) -> Reports {
        let scaled: Vec<_> =
            state.services.values().filter(|service| settings_of(service).is_some()).collect();
        let mut reports = Reports::default();
        if scaled.is_empty() {
            return reports;
        }
        let instances = scaled.iter().flat_map(|service| service.instances.values());
        let placed: BTreeSet<_> = instances.map(|instance| (instance.agent, instance.id)).collect();
        for agent in placed.iter().map(|(agent, _)| *agent).collect::<BTreeSet<_>>() {
            for (executor, used) in
                self.0.feed.report(agent, |all| &all.load).unwrap_or_default().instances
            {
                let instance = uuid_of(&executor)
                    .and_then(Uuid::parse)
                    .filter(|id| placed.contains(&(agent, *id)));
                reports.millicpus.extend(instance.map(|id| (id, used.millicpus)));
            }
        }
        super::ingress::reports::observe(&self.0, state);
        let proxies = self.0.ingress.lock();
        reports.requests = scaled
            .iter()
            .map(|service| {
                (service.id.clone(), proxies.statistics.total(service.id.as_str()).requests())
            })
            .collect();
        // A host that is marked unreachable may never return, and must not prevent scaling down for good.
        reports.lacks_proxies = proxies.agents.values().all(|host| !host.is_connected)
            || proxies.agents.iter().any(|(id, host)| {
                !host.is_connected
                    && view
                        .cluster
                        .agents
                        .get(id)
                        .is_some_and(|agent| agent.unreachable_since.is_none())
            });
        reports
    }

    fn perform(&self, _: u64, order: Infallible) -> BoxFuture<'static, Infallible> {
        match order {}
    }
}
