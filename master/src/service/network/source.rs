//! Puts the network into the feed. An update costs what changed, and not what exists.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::{Duration, Instant};

use controllers::network::{changed, encryption};
use imbl::OrdMap;
use network::feed::Table;
use network::links::Target;
use network::model::{
    API, FRAMEWORK_USERS, HOSTS, Host, MASTERS, SETTINGS, Settings, TRIAL, WORKLOADS,
};
use scheduler_core::model::{Constraint, JobName, Path};
use scheduler_core::{State, ingress};
use statemachine::AgentId;
use statemachine::agent::Agent;
use tokio::sync::watch;

use super::endpoints::{Described, States};
use super::links;
use crate::quorum::replica::Machines;
use crate::service::builtin::Snapshot;
use crate::service::feed_source::Source;
use crate::service::master::Master;

/// How often changes of agents' attributes and of the quorum are looked for.
const HOSTS_INTERVAL: Duration = Duration::from_secs(1);

/// The state that the table reflects.
pub(crate) struct NetworkSource {
    state: State,
    cluster: statemachine::State,
    /// The workloads that lack the address of a task.
    services: BTreeSet<Path>,
    jobs: BTreeSet<JobName>,
    hosts_at: Option<Instant>,
    hosts: Option<HostInputs>,
    statuses: watch::Receiver<()>,
}

/// What the entries of hosts and of link tests were built from, besides the agents' statuses.
struct HostInputs {
    agents: OrdMap<AgentId, Arc<Agent>>,
    constraints: Vec<Constraint>,
    silent: BTreeSet<AgentId>,
    addresses: Vec<String>,
    masters: Vec<(String, Target)>,
}

impl PartialEq for HostInputs {
    fn eq(&self, other: &Self) -> bool {
        self.agents.ptr_eq(&other.agents)
            && (&self.constraints, &self.silent) == (&other.constraints, &other.silent)
            && (&self.addresses, &self.masters) == (&other.addresses, &other.masters)
    }
}

impl Source for NetworkSource {
    fn is_used(&self, machines: &Machines) -> bool {
        machines.scheduler.platform.network.settings.is_some()
    }

    fn update(&mut self, master: &Master, machines: &Machines, table: &mut Table) {
        let states = States { cluster: &machines.cluster.state, scheduler: &machines.scheduler };
        let network = &states.scheduler.platform.network;
        let Some(settings) = network.settings else { return };
        let (range, services, is_encrypted) =
            (settings.range, settings.services(), settings.is_encrypted);
        table.set(SETTINGS, &Settings { range, services, is_encrypted, mtu: settings.mtu });
        if encryption::is_on_trial(states.scheduler, states.cluster) {
            table.set(TRIAL, &true);
        } else {
            table.remove(TRIAL);
        }
        let has_other_hosts = !network.hosts.ptr_eq(&self.state.platform.network.hosts);
        if has_other_hosts || self.hosts_at.is_none_or(|it| it.elapsed() >= HOSTS_INTERVAL) {
            let inputs = HostInputs {
                agents: states.cluster.agents.clone(),
                constraints: ingress::constraints(states.scheduler),
                silent: master.feed.silent.borrow().clone(),
                addresses: master.addresses(),
                masters: links::master_targets(master, machines),
            };
            if self.statuses.borrow_and_update().has_changed()
                || has_other_hosts
                || self.hosts.as_ref() != Some(&inputs)
            {
                update_hosts(master, states, &inputs, table);
                let targets = links::agent_targets(master, machines).into_iter();
                replace(table, network::links::PREFIX, targets.chain(inputs.masters.clone()));
                self.hosts = Some(inputs);
            }
            self.hosts_at = Some(Instant::now());
        }
        let namespaces = &states.scheduler.platform.namespaces;
        let grants =
            namespaces.frameworks().values().filter(|_| namespaces.names().next().is_some());
        let users: BTreeSet<&str> =
            grants.flat_map(|grant| &grant.users).map(|user| &**user).collect();
        if users.is_empty() {
            table.remove(FRAMEWORK_USERS);
        } else {
            table.set(FRAMEWORK_USERS, &users);
        }
        self.update_workloads(states, table);
        self.state = states.scheduler.clone();
        self.cluster = states.cluster.clone();
    }
}

impl NetworkSource {
    pub(crate) fn new(master: &Master) -> Self {
        Self {
            state: State::default(),
            cluster: statemachine::State::default(),
            services: BTreeSet::new(),
            jobs: BTreeSet::new(),
            hosts_at: None,
            hosts: None,
            statuses: master.feed.reported(|all| all.network.is_some()),
        }
    }

    fn update_workloads(&mut self, states: States<'_>, table: &mut Table) {
        let (before, after) = (&self.state, states.scheduler);
        let (old, new) = (&before.platform, &after.platform);
        let has_lost_host = changed(&old.network.hosts, &new.network.hosts)
            .any(|it| !new.network.hosts.contains_key(&it));
        let has_other_isolation = old.namespaces.isolated() != new.namespaces.isolated()
            || old.backups.is_rehearsal() != new.backups.is_rehearsal()
            || !Arc::ptr_eq(&old.projects.projects, &new.projects.projects)
                && !old.projects.isolated().eq(new.projects.isolated());
        let has_other_policy = has_lost_host
            || has_other_isolation
            || !old.namespaces.names().eq(new.namespaces.names());
        super::frameworks::update(&self.cluster, states, has_other_policy, table);
        if has_other_policy {
            self.services.extend(after.services.keys().cloned());
            self.jobs.extend(after.jobs.keys().cloned());
        }
        self.services.extend(changed(&before.services, &after.services));
        let addresses = changed(&old.network.addresses, &new.network.addresses);
        self.services.extend(addresses.filter_map(|it| it.parse::<Path>().ok()));
        self.jobs.extend(changed(&before.jobs, &after.jobs));
        let mut put = |key: String, described: Option<Described>| {
            match &described {
                Some(it) => table.set(&key, &it.workload),
                None => table.remove(&key),
            }
            described.is_some_and(|it| it.is_incomplete)
        };
        self.services.retain(|id| {
            put(
                format!("{WORKLOADS}{id}"),
                after.services.get(id).and_then(|it| states.service(it)),
            )
        });
        self.jobs.retain(|name| {
            put(
                format!("{WORKLOADS}job:{name}"),
                after.jobs.get(name).and_then(|it| states.job(it)),
            )
        });
    }
}

fn update_hosts(master: &Master, states: States<'_>, inputs: &HostInputs, table: &mut Table) {
    let (HostInputs { constraints, addresses, .. }, snapshot) = (inputs, Snapshot::latest(master));
    let hosts = states.scheduler.platform.network.hosts.iter().map(|(id, host)| {
        let agent = states.cluster.agents.get(id);
        let host = Host {
            name: agent.map_or_default(|it| it.description.hostname.to_string()),
            address: host.address,
            subnet: host.subnet,
            public_key: host.public_key.as_deref().map(str::to_owned),
            publishes: agent
                .is_some_and(|it| ingress::selects_by(constraints, snapshot.view(), it)),
        };
        (id.0, host)
    });
    replace(table, HOSTS, hosts);
    let api: BTreeSet<SocketAddrV4> = addresses.iter().filter_map(|it| it.parse().ok()).collect();
    table.set(API, &api);
    let joined = &states.scheduler.platform.network.hosts;
    let others = states.cluster.agents.values().filter(|it| !joined.contains_key(&it.id));
    let all = addresses.iter().map(String::as_str).chain(others.map(|it| &*it.description.address));
    let hosts = all.filter_map(protocol::address::split);
    let masters: BTreeSet<Ipv4Addr> = hosts.filter_map(|(host, _)| host.parse().ok()).collect();
    table.set(MASTERS, &masters);
}

/// Replaces all keys with a prefix.
fn replace<K: std::fmt::Display, V: serde::Serialize>(
    table: &mut Table,
    prefix: &str,
    entries: impl IntoIterator<Item = (K, V)>,
) {
    let mut stale: BTreeSet<String> = table.keys(prefix).map(str::to_owned).collect();
    for (key, value) in entries {
        let key = format!("{prefix}{key}");
        table.set(&key, &value);
        stale.remove(&key);
    }
    for key in stale {
        table.remove(&key);
    }
}
