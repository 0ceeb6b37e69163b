//! The ports of a definition, and the assignment of service ports.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use scheduler_core::State;
use scheduler_core::model::Path;
use serde_json::Value;

use crate::json::Fields;

/// The range from which a service port of 0 is replaced, as in Marathon.
const SERVICE_PORTS: RangeInclusive<u16> = 10_000..=20_000;

/// One declared port.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// The position of its task in the instance.
    pub(crate) task: usize,
    pub(crate) name: Option<String>,
    pub(crate) protocols: Vec<String>,
    pub(crate) labels: Value,
    /// The required host port, where 0 is any. `None` if it has none.
    pub(crate) host: Option<u16>,
    /// The port on a container network. `None` if it equals the host port.
    pub(crate) container: Option<u16>,
    /// The load balancer port of an app.
    pub(crate) service: Option<u16>,
    /// The networks on which it is mapped; all if empty.
    pub(crate) networks: Vec<String>,
    /// The field that declares it.
    pub(crate) path: String,
}

impl Endpoint {
    fn new(task: usize, port: &Value, path: String) -> Self {
        let texts = |list: &Value| list.items().iter().map(|it| it.text().to_owned()).collect();
        Self {
            task,
            name: port["name"].as_str().map(str::to_owned),
            protocols: match &port["protocol"] {
                Value::String(text) => text.split(',').map(str::to_owned).collect(),
                list => texts(list),
            },
            labels: port["labels"].clone(),
            host: port["hostPort"].port(),
            container: port["containerPort"].port().filter(|port| *port != 0),
            service: port["servicePort"].port(),
            networks: texts(&port["networkNames"]),
            path,
        }
    }

    pub(super) fn of_app(app: &Value) -> Vec<Self> {
        let defined = app["portDefinitions"].items().iter().enumerate().map(|(index, port)| {
            let service = port["port"].port();
            let host = if app["requirePorts"].flag() { service } else { Some(0) };
            Self { host, service, ..Self::new(0, port, format!("/portDefinitions({index})")) }
        });
        let mapped = app["container"]["portMappings"].items().iter().enumerate();
        defined
            .chain(
                mapped.map(|(index, it)| {
                    Self::new(0, it, format!("/container/portMappings({index})"))
                }),
            )
            .collect()
    }

    pub(super) fn of_pod(pod: &Value) -> Vec<Self> {
        let is_host = pod["networks"][0]["mode"] == "host";
        let mut endpoints = Vec::new();
        for (task, container) in pod["containers"].items().iter().enumerate() {
            for (index, port) in container["endpoints"].items().iter().enumerate() {
                let mut endpoint =
                    Self::new(task, port, format!("/containers({task})/endpoints({index})"));
                if is_host {
                    (endpoint.host, endpoint.container) = (endpoint.host.or(Some(0)), None);
                }
                endpoints.push(endpoint);
            }
        }
        endpoints
    }
}

/// The service ports that one request has assigned.
#[derive(Debug, Default)]
pub(crate) struct ServicePorts(BTreeSet<u16>);

impl ServicePorts {
    /// Replaces each service port of 0, with the app's previous port at that position if it had one. Returns `None` if
    /// the range is exhausted.
    pub(super) fn assign(&mut self, state: &State, id: &Path, app: &mut Value) -> Option<()> {
        let previous = state.services.get(id).map_or(&[][..], |it| &it.current.spec.service_ports);
        let (list, field) = if app["portDefinitions"].is_null() {
            (app.pointer_mut("/container/portMappings"), "servicePort")
        } else {
            (app.get_mut("portDefinitions"), "port")
        };
        let Some(ports) = list.and_then(Value::as_array_mut) else { return Some(()) };
        let named: BTreeSet<u16> =
            ports.iter().filter_map(|it| it[field].port()).filter(|it| *it != 0).collect();
        self.0.extend(&named);
        for (index, port) in ports.iter_mut().enumerate().filter(|(_, it)| it[field] == 0) {
            let kept = previous.get(index).copied().filter(|it| !named.contains(it));
            let number = kept.or_else(|| self.unused(state))?;
            self.0.insert(number);
            port.set(field, number);
        }
        Some(())
    }

    /// Continues after the highest port in use, so that a port is not reused while another is available.
    fn unused(&self, state: &State) -> Option<u16> {
        let stored = state.service_ports.get_prev(SERVICE_PORTS.end()).map(|(port, _)| port);
        let highest = stored.max(self.0.range(SERVICE_PORTS).next_back()).copied().unwrap_or(0);
        let later = (highest + 1).max(*SERVICE_PORTS.start())..=*SERVICE_PORTS.end();
        later
            .chain(SERVICE_PORTS)
            .find(|port| !state.service_ports.contains_key(port) && !self.0.contains(port))
    }
}
