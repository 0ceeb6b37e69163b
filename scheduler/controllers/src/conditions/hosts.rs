//! Finds the agents that are out of contact, cannot run tasks, or have outdated volumes.

use std::collections::BTreeSet;

use platform_state::conditions::Code;
use scheduler_core::volumes::newest;
use scheduler_core::{State, View};
use statemachine::Connection;

use super::findings::Findings;

/// The time that agents have to register with a new leader.
const REGISTRATION_MS: u64 = 15_000;

pub(super) fn check(state: &State, view: View<'_>, findings: &mut Findings) {
    for (record, hold) in newest::outdated(state, view) {
        let Some(agent) = view.cluster.agents.get(&record.agent) else { continue };
        let (owner, names) = (record.service.as_str(), record.volumes.join(", "));
        let cause = format!("{names} of {owner}: {}", hold.describe(view, owner));
        findings.add(Code::VOLUME_CONFLICT.of(&agent.description.hostname, &cause));
    }
    let expected_at = view.cluster.cluster.elected_at.after_ms(REGISTRATION_MS);
    let mut lost = BTreeSet::new();
    for agent in view.cluster.agents.values() {
        let host = &*agent.description.hostname;
        let cause = |predicate: &str| format!("its agent {predicate}");
        if view.cluster.is_in_maintenance(agent.id) {
            findings.add(
                Code::AGENT_MAINTENANCE
                    .of(host, &cause("is down for maintenance, until `mesolith maintenance stop`")),
            );
            findings.supersede(Code::AGENT_UNREACHABLE, host);
            lost.insert(host);
            continue;
        }
        if agent.unreachable_since.is_some() {
            findings.add(Code::AGENT_UNREACHABLE.of(host, &cause("did not reconnect in time")));
            lost.insert(host);
            continue;
        }
        if let Some(fault) = state.faults.get(&agent.id) {
            findings.add(
                Code::AGENT_UNHEALTHY.of(host, &format!("{}: {}", fault.cause, fault.message)),
            );
        }
        if matches!(agent.connection, Connection::Awaited { .. })
            && !findings.has_passed(expected_at, view.now)
        {
            findings.unknown(Code::AGENT_DISCONNECTED, host);
        } else if !agent.connection.is_connected() {
            findings.add(
                Code::AGENT_DISCONNECTED.of(host, &cause("is out of contact with the masters")),
            );
        }
    }
    if lost.is_empty() {
        return;
    }
    // A host that has returned as a new agent has recovered, although its former id stays unreachable.
    for agent in view.cluster.agents.values().filter(|agent| agent.connection.is_connected()) {
        lost.remove(&*agent.description.hostname);
    }
    for host in lost {
        findings.supersede(Code::AGENT_DISCONNECTED, host);
        findings.supersede(Code::AGENT_UNHEALTHY, host);
    }
}
