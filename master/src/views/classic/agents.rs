//! Agents in `/state` and `/slaves`.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::v1::value::Type;
use protocol::v1::{Attribute, DomainInfo, DrainInfo, Resource};
use protocol_server::flat_resources::FlatResources;
use serde::Serialize;
use serde::ser::SerializeMap;
use statemachine::State;
use statemachine::agent::Agent;
use statemachine::resources::Resources;

use super::list;
use super::resources::flat;
use crate::views::cache::{Format, Renderer};
use crate::views::document::Document;
use crate::views::{json, offered, recovered_agents, registered_agents, total, used_on_agent};
use crate::wire::convert::{self, agent, seconds};

/// Renders `/slaves`, optionally for a single agent.
pub(crate) fn slaves(state: &State, renderer: &Renderer<'_>, id: Option<&str>) -> Document {
    let id = id.map(|text| state.parse_agent(text).filter(|id| state.agent_text(*id) == text));
    let is_selected = |it: &&Arc<Agent>| id.is_none_or(|id| id == Some(it.id));
    let name = if id.is_some() { "selected agent" } else { "agents in full" };
    let registered = renderer.list(
        (Format::Classic, name, None),
        registered_agents(state).filter(is_selected),
        |it, output| json::append(output, &FullAgent::of(state, it)),
    );
    let recovered =
        recovered_agents(state).filter(is_selected).map(|it| AgentIdentity::of(state, it));
    Document::empty_object()
        .with("slaves", Document::array([registered]))
        .with("recovered_slaves", Document::json(&list(recovered)))
}

/// The fields that an agent has even before it reregisters with this leader.
#[derive(Serialize)]
pub(super) struct AgentIdentity {
    id: String,
    hostname: String,
    port: i32,
    attributes: Attributes,
    #[serde(skip_serializing_if = "Option::is_none")]
    domain: Option<DomainInfo>,
}

impl AgentIdentity {
    pub(super) fn of(state: &State, it: &Agent) -> Self {
        let info = agent::info(it);
        let (_, port) = agent::host_port(it);
        Self {
            id: state.agent_text(it.id),
            hostname: it.description.hostname.to_string(),
            port,
            attributes: Attributes(info.attributes),
            domain: info.domain,
        }
    }
}

/// An agent without the `*_full` resource lists.
#[derive(Serialize)]
pub(super) struct Slave {
    #[serde(flatten)]
    identity: AgentIdentity,
    pid: String,
    registered_time: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    reregistered_time: Option<f64>,
    resources: serde_json::Value,
    used_resources: serde_json::Value,
    offered_resources: serde_json::Value,
    reserved_resources: serde_json::Value,
    unreserved_resources: serde_json::Value,
    active: bool,
    deactivated: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    drain_info: Option<DrainInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    estimated_drain_start_time_seconds: Option<f64>,
    version: String,
    capabilities: Vec<&'static str>,
}

impl Slave {
    pub(super) fn of(state: &State, it: &Agent) -> Self {
        Self {
            identity: AgentIdentity::of(state, it),
            pid: agent::pid(it),
            registered_time: seconds(it.registered_at),
            reregistered_time: it.reregistered_at.map(seconds),
            resources: small(&flat(&it.total)),
            used_resources: small(&flat(&total(&used_on_agent(state, it)).distinct())),
            offered_resources: small(&flat(&total(&offered(state, &it.offers)).distinct())),
            reserved_resources: small(&reserved_flat(&it.total)),
            unreserved_resources: small(&flat(unreserved(&it.total))),
            active: it.is_active(),
            deactivated: it.deactivated,
            drain_info: agent::drain_info(it),
            estimated_drain_start_time_seconds: it
                .drain
                .as_ref()
                .map(|drain| seconds(drain.started_at)),
            version: agent::version(it).to_owned(),
            capabilities: agent::capabilities(it)
                .iter()
                .map(|capability| capability.r#type().as_str_name())
                .collect(),
        }
    }
}

/// Converts a small value to a JSON tree.
fn small(value: &impl Serialize) -> serde_json::Value {
    serde_json::to_value(value).unwrap_or_default()
}

/// An agent with the `*_full` resource lists.
#[derive(Serialize)]
struct FullAgent {
    #[serde(flatten)]
    slave: Slave,
    reserved_resources_full: BTreeMap<String, Vec<Resource>>,
    unreserved_resources_full: Vec<Resource>,
    used_resources_full: Vec<Resource>,
    offered_resources_full: Vec<Resource>,
}

impl FullAgent {
    fn of(state: &State, it: &Agent) -> Self {
        let full = |resources: &Resources, role: Option<&str>| {
            convert::resources::write_for_endpoint(resources, role)
        };
        let by_role = |held: BTreeMap<statemachine::Role, Resources>| -> Vec<Resource> {
            held.iter().flat_map(|(role, resources)| full(resources, Some(role))).collect()
        };
        let free: Resources = unreserved(&it.total).cloned().collect();
        Self {
            slave: Slave::of(state, it),
            reserved_resources_full: reserved(&it.total)
                .into_iter()
                .map(|(role, resources)| (role, full(&resources, None)))
                .collect(),
            unreserved_resources_full: full(&free, None),
            used_resources_full: by_role(used_on_agent(state, it)),
            offered_resources_full: by_role(offered(state, &it.offers)),
        }
    }
}

/// Renders the agents of `/state`. They can be cached because the ledger modifies an agent whenever its
/// used or offered resources change.
pub(super) fn all(state: &State, renderer: &Renderer<'_>) -> Document {
    let render = |it: &Agent, output: &mut Vec<u8>| json::append(output, &Slave::of(state, it));
    Document::array([renderer.list(
        (Format::Classic, "agents", None),
        registered_agents(state),
        render,
    )])
}

fn unreserved(resources: &Resources) -> impl Iterator<Item = &statemachine::resources::Resource> {
    resources.iter().filter(|resource| resource.reservations.is_empty())
}

fn reserved(resources: &Resources) -> BTreeMap<String, Resources> {
    let mut reserved: BTreeMap<String, Resources> = BTreeMap::new();
    for resource in resources {
        if let Some(reservation) = resource.reservations.last() {
            reserved.entry(reservation.role.to_string()).or_default().add(resource);
        }
    }
    reserved
}

fn reserved_flat(resources: &Resources) -> BTreeMap<String, serde_json::Value> {
    let flat_one = |held: &Resources| -> serde_json::Value {
        let flat: FlatResources<'_> = flat(held);
        small(&flat)
    };
    reserved(resources).into_iter().map(|(role, held)| (role, flat_one(&held))).collect()
}

/// Attributes as one flat object.
struct Attributes(Vec<Attribute>);

impl Serialize for Attributes {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for attribute in &self.0 {
            match attribute.r#type() {
                Type::Scalar => {
                    let value = attribute.scalar.as_ref().map_or(0.0, |scalar| scalar.value);
                    map.serialize_entry(&attribute.name, &value)?;
                }
                Type::Ranges => {
                    let ranges = attribute.ranges.iter().flat_map(|ranges| &ranges.range);
                    let texts: Vec<_> =
                        ranges.map(|range| format!("{}-{}", range.begin, range.end)).collect();
                    map.serialize_entry(&attribute.name, &format!("[{}]", texts.join(", ")))?;
                }
                Type::Text | Type::Set => {
                    let text = attribute.text.as_ref().map_or("", |text| &text.value);
                    map.serialize_entry(&attribute.name, text)?;
                }
            }
        }
        map.end()
    }
}
