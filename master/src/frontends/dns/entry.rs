//! What DNS needs to know about a task or framework, decoded once from its stored messages.

use std::net::IpAddr;

use protocol::v1::container_info::docker_info;
use protocol::v1::{self, ContainerInfo, FrameworkInfo, TaskInfo, TaskStatus};
use statemachine::framework::Framework;
use statemachine::resources::{Name, Value};
use statemachine::task::Task;

use super::labels;
use crate::wire::convert::{self, decode_own};

/// Bounds the records of a task that is allocated a large range of ports.
const PORTS_MAX: usize = 100;
const ADDRESSES_MAX: usize = 16;
/// The default bridges of the agent and of Marathon, which have the same subnet on every host.
const BRIDGES: [&str; 2] = ["bridge", "mesos-bridge"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Protocol {
    Tcp,
    Udp,
}

#[derive(Clone, Debug)]
pub(super) struct Port {
    pub(super) number: u16,
    pub(super) name: Option<String>,
    pub(super) protocols: &'static [Protocol],
    /// Whether this is a port of the agent, rather than one of the container's own address.
    pub(super) is_on_agent: bool,
}

#[derive(Debug)]
pub(super) struct TaskEntry {
    /// The names that the task shares with its other instances, each ending in the framework's name.
    pub(super) names: Vec<String>,
    /// The name of this task alone.
    pub(super) instance: String,
    /// The name in its `TaskInfo`.
    pub(super) task_name: String,
    pub(super) has_health_check: bool,
    /// The container's addresses, if it reported any.
    pub(super) addresses: Vec<IpAddr>,
    /// Whether the container is on a bridge, whose addresses lead elsewhere on every other host.
    pub(super) is_on_bridge: bool,
    /// Whether its addresses are those that its agent had when it reported them.
    pub(super) is_on_host: bool,
    /// The addresses that only clients on its own host receive.
    pub(super) local_addresses: Vec<IpAddr>,
    /// The discovery ports, or else the allocated ports.
    pub(super) ports: Vec<Port>,
    /// The allocated ports, named after the discovery ports that they are or map to.
    pub(super) agent_ports: Vec<Port>,
}

impl TaskEntry {
    /// Returns `None` if neither the task's names nor its id has a valid character.
    pub(super) fn new(task: &Task, framework: &str) -> Option<Self> {
        let info: TaskInfo = decode_own(&task.payload);
        let discovery = info.discovery.unwrap_or_default();
        let candidates = [discovery.name(), &info.name, &task.key.task];
        let label = candidates.into_iter().find_map(labels::label)?;
        let dotted = labels::dotted(discovery.name()).filter(|dotted| *dotted != label);
        let instance = labels::instance(&label, &task.key.task, task.agent);
        let declared = discovery.ports.unwrap_or_default().ports;
        let container = info.container.unwrap_or_default();
        let (ports, agent_ports) = ports(task, &declared, &container);
        let (addresses, is_on_bridge, is_named) = addresses(task);
        let is_on_host = !is_named
            && container.network_infos.is_empty()
            && container
                .docker
                .as_ref()
                .is_none_or(|it| it.network() == docker_info::Network::Host);
        let is_docker_bridge =
            container.docker.is_some_and(|it| it.network() == docker_info::Network::Bridge);
        Some(Self {
            names: [label]
                .into_iter()
                .chain(dotted)
                .map(|name| format!("{name}.{framework}"))
                .collect(),
            instance: format!("{instance}.{framework}"),
            task_name: info.name.clone(),
            has_health_check: info.health_check.is_some(),
            addresses,
            is_on_bridge: is_on_bridge || is_docker_bridge,
            is_on_host,
            local_addresses: Vec::new(),
            ports,
            agent_ports,
        })
    }

    /// Publishes the agent's address and ports instead of the container's.
    pub(super) fn keep_addresses_local(&mut self) {
        self.local_addresses = std::mem::take(&mut self.addresses);
        self.ports.clone_from(&self.agent_ports);
    }
}

/// Returns the container's addresses, whether they are on a bridge, and whether their network has a name. Those of other
/// networks take precedence over a bridge's.
fn addresses(task: &Task) -> (Vec<IpAddr>, bool, bool) {
    let mut statuses = task.statuses.iter().rev().map(|it| decode_own::<TaskStatus>(&it.payload));
    let container =
        statuses.find_map(|it| it.container_status.filter(|it| !it.network_infos.is_empty()));
    let (bridges, others): (Vec<_>, Vec<_>) = container
        .unwrap_or_default()
        .network_infos
        .into_iter()
        .partition(|it| BRIDGES.contains(&it.name()));
    let is_on_bridge = others.is_empty() && !bridges.is_empty();
    let networks = if is_on_bridge { bridges } else { others };
    let reported = networks.iter().flat_map(|network| &network.ip_addresses);
    let addresses = reported.filter_map(|it| it.ip_address().parse::<IpAddr>().ok());
    (
        addresses.filter(|address| !address.is_unspecified()).take(ADDRESSES_MAX).collect(),
        is_on_bridge,
        networks.iter().any(|it| !it.name().is_empty()),
    )
}

fn ports(task: &Task, declared: &[v1::Port], container: &ContainerInfo) -> (Vec<Port>, Vec<Port>) {
    let ranges = || {
        let ports = task.resources.iter().filter(|resource| resource.name == Name::Ports);
        let values = ports.filter_map(|resource| match &resource.value {
            Value::Ranges(ranges) => Some(ranges.iter()),
            Value::Scalar(_) | Value::Set(_) => None,
        });
        values.flatten().map(|(first, last)| first..=last)
    };
    let (mut ports, mut agent_ports) = (Vec::new(), Vec::<Port>::new());
    for declared in declared.iter().take(PORTS_MAX) {
        let Some(number) = port_number(declared.number.into()) else { continue };
        let is_allocated = ranges().any(|range| range.contains(&u64::from(number)));
        let port = Port {
            number,
            name: labels::label(declared.name()),
            protocols: protocols(declared.protocol()),
            is_on_agent: is_allocated && !has_container_scope(declared),
        };
        let on_agent = if port.is_on_agent { Some(number) } else { host_port(container, number) };
        agent_ports.extend(on_agent.map(|number| Port {
            number,
            is_on_agent: true,
            ..port.clone()
        }));
        ports.push(port);
    }
    for number in ranges().flatten().take(PORTS_MAX).filter_map(port_number) {
        if agent_ports.iter().all(|port| port.number != number) {
            agent_ports.push(Port {
                number,
                name: None,
                protocols: protocols(""),
                is_on_agent: true,
            });
        }
    }
    if ports.is_empty() {
        ports.clone_from(&agent_ports);
    }
    (ports, agent_ports)
}

fn port_number(number: u64) -> Option<u16> {
    u16::try_from(number).ok().filter(|number| *number != 0)
}

fn protocols(text: &str) -> &'static [Protocol] {
    match text.to_ascii_lowercase().as_str() {
        "tcp" => &[Protocol::Tcp],
        "udp" => &[Protocol::Udp],
        _ => &[Protocol::Tcp, Protocol::Udp],
    }
}

/// Marathon marks the ports of a container's own address with this label.
fn has_container_scope(port: &v1::Port) -> bool {
    let mut labels = port.labels.iter().flat_map(|labels| &labels.labels);
    labels.any(|label| label.key == "network-scope" && label.value() == "container")
}

fn host_port(container: &ContainerInfo, container_port: u16) -> Option<u16> {
    let networks = container.network_infos.iter().flat_map(|it| &it.port_mappings);
    let docker = container.docker.iter().flat_map(|it| &it.port_mappings);
    let mut mappings = networks
        .map(|it| (it.container_port, it.host_port))
        .chain(docker.map(|it| (it.container_port, it.host_port)));
    let (_, host_port) = mappings.find(|(port, _)| *port == u32::from(container_port))?;
    port_number(host_port.into())
}

#[derive(Debug)]
pub(super) struct FrameworkEntry {
    pub(super) name: String,
    /// The scheduler's host name or IP address.
    pub(super) host: Option<String>,
    /// The port of a v0 scheduler, or else of the web interface.
    pub(super) port: Option<u16>,
}

impl FrameworkEntry {
    /// Returns `None` if the framework's name has no valid character, or if it is in a namespace. A team could
    /// otherwise take the names of another framework.
    pub(super) fn new(framework: &Framework) -> Option<Self> {
        if framework.tenant().is_some() {
            return None;
        }
        let info: FrameworkInfo = decode_own(&framework.description.payload);
        let pid = convert::framework::pid(&framework.description).unwrap_or_default();
        let process =
            pid.split_once('@').and_then(|(_, address)| protocol::address::split(address));
        let web_port = || info.webui_url().parse::<http::Uri>().ok()?.port_u16();
        let host = process.map_or(info.hostname(), |(host, _)| host);
        Some(Self {
            name: labels::dotted(&info.name)?,
            host: (!host.is_empty()).then(|| host.to_owned()),
            port: process.map(|(_, port)| port).or_else(web_port),
        })
    }
}
