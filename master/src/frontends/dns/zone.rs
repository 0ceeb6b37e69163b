//! Looks up names in one version of the state.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;

use dns::{Answer, RecordKind};
use protocol::address::split;
use scheduler_core::model::{Path, Uuid};
use statemachine::{State, TaskKey};

use super::cluster::{self, Masters};
use super::entry::{Protocol, TaskEntry};
use super::group::{Group, Member, Scope, ServiceName, sample};
use super::hosts::{Hosts, Resolved};
use super::index::Index;
use super::instances;
use super::ip_sources::IpSources;
use super::published::is_published;

/// All names of the domain. They are given without the domain and in lower case.
#[derive(Default)]
pub(super) struct Zone {
    pub(super) state: State,
    scheduler: scheduler_core::State,
    masters: Masters,
    pub(super) index: Index,
    hosts: Hosts,
    cache: Cache,
}

/// Record sets that were built on demand. Only names of running tasks enter it, so queries cannot make it grow further.
#[derive(Default)]
struct Cache {
    /// `None` if none of the tasks with this name is published.
    groups: HashMap<(Scope, String), Option<Group>>,
    cluster: Option<HashMap<String, Answer>>,
    instances: Option<HashMap<String, Vec<IpAddr>>>,
    /// The addresses of the nodes and the agents.
    hosts: Option<HashSet<IpAddr>>,
}

impl Zone {
    pub(super) fn new(sources: IpSources) -> Self {
        let mut zone = Self::default();
        zone.index.sources = sources;
        zone
    }

    /// Returns a function that builds a separate zone from a part of this zone's state. Only that function is costly.
    /// If `is_partial`, a stateful service keeps its stable names only if the part has one of its tasks.
    pub(super) fn detach<F: FnOnce(&State) -> State>(
        &self,
        filter: F,
        is_partial: bool,
    ) -> impl FnOnce() -> Self + use<F> {
        let mut zone = Self { hosts: self.hosts.clone(), ..Self::new(self.index.sources.clone()) };
        let (state, mut scheduler, masters) =
            (self.state.clone(), self.scheduler.clone(), self.masters.clone());
        move || {
            let state = filter(&state);
            if is_partial {
                let is_visible = |(instance, service): &(Uuid, Path)| {
                    let instance =
                        scheduler.services.get(service).and_then(|it| it.instances.get(instance));
                    let mut tasks = instance.into_iter().flat_map(|it| &it.tasks);
                    tasks.any(|it| scheduler.task(&state, &it.id).is_some())
                };
                let visible: Vec<_> =
                    scheduler.stateful.clone().into_iter().filter(is_visible).collect();
                scheduler.stateful = visible.into_iter().collect();
            }
            zone.update(state, scheduler, masters);
            zone
        }
    }

    /// Returns a running task with its agent's addresses, if it is published.
    pub(super) fn member(&self, key: &TaskKey, entry: &Arc<TaskEntry>) -> Option<Member> {
        let task = self.state.tasks.get(key)?;
        is_published(&self.state, &self.scheduler, task, entry.has_health_check).then_some(())?;
        let (host, _) = split(&self.state.agents.get(&task.agent)?.description.address)?;
        Some(Member { entry: entry.clone(), agent: self.hosts.addresses(host) })
    }

    /// Returns the records of masters, agents and schedulers.
    pub(super) fn cluster_records(&mut self) -> &HashMap<String, Answer> {
        let builtin = self.scheduler.framework;
        let build =
            || cluster::records(&self.state, builtin, &self.masters, &self.index, &self.hosts);
        self.cache.cluster.get_or_insert_with(build)
    }

    /// Returns whether a client may look up names. A managed cluster answers only its own hosts.
    pub(super) fn admits(&mut self, client: IpAddr) -> bool {
        let nodes = &self.scheduler.platform.nodes;
        let build = || {
            let of_nodes = nodes.nodes().flat_map(|(_, node)| {
                node.alt_names.iter().filter_map(|name| name.parse().ok()).chain([node.ip])
            });
            let agents = self.state.agents.values().filter_map(|it| split(&it.description.address));
            of_nodes.chain(agents.flat_map(|(host, _)| self.hosts.addresses(host))).collect()
        };
        !nodes.is_managed()
            || client.is_loopback()
            || self.cache.hosts.get_or_insert_with(build).contains(&client)
    }

    /// Returns the addresses of the stable names of stateful instances.
    pub(super) fn stable_names(&self) -> HashMap<String, Vec<IpAddr>> {
        instances::records((&self.state, &self.scheduler), &self.index, &self.hosts)
    }

    pub(super) fn update(
        &mut self,
        state: State,
        scheduler: scheduler_core::State,
        masters: Masters,
    ) {
        self.index.update(&self.state, &state);
        (self.state, self.scheduler) = (state, scheduler);
        (self.masters, self.cache) = (masters, Cache::default());
    }

    /// Returns the host names whose addresses should be looked up next.
    pub(super) fn hosts_to_resolve(&mut self) -> Vec<String> {
        let masters = self.masters.iter().map(|(_, address)| address.as_str());
        let agents = self.state.agents.values().map(|agent| &*agent.description.address);
        let daemons = masters.chain(agents).filter_map(split).map(|(host, _)| host);
        let schedulers = self.index.frameworks.values().filter_map(|it| it.host.as_deref());
        self.hosts.due(daemons.chain(schedulers))
    }

    pub(super) fn add_hosts(&mut self, hosts: Vec<Resolved>) {
        for host in hosts {
            if self.hosts.insert(host) {
                self.cache = Cache::default();
            }
        }
    }

    /// Returns up to `count` records in random order, or `None` if the name does not exist.
    pub(super) fn lookup(&mut self, name: &str, kind: RecordKind, count: usize) -> Option<Answer> {
        // Mesos-DNS ignores wildcard labels.
        let name =
            &*if name.contains(".*") { Cow::Owned(name.replace(".*", "")) } else { name.into() };
        let on_agent = name.strip_suffix(".slave");
        on_agent
            .and_then(|name| self.lookup_tasks(Scope::Agent, name, kind, count))
            .or_else(|| self.lookup_tasks(Scope::Container, name, kind, count))
            .or_else(|| self.lookup_cluster(name, kind, count))
            .or_else(|| self.lookup_instance(name, kind, count))
            .or_else(|| self.is_ancestor(on_agent.unwrap_or(name)).then(Answer::default))
    }

    /// Returns the addresses of the tasks with this name that are on a bridge of the client's own host, if there are any.
    pub(super) fn lookup_local(
        &mut self,
        client: IpAddr,
        name: &str,
        kind: RecordKind,
        count: usize,
    ) -> Option<Answer> {
        let addresses =
            select(self.group(Scope::Container, name)?.local.get(&client)?, kind, count);
        Some(Answer { addresses, services: Vec::new() })
    }

    fn lookup_tasks(
        &mut self,
        scope: Scope,
        name: &str,
        kind: RecordKind,
        count: usize,
    ) -> Option<Answer> {
        let Some((name, service)) = parse_service(name) else {
            let addresses = select(&self.group(scope, name)?.addresses, kind, count);
            return Some(Answer { addresses, services: Vec::new() });
        };
        let services = self.group(scope, &name)?.services(&service, service_count(kind, count))?;
        Some(Answer { addresses: Vec::new(), services })
    }

    fn group(&mut self, scope: Scope, name: &str) -> Option<&mut Group> {
        let key = (scope, name.to_owned());
        if !self.cache.groups.contains_key(&key) {
            let mut running = self.index.find(name).peekable();
            running.peek()?;
            let members: Vec<_> = running.filter_map(|(key, it)| self.member(key, it)).collect();
            let group = (!members.is_empty()).then(|| Group::new(scope, members));
            self.cache.groups.insert(key.clone(), group);
        }
        self.cache.groups.get_mut(&key)?.as_mut()
    }

    fn lookup_cluster(&mut self, name: &str, kind: RecordKind, count: usize) -> Option<Answer> {
        let all = self.cluster_records().get(name)?;
        let services = sample(&all.services, service_count(kind, count)).cloned().collect();
        Some(Answer { addresses: select(&all.addresses, kind, count), services })
    }

    fn lookup_instance(&mut self, name: &str, kind: RecordKind, count: usize) -> Option<Answer> {
        let build = || instances::records((&self.state, &self.scheduler), &self.index, &self.hosts);
        let addresses =
            select(self.cache.instances.get_or_insert_with(build).get(name)?, kind, count);
        Some(Answer { addresses, services: Vec::new() })
    }

    /// Returns whether a name may have tasks below it. Resolvers take NXDOMAIN to mean that it has none (RFC 8020).
    fn is_ancestor(&self, name: &str) -> bool {
        let framework = name.strip_prefix("_tcp.").or_else(|| name.strip_prefix("_udp."));
        name.is_empty() || self.index.has_descendant(framework.unwrap_or(name))
    }
}

/// Splits `[_PORT.]_TASK._tcp.FRAMEWORK` into `TASK.FRAMEWORK` and the rest.
fn parse_service(name: &str) -> Option<(String, ServiceName)> {
    let name = name.strip_prefix('_')?;
    let tcp = name.split_once("._tcp.").zip(Some(Protocol::Tcp));
    let ((task, framework), protocol) =
        tcp.or_else(|| name.split_once("._udp.").zip(Some(Protocol::Udp)))?;
    let (port, task) =
        task.split_once("._").map_or((None, task), |(port, task)| (Some(port), task));
    Some((format!("{task}.{framework}"), (protocol, port.map(str::to_owned))))
}

fn service_count(kind: RecordKind, count: usize) -> usize {
    if matches!(kind, RecordKind::Srv | RecordKind::Any) { count } else { 0 }
}

fn select(sorted: &[IpAddr], kind: RecordKind, count: usize) -> Vec<IpAddr> {
    let (v4, v6) = sorted.split_at(sorted.partition_point(IpAddr::is_ipv4));
    let candidates = match kind {
        RecordKind::A => v4,
        RecordKind::Aaaa => v6,
        RecordKind::Any => sorted,
        RecordKind::Srv | RecordKind::Other => &[],
    };
    sample(candidates, count).copied().collect()
}
