//! Collects the reports of the proxies for the controllers, and counts their traffic.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Instant;

use controllers::Adapter;
use controllers::ingress::proxies::{Proxy, Version};
use controllers::ingress::withdrawals::{Reports, Withdrawals, Withdrawn};
use futures::future::BoxFuture;
use futures::stream::{BoxStream, select_all};
use scheduler_core::model::Path;
use scheduler_core::{State, View};
use statemachine::AgentId;

use crate::leader::changes_of;
use crate::service::master::Master;

/// The adapter of [`Withdrawals`].
pub(crate) struct WithdrawalAdapter(pub(crate) Arc<Master>);

impl Adapter<Withdrawals> for WithdrawalAdapter {
    fn is_used(&self, state: &State) -> bool {
        !state.platform.ingress.hosts.is_empty()
    }

    fn reports(&self, state: &State, _: View<'_>) -> Reports {
        let mut withdrawn = Vec::new();
        for (service, instances) in &self.0.ingress.lock().withdrawn {
            withdrawn.extend(instances.iter().map(|(instance, withdrawal)| Withdrawn {
                service: service.clone(),
                instance: *instance,
                version: version(withdrawal.version),
                age_ms: withdrawal.at.elapsed().as_millis() as u64,
            }));
        }
        Reports { withdrawn, proxies: observe(&self.0, state) }
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        let Master { feed, ingress, .. } = &*self.0;
        Box::pin(select_all([
            changes_of(feed.reported(|all| all.ingress.is_some())),
            changes_of(feed.published.subscribe()),
            changes_of(feed.silent.subscribe()),
            changes_of(ingress.withdrawals.subscribe()),
        ]))
    }

    fn perform(&self, _: u64, order: Infallible) -> BoxFuture<'static, Infallible> {
        match order {}
    }

    fn stop(&self) {
        self.0.ingress.lock().reset();
    }
}

pub(super) fn version(published: ingress::config::Version) -> Version {
    Version { term: published.term, serial: published.serial }
}

/// Takes in the latest reports of the ingress hosts, and returns what each has confirmed.
pub(crate) fn observe(master: &Master, state: &State) -> Vec<Proxy> {
    // Reports are read under the lock, so that older tallies never follow newer ones.
    let (proxies, now) = (&mut *master.ingress.lock(), Instant::now());
    for (id, host) in &mut proxies.agents {
        let report = master.feed.report(*id, |all| &all.ingress);
        host.is_connected = report.is_some() && !master.feed.silent.borrow().contains(id);
        host.absent_since = report.is_none().then(|| host.absent_since.unwrap_or(now));
        if let Some(mut report) = report {
            proxies.statistics.observe(id.0, std::mem::take(&mut report.traffic), now);
            host.report = report;
        }
    }
    let exists = |id: &str| id.parse::<Path>().is_ok_and(|id| state.services.contains_key(&id));
    proxies.statistics.retain(|agent| proxies.agents.contains_key(&AgentId(agent)), exists);
    let confirmed = proxies.agents.values().map(|host| Proxy {
        version: host.report.version.map(version),
        busy: host.report.busy.clone(),
        absent_ms: host.absent_since.map(|since| since.elapsed().as_millis() as u64),
    });
    confirmed.collect()
}
