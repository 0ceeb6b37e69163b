//! Explains why one workload cannot reach another, and holds the other bodies of `/api/network`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::directory::Directory;
use crate::links::Fault;
use crate::model::{Boundary, Finding, Probe, Settings, VXLAN_PORT, Workload};
use crate::names::{self, Selection};
use crate::policy::{self, Denial};

/// The maximum number of hosts that connections are tested from.
const SOURCES_MAX: usize = 8;
/// The maximum number of instances that each of them connects to.
const TARGETS_MAX: usize = 16;

/// The response to `GET /api/network`. Only administrators get more than `is_default`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "NetworkOverview")]
pub struct Overview {
    /// Whether definitions may use the network.
    pub is_available: bool,
    /// Whether a definition with an image uses it unless it names another.
    pub is_default: bool,
    /// Set once the network is on.
    #[schemars(with = "Option<String>")]
    pub range: Option<Ipv4Net>,
    /// Whether the tunnels use `WireGuard`: encryption is on, and no host is known to send plaintext.
    pub encryption: bool,
    /// Whether the settings require `WireGuard`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_encryption_on: Option<bool>,
    /// While encryption is on, the number of hosts on the network that do not report an encrypted tunnel.
    pub unencrypted_hosts: usize,
    /// All agents, whether or not they have joined.
    pub hosts: Vec<HostOverview>,
    /// The services that the client may view.
    pub services: Vec<ServiceOverview>,
}

/// An agent in the [`Overview`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct HostOverview {
    /// Its host name.
    pub name: String,
    /// The address at which its tunnel ends.
    pub address: Option<Ipv4Addr>,
    /// Set once it has joined.
    #[schemars(with = "Option<String>")]
    pub subnet: Option<Ipv4Net>,
    /// Set once its kernel is configured.
    pub mtu: Option<u32>,
    /// Whether its agent sends no reports, which is then its first problem.
    pub is_silent: bool,
    /// Whether its tunnel has the current settings, and has passed a test with them.
    pub is_current: bool,
    /// Whether its agent is connected, and has reported no obstacle to the current range.
    pub is_expected: bool,
    /// What does not work.
    pub problems: Vec<String>,
}

/// A service in the [`Overview`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct ServiceOverview {
    /// Its id.
    pub id: String,
    /// Its stable address.
    pub address: Option<Ipv4Addr>,
    /// The addresses of its healthy instances.
    pub endpoints: Vec<Ipv4Addr>,
    /// Its published ports, such as `8080:80/tcp`.
    pub published: Vec<String>,
    /// Those that a host program uses, with the number of such hosts.
    pub blocked: Vec<String>,
}

/// The body of `PUT /api/network`. An omitted setting stays as it is.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[schemars(rename = "NetworkSettings")]
pub struct Configuration {
    /// Contains all addresses of the network.
    #[schemars(with = "Option<String>")]
    pub range: Option<Ipv4Net>,
    /// The prefix length of each agent's subnet.
    pub subnet_prefix: Option<u8>,
    /// Whether the tunnels use `WireGuard`.
    pub encryption: Option<bool>,
    /// The MTU of the path between the hosts. With 0, each host uses that of its interface.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u32>,
}

/// The response to `GET /api/network/explain`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Explanation {
    /// In the order in which a connection depends on them.
    pub steps: Vec<Step>,
}

/// One condition of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Step {
    /// `client`, `name`, `policy`, `endpoints`, `tunnel` or `port`.
    pub subject: String,
    /// Whether it holds.
    pub ok: bool,
    /// The facts, and for a failure the remedy.
    pub detail: String,
}

impl Explanation {
    /// Appends a step.
    pub fn push(&mut self, subject: &str, ok: bool, detail: String) {
        self.steps.push(Step { subject: subject.into(), ok, detail });
    }

    /// Checks the name, the policy and the endpoints, and returns the probes that test the rest. `name` is a DNS name, or a
    /// service's id or address. Services that fail `may_view` count as missing, unless they allow the client.
    pub fn examine(
        &mut self,
        directory: &Directory,
        client: &Workload,
        (name, port): (&str, Option<u16>),
        may_view: &dyn Fn(&Workload) -> bool,
    ) -> Vec<Probe> {
        let name =
            dns_name(directory, name, &|it| may_view(it) || policy::check(client, it).is_ok());
        let found = names::find(directory, client, &name, &|it| policy::check(client, it).is_ok())
            .or_else(|| names::find(directory, client, &name, may_view));
        let Some((service, selection)) = found else {
            self.push("name", false, missing(directory, client, &name, may_view));
            return Vec::new();
        };
        let (path, address) = (&service.path, service.address);
        let Some(address) = address else {
            self.push(
                "name",
                false,
                format!("{path} has no address yet; if this lasts, the range is exhausted"),
            );
            return Vec::new();
        };
        self.push("name", true, format!("{name} is {path}, at {address}"));
        let (is_open, detail) = verdict(client, service);
        self.push("policy", is_open, detail);
        if !is_open {
            return Vec::new();
        }
        let selected = service.instances.iter().filter(|it| match selection {
            Selection::Index(index) => it.index == Some(index),
            Selection::Service | Selection::Tasks => it.is_ready,
        });
        let to: Vec<_> = selected.map(|it| it.address).collect();
        let counts = format!(
            "{} of {} running instances receive connections",
            to.len(),
            service.instances.len()
        );
        if let (true, Selection::Index(index)) = (to.is_empty(), selection) {
            self.push(
                "endpoints",
                false,
                format!("{path} has no running instance with the index {index}"),
            );
            return Vec::new();
        } else if to.is_empty() {
            self.push("endpoints", false, format!("{counts}; see `mesolith service show {path}`"));
            return Vec::new();
        }
        self.push("endpoints", true, counts);
        let by_host = client
            .instances
            .iter()
            .filter_map(|it| Some((directory.host_of(it.address)?.subnet, it.address)));
        let sources: BTreeMap<_, _> = by_host.collect();
        if sources.is_empty() {
            self.push(
                "tunnel",
                true,
                format!("not tested, because {} has no running instance", client.path),
            );
        }
        let to = &to[..to.len().min(TARGETS_MAX)];
        sources
            .into_values()
            .take(SOURCES_MAX)
            .map(|from| Probe { from, to: to.to_vec(), port })
            .collect()
    }

    /// Adds the results of a probe, which are in the order of its destinations.
    pub fn conclude(&mut self, directory: &Directory, probe: &Probe, findings: Option<&[Finding]>) {
        let host =
            |address| directory.host_of(address).map_or("an unknown host", |it| it.name.as_str());
        let from = host(probe.from);
        let Some(findings) = findings else {
            return self.push(
                "tunnel",
                false,
                format!("the agent on {from} did not run the test; see `mesolith network show`"),
            );
        };
        let udp = directory.settings.map_or(VXLAN_PORT, Settings::port);
        for (address, finding) in probe.to.iter().zip(findings) {
            let (to, port) = (host(*address), probe.port.unwrap_or_default());
            let connection = format!("{} on {from} to {address}:{port} on {to}", probe.from);
            let (subject, ok, detail) = match finding {
                Finding::Reachable if probe.port.is_some() => {
                    ("port", true, format!("connected from {connection}"))
                }
                Finding::Reachable if from == to => {
                    ("tunnel", true, format!("{from} needs none for its own containers"))
                }
                Finding::Reachable => ("tunnel", true, format!("{from} reaches {to}")),
                Finding::TunnelDown => (
                    "tunnel",
                    false,
                    format!(
                        "{from} gets no response from {to}; that host may be down, or a firewall drops UDP port {udp} or the \
                         packets of the msl* interfaces. An administrator sees the hosts' problems in `mesolith network show`"
                    ),
                ),
                Finding::TunnelLosesLargePackets(mtu) => {
                    ("tunnel", false, Fault::LargePackets(*mtu).describe(from, to))
                }
                Finding::Refused => (
                    "port",
                    false,
                    format!(
                        "refused from {connection}; the program must listen on this port of 0.0.0.0, not only of 127.0.0.1"
                    ),
                ),
                Finding::Failed(cause) => {
                    ("port", false, format!("cannot connect from {connection}: {cause}"))
                }
            };
            if self.steps.iter().all(|it| it.detail != detail) {
                self.push(subject, ok, detail);
            }
        }
    }
}

/// Returns the name that a client would look up for a name, or for the id or address of a service that `is_visible`.
fn dns_name(directory: &Directory, text: &str, is_visible: &dyn Fn(&Workload) -> bool) -> String {
    let owner = text.parse::<Ipv4Addr>().ok().and_then(|address| {
        directory.workloads.values().find(|it| it.address == Some(address) && is_visible(it))
    });
    match owner {
        Some(it) => names::full_name(&it.path),
        None if text.contains('/') => names::full_name(text),
        None => text.trim_end_matches('.').to_ascii_lowercase(),
    }
}

fn missing(
    directory: &Directory,
    client: &Workload,
    name: &str,
    may_view: &dyn Fn(&Workload) -> bool,
) -> String {
    let suffix = format!("/{}", name.split('.').next().unwrap_or_default());
    let mut services = directory.workloads.values().filter(|it| it.address.is_some());
    let note =
        if client.is_internal { ", which is internal and resolves no other names" } else { "" };
    let cause =
        format!("no service on the cluster network has the name {name} for {}{note}", client.path);
    match services.find(|it| it.path.ends_with(&suffix) && may_view(it)) {
        Some(other) => format!("{cause}; {} is {}", other.path, names::full_name(&other.path)),
        None if name.contains('.') && !name.ends_with(".internal") && !client.is_internal => {
            format!(
                "{cause}; other names and addresses are reached as from the host, and are not checked"
            )
        }
        None => format!("{cause}; `mesolith network show` lists the services"),
    }
}

/// Returns whether the hosts let a client connect to a service, and why.
fn verdict(client: &Workload, service: &Workload) -> (bool, String) {
    let (from, to) = (&client.path, &service.path);
    let Err(denial) = policy::check(client, service) else {
        return (true, format!("{from} may connect to {to}"));
    };
    (false, denied(client, service, denial))
}

fn denied(client: &Workload, service: &Workload, denial: Denial) -> String {
    let place = |it: &Workload| match denial {
        Denial::Namespace => {
            it.namespace.as_ref().map_or("no namespace".into(), |it| format!("namespace {it}"))
        }
        Denial::Group(_) if it.boundary == Some(Boundary::Isolated) => {
            format!("the isolated project {}", it.group())
        }
        Denial::Group(Boundary::Private) if it.path == service.path => {
            format!("private networks of {}", it.group())
        }
        Denial::Group(_) => "another project".into(),
        Denial::Segment => {
            format!("the segments [{}]", policy::segments(it).collect::<Vec<_>>().join(", "))
        }
    };
    let (from, to) = (&client.path, &service.path);
    format!(
        "{from} is in {}, and {to} in {}, so the name does not resolve and connections are rejected; add {from} to `allow` of {to}",
        place(client),
        place(service)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{directory, service};

    #[test]
    fn the_first_failing_step_is_the_last_one() {
        let web = service("/shop/web", Some("shop"), 1);
        let idle = Workload { instances: Vec::new(), ..service("/shop/idle", Some("shop"), 2) };
        let all = directory(&[web.clone(), idle, service("/pay/db", Some("pay"), 3)]);
        for (name, may_view, subject, text) in [
            ("db", true, "name", "/pay/db is db.pay.cluster.internal"),
            ("db", false, "name", "lists the services"),
            ("/pay/db", true, "policy", "add /shop/web to `allow` of /pay/db"),
            ("/pay/db", false, "name", "lists the services"),
            ("IDLE.", true, "endpoints", "0 of 0"),
        ] {
            let mut explanation = Explanation::default();
            assert_eq!(explanation.examine(&all, &web, (name, None), &|_| may_view), []);
            let (last, earlier) = explanation.steps.split_last().expect("a step");
            assert!(earlier.iter().all(|it| it.ok) && !last.ok, "{explanation:?}");
            assert!(last.subject == subject && last.detail.contains(text), "{last:?}");
        }
    }
}
