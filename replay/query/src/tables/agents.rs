//! The agent, reservation and maintenance tables.

use protocol::access::Action;
use protocol::v1::AgentInfo;
use serde_json::Value;
use statemachine::agent::Agent;
use statemachine::maintenance::{Machine, Mode, Unavailability};
use statemachine::resources::{Name, Quantities, Resource};
use statemachine::{AgentId, Time};

use super::frameworks::connection;
use super::{Cell, Column, decode, page};
use crate::frame::Frame;
use crate::request::{Error, Request};

fn state(agent: &Agent) -> &'static str {
    match &agent.drain {
        _ if agent.unreachable_since.is_some() => "UNREACHABLE",
        Some(drain) if drain.runs() => "DRAINING",
        Some(_) => "DRAINED",
        None if agent.deactivated => "DEACTIVATED",
        None => connection(agent.connection),
    }
}

fn attributes(agent: &Agent) -> String {
    if agent.description.attributes.is_empty() {
        return String::new();
    }
    let attributes =
        decode::<AgentInfo>(&agent.description.payload).attributes.into_iter().map(|it| {
            let ranges = it
                .ranges
                .iter()
                .flat_map(|it| &it.range)
                .map(|it| format!("{}-{}", it.begin, it.end));
            let values = ranges
                .chain(it.text.map(|it| it.value))
                .chain(it.scalar.map(|it| it.value.to_string()));
            format!("{}:{}", it.name, values.collect::<Vec<_>>().join(","))
        });
    attributes.collect::<Vec<_>>().join(" ")
}

pub(crate) fn list(frame: &Frame, request: &Request) -> Result<Value, Error> {
    let searched: &[Column<'_, &Agent>] = &[
        ("agent_id", |frame, it| frame.agent_id(it.id)),
        ("hostname", |frame, it| frame.hostname(it.id)),
        ("state", |_, it| state(it).into()),
        ("address", |_, it| (&*it.description.address).into()),
        ("attributes", |_, it| attributes(it).into()),
    ];
    let others: &[Column<'_, &Agent>] = &[
        ("version", |_, it| (&*it.description.version).into()),
        ("domain", |_, it| {
            it.description.domain.as_ref().map(|it| format!("{}/{}", it.region, it.zone)).into()
        }),
        ("tasks", |frame, it| {
            it.tasks.iter().filter(|key| frame.state.tasks.contains_key(*key)).count().into()
        }),
        ("resources", |_, it| it.total.to_string().into()),
        ("cpus", |_, it| Cell::sum(&it.used.filtered(|resource| !resource.revocable), &Name::Cpus)),
        ("mem", |_, it| Cell::sum(&it.used, &Name::Mem)),
        ("disk", |_, it| Cell::sum(&it.used, &Name::Disk)),
        ("gpus", |_, it| Cell::sum(&it.used, &Name::Gpus)),
        ("total_cpus", |_, it| Cell::sum(&it.firm(), &Name::Cpus)),
        ("total_mem", |_, it| Cell::sum(&it.total, &Name::Mem)),
        ("total_disk", |_, it| Cell::sum(&it.total, &Name::Disk)),
        ("total_gpus", |_, it| Cell::sum(&it.total, &Name::Gpus)),
        ("registered", |_, it| it.registered_at.into()),
    ];
    page(frame, request, &mut frame.state.agents.values().map(|it| &**it), searched, others)
}

pub(crate) fn reservations(frame: &Frame, request: &Request) -> Result<Value, Error> {
    let columns: &[Column<'_, (AgentId, &Resource)>] = &[
        ("role", |_, it| it.1.role().map(|role| &**role).into()),
        ("kind", |_, it| it.1.volume_id().map_or("reservation", |_| "volume").into()),
        ("volume_id", |_, it| it.1.volume_id().map(|(_, id)| &**id).into()),
        ("principal", |_, it| {
            it.1.reservations.last().and_then(|it| it.principal.as_deref()).into()
        }),
        ("hostname", |frame, it| frame.hostname(it.0)),
        ("agent_id", |frame, it| frame.agent_id(it.0)),
        ("name", |_, it| it.1.name.as_str().into()),
        ("amount", |_, it| Cell::Scalar(Quantities::of([it.1]).get(&it.1.name))),
        ("resources", |_, it| it.1.to_string().into()),
    ];
    let all =
        frame.state.agents.values().flat_map(|agent| agent.total.iter().map(|it| (agent.id, it)));
    page(frame, request, &mut all.filter(|it| it.1.role().is_some()), columns, &[])
}

fn time(nanoseconds: i64) -> Time {
    Time(u64::try_from(nanoseconds / 1_000_000).unwrap_or(0))
}

pub(crate) fn maintenance(frame: &Frame, request: &Request) -> Result<Value, Error> {
    for action in [Action::GetMaintenanceSchedules, Action::GetMaintenanceStatuses] {
        request.viewer.rights.check(action, None).map_err(Error::Forbidden)?;
    }
    let columns: &[Column<'_, (&Machine, Mode, Unavailability)>] = &[
        ("hostname", |_, it| (&*it.0.hostname).into()),
        ("ip", |_, it| (&*it.0.ip).into()),
        ("state", |_, it| Cell::from(if it.1 == Mode::Down { "DOWN" } else { "DRAINING" })),
        ("start", |_, it| time(it.2.start_ns).into()),
        ("end", |_, it| it.2.duration_ns.map(|ns| time(it.2.start_ns.saturating_add(ns))).into()),
    ];
    let mut rows =
        frame.state.maintenance.machines.iter().map(|(machine, it)| (machine, it.0, it.1));
    page(frame, request, &mut rows, columns, &[])
}
