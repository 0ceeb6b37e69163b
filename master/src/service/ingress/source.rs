//! Puts the configuration of the proxies into the agents' feed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use controllers::network::changed;
use imbl::OrdMap;
use ingress::config::{self, AGENTS_KEY, Entry, KEY_PREFIX, Version};
use network::feed::Table;
use platform_state::ingress::{Certificate, State, key_context};
use scheduler_core::ingress::{constraints, selects_by};
use scheduler_core::model::{Path, Service};
use statemachine::AgentId;
use statemachine::agent::Agent;

use super::endpoints::describe;
use crate::quorum::replica::Machines;
use crate::service::builtin::Snapshot;
use crate::service::feed_source::Source;
use crate::service::master::Master;
use crate::service::proxies::Withdrawal;

/// How often the ingress hosts and all addresses are checked, which change without a change of a service.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the key of an entry.
pub(super) fn key(kind: &str, name: &str) -> String {
    format!("{KEY_PREFIX}{kind}/{name}")
}

/// What the table was built from.
#[derive(Default)]
pub(crate) struct IngressSource {
    services: OrdMap<Path, Arc<Service>>,
    state: State,
    /// The services that have an entry, each with whether it lacks an address or a password.
    routed: BTreeMap<Path, bool>,
    /// The hosts whose key this master cannot decrypt yet.
    locked: BTreeSet<Arc<str>>,
    agents: OrdMap<AgentId, Arc<Agent>>,
    refreshed_at: Option<Instant>,
}

impl Source for IngressSource {
    fn is_used(&self, machines: &Machines) -> bool {
        !machines.scheduler.platform.ingress.hosts.is_empty() || self.refreshed_at.is_some()
    }

    fn update(&mut self, master: &Master, machines: &Machines, table: &mut Table) {
        let (services, state) =
            (&machines.scheduler.services, &machines.scheduler.platform.ingress);
        if !self.is_used(machines) {
            return;
        }
        let before = table.clone();
        let is_due = self.refreshed_at.is_none_or(|it| it.elapsed() >= REFRESH_INTERVAL);
        let agents = &machines.cluster.state.agents;
        if self.refreshed_at.is_none()
            || is_due && !agents.ptr_eq(&self.agents)
            || state.settings != self.state.settings
            || agents.len() != self.agents.len()
        {
            self.agents = agents.clone();
            select_agents(master, table);
        }
        if self.refreshed_at.is_none() {
            master.ingress.lock().invalid_logins.clear();
        }
        let mut ids: Vec<_> = changed(&self.services, services).collect();
        ids.extend(
            self.routed.iter().filter(|(_, lacks)| is_due || **lacks).map(|(id, _)| id.clone()),
        );
        for id in &ids {
            self.publish_service(master, machines, id, table);
        }
        let mut hosts: Vec<_> = changed(&self.state.certificates, &state.certificates).collect();
        if hosts.iter().any(|it| it.starts_with('*')) {
            hosts.extend(state.certificates.keys().cloned());
        }
        hosts.extend(std::mem::take(&mut self.locked));
        for host in hosts {
            self.publish_certificate(master, host, state, table);
        }
        self.publish_settings(state, table);
        let mut proxies = master.ingress.lock();
        if self.refreshed_at.is_none() || table.changed_since(&before).next().is_some() {
            proxies.version =
                Version { term: master.journal.status().term, serial: proxies.version.serial + 1 };
            table.set(&key("cluster", "version"), &Entry::Version(proxies.version));
        }
        if self.refreshed_at.is_none() {
            proxies.withdrawn.clear();
        }
        let first = Withdrawal { version: proxies.version, at: Instant::now() };
        for id in ids {
            let earlier = proxies.withdrawn.remove(&id).unwrap_or_default();
            let service = services.get(&id).filter(|it| {
                !scheduler_core::ingress::routes(it).is_empty()
                    || !it.current.spec.template.routes.is_empty()
            });
            let instances = service.into_iter().flat_map(|it| it.instances.values());
            let waiting =
                instances.filter(|it| it.stopping.is_some_and(|it| it.kill_at > master.now()));
            let waiting: BTreeMap<_, _> =
                waiting.map(|it| (it.id, *earlier.get(&it.id).unwrap_or(&first))).collect();
            proxies.withdrawn.extend((!waiting.is_empty()).then_some((id, waiting)));
        }
        if !proxies.withdrawn.is_empty() {
            master.ingress.withdrawals.send_replace(());
        }
        (self.services, self.state) = (services.clone(), state.clone());
        self.refreshed_at = if is_due { Some(Instant::now()) } else { self.refreshed_at };
    }
}

impl IngressSource {
    fn publish_service(
        &mut self,
        master: &Master,
        machines: &Machines,
        id: &Path,
        table: &mut Table,
    ) {
        let service = machines
            .scheduler
            .service(id)
            .filter(|it| !scheduler_core::ingress::routes(it).is_empty());
        let described = service.map(|it| describe(master, machines, it));
        match described.as_ref().and_then(|(service, _)| invalid_logins(service)) {
            Some(cause) => master.ingress.lock().invalid_logins.insert(id.clone(), cause),
            None => master.ingress.lock().invalid_logins.remove(id),
        };
        if let Some((service, is_incomplete)) = described {
            self.routed.insert(id.clone(), is_incomplete);
            table.set(&key("service", id.as_str()), &Entry::Service(service));
        } else if self.routed.remove(id).is_some() {
            table.remove(&key("service", id.as_str()));
        }
    }

    fn publish_certificate(
        &mut self,
        master: &Master,
        host: Arc<str>,
        state: &State,
        table: &mut Table,
    ) {
        let name = key("certificate", &host);
        // A proxy prefers the exact name, so an automatic certificate would hide an uploaded wildcard.
        let is_replaced = state.served(&host).is_some_and(|(name, _)| *name != host);
        let stored = state.certificates.get(&host).filter(|_| !is_replaced);
        let Some(Certificate { chain, key, .. }) = stored.map(AsRef::as_ref) else {
            return table.remove(&name);
        };
        if let Ok(key) = master.keyring.open(&key_context(&host), key) {
            let (host, key) = (host.to_string(), String::from_utf8_lossy(&key).into_owned());
            table.set(
                &name,
                &Entry::Certificate(config::Certificate { host, chain: chain.clone(), key }),
            );
        } else {
            // An agent keeps its entry if it cannot decode the new one.
            table.set(&name, &());
            self.locked.insert(host);
        }
    }

    fn publish_settings(&self, state: &State, table: &mut Table) {
        let (name, settings) = (key("cluster", "settings"), &state.settings);
        if self.routed.is_empty() {
            table.remove(&name);
        } else {
            let trusted_proxies = settings.trusted_proxies.clone();
            table.set(
                &name,
                &Entry::Settings(config::Settings {
                    http_port: settings.http_port,
                    https_port: settings.https_port,
                    trusted_proxies,
                    proxy_protocol: settings.proxy_protocol.clone(),
                    health_path: settings.health_path.clone(),
                    timeouts: settings.timeouts.clone(),
                }),
            );
        }
        for host in changed(&self.state.orders, &state.orders) {
            match state.orders.get(&host).and_then(|it| it.challenge.clone()) {
                Some(it) => {
                    table.set(
                        &key("challenge", &host),
                        &Entry::Challenge { token: it.token, response: it.response },
                    );
                }
                None => table.remove(&key("challenge", &host)),
            }
        }
    }
}

fn invalid_logins(service: &config::Service) -> Option<String> {
    service.routes.iter().find_map(|route| {
        let cause = route.guard.password.as_ref()?.problem.as_ref()?;
        Some(format!("cannot use the logins of {}{}: {cause}", route.host, route.prefix))
    })
}

fn select_agents(master: &Master, table: &mut Table) {
    let snapshot = Snapshot::latest(master);
    let (view, constraints) = (snapshot.view(), constraints(&snapshot.machines.scheduler));
    let selected = view.cluster.agents.values().filter(|it| selects_by(&constraints, view, it));
    let selected: BTreeSet<AgentId> = selected.map(|it| it.id).collect();
    let all = view.cluster.agents.keys().map(|it| (it.0.to_string(), selected.contains(it)));
    table.set(AGENTS_KEY, &all.collect::<BTreeMap<_, _>>());
    let mut proxies = master.ingress.lock();
    proxies.agents.retain(|id, _| selected.contains(id));
    for id in selected {
        proxies.agents.entry(id).or_default();
    }
}
