//! Describes services and jobs for the agents.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use controllers::network::settings_of;
use network::model::{self, Boundary, HostPort, Published, Workload};
use protocol::v1::TaskStatus;
use scheduler_core::State;
use scheduler_core::jobs::peer_name;
use scheduler_core::members::host_name;
use scheduler_core::model::{Instance, Job, Path, Run, Scale, Service, Spec};
use scheduler_core::services::{Address, former_aliases, yielded};
use scheduler_core::template::{ClusterNetwork, Container, PublishedPort, Transport};
use statemachine::{AgentId, TaskId, TaskKey};
use task_preparation::replica;

use crate::wire::convert::decode_own;

/// Returns the address of a task on the cluster network and the id of its container, from their report until it terminates.
fn reported(cluster: &statemachine::State, task: &TaskKey) -> Option<(Ipv4Addr, String)> {
    let task = cluster.tasks.get(task).filter(|it| !it.state.is_terminal())?;
    task.statuses.iter().rev().find_map(|status| {
        let container = decode_own::<TaskStatus>(&status.payload).container_status?;
        let network = container.network_infos.iter().find(|it| it.name() == model::NAME)?;
        let address = network.ip_addresses.first()?.ip_address().parse().ok()?;
        let id = container.container_id.map(|own| own.parent.map_or(own.value, |it| it.value));
        Some((address, id.unwrap_or_default()))
    })
}

/// Returns the host name that the agent gives a container without a name or a replica.
fn default_host_name(spec: &Spec, container: String) -> String {
    generated_host_name(spec.template.containers.iter().any(Container::is_docker), container)
}

pub(super) fn generated_host_name(is_docker: bool, container: String) -> String {
    if is_docker { replica::hostname(replica::container_of(&container)) } else { container }
}

/// Returns whether the version that an instance was launched from has an identity.
fn has_identity(service: &Service, instance: &Instance) -> bool {
    service.versions.get(&instance.version).is_some_and(|it| it.spec.template.has_identity())
}

/// A workload for the feed.
pub(super) struct Described {
    pub(super) workload: Workload,
    /// Whether it can change while the workload's own state does not, such as when a task reports its address.
    pub(super) is_incomplete: bool,
}

/// The states of both state machines.
#[derive(Clone, Copy)]
pub(super) struct States<'a> {
    pub(super) cluster: &'a statemachine::State,
    pub(super) scheduler: &'a State,
}

impl States<'_> {
    /// Returns a task's address and container, unless its agent no longer has the subnet that contains the address.
    fn address(self, agent: AgentId, task: &TaskId) -> Option<(Ipv4Addr, String)> {
        let key = TaskKey { framework: self.scheduler.framework?, task: task.clone() };
        self.address_of(agent, &key)
    }

    /// Like [`Self::address`], for a task of any framework.
    pub(super) fn address_of(self, agent: AgentId, key: &TaskKey) -> Option<(Ipv4Addr, String)> {
        let subnet = self.scheduler.platform.network.hosts.get(&agent)?.subnet;
        reported(self.cluster, key).filter(|(address, _)| subnet.contains(address))
    }

    /// Returns whether a service that is not removed has this path as its id or as an alias, or publishes this port.
    fn is_taken(self, path: &str) -> bool {
        let pairs = self.scheduler.network_names.range((path.to_owned(), Path::root())..);
        let owners = pairs.take_while(|(name, _)| name == path).map(|(_, owner)| owner.clone());
        owners
            .chain(path.parse::<Path>().ok().filter(|_| path.starts_with('/')))
            .any(|id| self.scheduler.service(&id).is_some())
    }

    /// Sets the limits of a workload that its network settings lack.
    pub(super) fn confine(self, workload: &mut Workload, is_private: bool) {
        let platform = &self.scheduler.platform;
        let isolated = platform.is_isolated(workload.group()).then_some(Boundary::Isolated);
        workload.boundary = isolated.or(is_private.then_some(Boundary::Private));
        workload.is_internal |= platform.backups.is_rehearsal();
    }

    /// Adds the aliases and published ports that old instances still need, unless another service has taken them.
    /// Returns whether there are any.
    fn add_former_names(self, service: &Service, workload: &mut Workload) -> bool {
        let (aliases, group) =
            (former_aliases(self.scheduler, service), workload.group().to_owned());
        let is_free =
            |alias: &&&String| !self.is_taken(&format!("{group}/{}", alias.to_ascii_lowercase()));
        workload.aliases.extend(aliases.iter().filter(is_free).map(|alias| (*alias).clone()));
        // A workload has one target per port, which must be that of the oldest endpoint.
        let oldest = service
            .endpoints()
            .min_by_key(|instance| instance.version)
            .map(|instance| service.policy_of(instance));
        let mut has_former = !aliases.is_empty();
        for former in oldest.into_iter().flat_map(|spec| published_by(spec, None)) {
            if let Some(current) =
                workload.published.iter_mut().find(|current| current.port == former.port)
            {
                *current = former;
            } else {
                has_former = true;
                workload
                    .published
                    .extend((!self.is_taken(&former.port.to_string())).then_some(former));
            }
        }
        has_former
    }

    pub(super) fn service(self, service: &Service) -> Option<Described> {
        let (id, platform) = (service.id.as_str(), &self.scheduler.platform);
        let mut workload = Workload {
            namespace: platform.namespaces.namespace_of(id).map(ToString::to_string),
            address: platform.network.addresses.get(id).copied(),
            is_replicated: !matches!(service.current.scale, Scale::Count(0 | 1))
                && service.instances.values().any(|it| it.accepts_traffic()),
            has_identity: service.current.spec.template.has_identity()
                || service.instances.values().any(|it| has_identity(service, it)),
            ..workload(id.to_owned(), settings_of(service)?)
        };
        self.confine(&mut workload, service.current.spec.is_private());
        if service.is_removed {
            // Another service may take them at once. Until then, its stopping dependants need its names.
            let group = workload.group().to_owned();
            workload
                .aliases
                .retain(|it| !self.is_taken(&format!("{group}/{}", it.to_ascii_lowercase())));
            workload.published.clear();
        }
        let mut is_incomplete = service.is_removed && !workload.aliases.is_empty();
        is_incomplete |= !service.is_removed && self.add_former_names(service, &mut workload);
        for (address, _) in yielded(self.scheduler, service) {
            is_incomplete = true;
            workload.aliases.retain(|alias| Address::of_alias(alias) != address);
            workload.published.retain(|own| Address::Port(own.port.to_string()) != address);
        }
        let prefixes = container_prefixes(&workload);
        let endpoints: BTreeSet<_> = service.endpoints().map(|it| it.id).collect();
        // Agents reset the connections to an instance that is no longer listed.
        let is_replaced = |it: &Instance| {
            it.reservation.is_none() && it.silence.is_some_and(|it| it.is_lost && !it.is_published)
        };
        let running = service.instances.values().filter(|it| !it.is_stopped() && !is_replaced(it));
        for instance in running.filter(|it| it.network_of.is_none()) {
            let Some((address, container)) =
                instance.tasks.iter().find_map(|it| self.address(instance.agent, &it.id))
            else {
                is_incomplete = true;
                continue;
            };
            let is_ready = endpoints.contains(&instance.id);
            workload.instances.push(model::Instance { address, is_ready, index: instance.index });
            if workload.has_identity && !has_identity(service, instance) {
                workload.without_identity.push(address);
            }
            let spec = service.policy_of(instance);
            let own = published_by(spec, Some(instance.slot()));
            if !workload.published.is_empty() && own != workload.published {
                workload.instance_ports.insert(address, own);
            }
            let default = || match instance.replica {
                Some(replica) => replica.hostname(),
                None => default_host_name(spec, container),
            };
            let host = host_name(&service.id, spec, instance).unwrap_or_else(default);
            workload.host_names.insert(address, host.clone());
            let numbered = prefixes.iter().filter(|_| instance.replica.is_some());
            let numbered = numbered.map(|prefix| format!("{prefix}-{}", instance.slot()));
            for name in numbered.chain(instance.replica.map(|it| it.hostname())).chain([host]) {
                // During an update, two instances have the same number.
                if is_ready || !workload.instance_names.contains_key(&name) {
                    workload.instance_names.insert(name, address);
                }
            }
        }
        Some(Described { workload, is_incomplete })
    }

    pub(super) fn job(self, job: &Job) -> Option<Described> {
        let path = format!("/{}", job.name.replace('.', "/"));
        let namespace = self.scheduler.platform.namespaces.namespace_of_job(&job.name);
        let network = |run: &Run| job.spec_of(run).task.template.network.cluster();
        let current = job.spec.task.template.network.cluster();
        let settings = current.or_else(|| job.started().find_map(|it| network(it)))?;
        let mut workload =
            Workload { namespace: namespace.map(ToString::to_string), ..workload(path, settings) };
        self.confine(&mut workload, job.spec.task.is_private());
        workload.has_identity = job.spec.task.template.has_identity()
            || job.started().any(|run| job.spec_of(run).task.template.has_identity());
        let mut is_incomplete = false;
        let runs = job.started().filter(|it| network(it).is_some());
        for (run, attempt) in runs.flat_map(|run| run.running.values().map(move |it| (run, it))) {
            let (address, container) = self.address(attempt.agent, &attempt.task).unzip();
            if let Some((address, container)) = address.zip(container) {
                let name = default_host_name(&job.spec_of(run).task, container);
                workload.instance_names.insert(name.clone(), address);
                workload.host_names.insert(address, name);
            }
            is_incomplete |= address.is_none();
            if workload.has_identity && !job.spec_of(run).task.template.has_identity() {
                workload.without_identity.extend(address);
            }
            if job.spec_of(run).policy.is_gang {
                workload.peers.extend(address.map(|it| (peer_name(run.number, attempt.index), it)));
            }
            let instance = |address| model::Instance { address, is_ready: false, index: None };
            workload.instances.extend(address.map(instance));
        }
        Some(Described { workload, is_incomplete })
    }
}

/// Lists the possible spellings of `PROJECT-SERVICE`, which starts Docker's name of a container. An id has no underscores.
fn container_prefixes(workload: &Workload) -> BTreeSet<String> {
    let mut segments = workload.path.rsplit('/');
    let (own, project) = (segments.next().unwrap_or_default(), segments.next().unwrap_or_default());
    let aliases =
        workload.aliases.iter().map(String::as_str).filter(|it| it.replace('_', "-") == own);
    let spell = |name: &str| {
        [format!("{project}-{name}"), format!("{}-{name}", project.replace("--", "_"))]
    };
    aliases.chain([own]).flat_map(spell).collect()
}

fn port(declared: PublishedPort) -> Published {
    Published {
        port: HostPort { number: declared.port, is_udp: declared.protocol == Transport::Udp },
        target: declared.target,
        is_loopback: declared.loopback,
    }
}

/// Lists the published ports that lead to the instance with a number or, with `None`, to any.
fn published_by(spec: &Spec, slot: Option<u32>) -> Vec<Published> {
    spec.template
        .network
        .cluster()
        .into_iter()
        .flat_map(|settings| &settings.published)
        .filter(|port| slot.is_none() || port.slot.is_none() || port.slot == slot)
        .copied()
        .map(port)
        .collect()
}

fn workload(path: String, settings: &ClusterNetwork) -> Workload {
    let ClusterNetwork {
        aliases,
        segments,
        shared,
        private: _,
        allow,
        published,
        exposed: _,
        internal,
        joins: _,
    } = settings.clone();
    let published = published.into_iter().map(port).collect();
    Workload {
        path,
        aliases,
        segments,
        shared,
        allow,
        published,
        is_internal: internal,
        ..Workload::default()
    }
}
