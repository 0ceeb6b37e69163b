//! Converts each event kind into key-value facts for `replay` and `/events`.

#![deny(clippy::wildcard_enum_match_arm)]

use std::collections::BTreeSet;

pub use event_log::{Fact, Facts};
use statemachine::agent::Spared;
use statemachine::quota::{Amounts, Quota};
use statemachine::resources::{Resource, Resources};
use statemachine::{Event, Role};

use crate::describer::{Describer, distinct, operation, state};
use crate::names::Names;

/// Returns an event's facts, with the v1 ids valid at its position in the journal.
pub(crate) fn of(event: &Event, names: &Names) -> Facts {
    Describer::new(names).describe(event)
}

/// Formats a quota as `eng guarantees cpus:2;mem:64 limits cpus:4`, or `eng none`.
fn quota(role: &Role, quota: &Quota) -> String {
    let amounts = |word: &str, amounts: &Amounts| {
        let parts: Vec<_> = amounts.iter().map(|(name, it)| format!("{name}:{it}")).collect();
        if parts.is_empty() { String::new() } else { format!(" {word} {}", parts.join(";")) }
    };
    if quota.is_empty() {
        return format!("{role} none");
    }
    let (guarantees, limits) = (&quota.guarantees, &quota.limits);
    format!("{role}{}{}", amounts("guarantees", guarantees), amounts("limits", limits))
}

/// Returns the roles for which any of the resources are reserved.
fn reserved(resources: &[&Resources]) -> Vec<Role> {
    let roles: BTreeSet<_> =
        resources.iter().flat_map(|it| it.iter()).filter_map(Resource::role).collect();
    roles.into_iter().cloned().collect()
}

impl Describer<'_> {
    #[expect(clippy::too_many_lines, reason = "one arm per event")]
    fn describe(self, event: &Event) -> Facts {
        let described = match event {
            Event::LeaderElected(it) => self
                .number("leader", it.leader)
                .number("leader_term", it.term)
                .text("cluster_id", &*it.cluster),
            Event::FeatureLevelRaised(it) => {
                self.number("feature_level", u32::from(it.level).into())
            }
            Event::EpochStarted(it) => {
                self.number("first_number", it.first.0).text("id_tag", format!("{:08x}", it.tag))
            }
            Event::AgentNamed(it) => self.text("agent_id", &*it.wire_id),
            Event::AgentAdopted(it) => self
                .agent(it.id)
                .text("resources", it.total.to_string())
                .roles("roles", &reserved(&[&it.total]))
                .number("agent_directive", it.position.0)
                .number("last_common_event", it.fork.0)
                .text("why", "the agent was ahead of the journal"),
            Event::FrameworkAdopted(it) => self
                .text("framework_id", &*it.wire_id)
                .roles("roles", &it.description.roles)
                .optional("framework_principal", it.description.principal.as_deref())
                .optional("namespace", it.description.tenant.as_ref().map(|own| &*own.namespace))
                .time("until", it.until),
            Event::ExecutorAdopted(it) => self
                .executor(&it.key)
                .text("role", &*it.role)
                .text("resources", it.executor.resources.to_string()),
            Event::TaskAdopted(it) => self
                .task(&it.key)
                .agent(it.agent)
                .optional("executor_id", it.task.executor.as_deref())
                .text("role", &*it.task.role)
                .text("resources", it.task.resources.to_string())
                .text("state", state(it.task.state())),
            Event::WeightsUpdated(it) => {
                let weight = |(role, thousandths): &(Role, u64)| {
                    format!("{role}={}", *thousandths as f64 / 1000.0)
                };
                self.list("weights", it.weights.iter().map(weight).collect())
            }
            Event::QuotasUpdated(it) => {
                self.list("quotas", it.quotas.iter().map(|(role, it)| quota(role, it)).collect())
            }
            Event::HistoryForgotten(it) => {
                let mut described = self;
                for (name, before) in
                    [("tasks_before", it.tasks_before), ("frameworks_before", it.frameworks_before)]
                {
                    if let Some(before) = before {
                        described = described.time(name, before);
                    }
                }
                described
            }
            Event::CallRemembered(it) => {
                let described = self.text("call", it.call.to_string());
                match it.directive {
                    Some((agent, number)) => described.agent(agent).number("directive", number.0),
                    None => described,
                }
            }
            Event::FrameworkSubscribed(it) => self
                .text("framework_id", &*it.wire_id)
                .roles("roles", &it.description.roles)
                .optional("framework_principal", it.description.principal.as_deref())
                .optional("namespace", it.description.tenant.as_ref().map(|own| &*own.namespace))
                .roles("suppressed", &it.suppressed),
            Event::FrameworkResubscribed(it) => self
                .framework(it.id)
                .roles("roles", &it.description.roles)
                .roles("suppressed", &it.suppressed)
                .offers(&it.discarded),
            Event::FrameworkUpdated(it) => self
                .framework(it.id)
                .roles("roles", &it.description.roles)
                .roles("suppressed", &it.suppressed)
                .offers(&it.rescinded),
            Event::FrameworkDisconnected(it) => self.framework(it.id).time("until", it.until),
            Event::FrameworkRemoved(it) => {
                let agents: Vec<_> = it.lingers.iter().map(|id| self.names.agent(*id)).collect();
                let described = self.framework(it.id);
                if agents.is_empty() { described } else { described.list("lingers_on", agents) }
            }
            Event::FrameworkStopped(it) => self.framework(it.id).agent(it.agent),
            Event::RolesSuppressed(it) => self.framework(it.framework).roles("roles", &it.roles),
            Event::RolesRevived(it) => self.framework(it.framework).roles("roles", &it.roles),
            Event::AgentRegistered(it) => self
                .agent(it.id)
                .text("hostname", &*it.description.hostname)
                .text("address", &*it.description.address)
                .text("resources", it.description.resources.to_string())
                .roles("roles", &reserved(&[&it.description.resources])),
            Event::AgentReregistered(it) => self
                .agent(it.id)
                .text("hostname", &*it.description.hostname)
                .text("address", &*it.description.address)
                .text("resources", it.total.to_string())
                .roles("roles", &reserved(&[&it.total])),
            Event::AgentDisconnected(it) => self.agent(it.id).time("until", it.until),
            Event::AgentUnreachable(it) => match it.until {
                Some(until) => self.agent(it.id).time("until", until),
                None => self.agent(it.id),
            },
            Event::AgentUnregistered(it) => self.agent(it.id),
            Event::AgentGone(it) => self.agent(it.id).time("until", it.until),
            Event::AgentForgotten(it) => self.agent(it.id),
            Event::AgentDeactivated(it) => self.agent(it.id),
            Event::AgentReactivated(it) => self.agent(it.id),
            Event::AgentDraining(it) => {
                let grace = it.max_grace_ns.map(|ns| format!("{} ms", ns / 1_000_000));
                self.agent(it.id)
                    .optional("max_grace_period", grace.as_deref())
                    .optional("mark_gone", it.mark_gone.then_some("true"))
            }
            Event::AgentDrained(it) => self.agent(it.id),
            Event::DrainConsentRequested(it) => {
                let frameworks = it.frameworks.iter().map(|id| self.names.framework(*id)).collect();
                self.agent(it.agent).list("framework_ids", frameworks)
            }
            Event::DrainConsentResolved(it) => self
                .agent(it.agent)
                .framework(it.framework)
                .text("resolution", it.resolution.name()),
            Event::AgentsSpared(it) => {
                let agents = it.agents.iter().map(|id| self.names.agent(*id)).collect();
                let why = match it.why {
                    Spared::Recovery => "--recovery-agent-removal-limit is exceeded",
                    Spared::Rate => "--agent-removal-rate-limit is reached",
                };
                self.list("agent_ids", agents).time("until", it.until).text("why", why)
            }
            Event::AgentOversubscribed(it) => {
                self.agent(it.id).text("revocable_resources", it.estimate.to_string())
            }
            Event::MaintenanceScheduled(it) => {
                self.machines(it.windows.iter().flat_map(|window| &window.machines))
            }
            Event::MachinesDowned(it) => self.machines(&it.machines),
            Event::MachinesUpped(it) => self.machines(&it.machines),
            Event::InverseOffersMade(it) => {
                let frameworks = it.offers.iter().map(|(id, _)| self.names.framework(*id));
                let frameworks = distinct(frameworks);
                let agents = distinct(it.offers.iter().map(|(_, id)| self.names.agent(*id)));
                let offers = self.names.next_offers(it.first, it.offers.len());
                self.list("inverse_offer_ids", offers)
                    .list("framework_ids", frameworks)
                    .list("agent_ids", agents)
            }
            Event::InverseOffersAnswered(it) => {
                let offers = it.offers.iter().map(|id| self.names.offer(*id)).collect();
                self.list("inverse_offer_ids", offers)
                    .whose(&it.offers)
                    .text("answer", if it.accepts { "ACCEPT" } else { "DECLINE" })
            }
            Event::OffersMade(it) => {
                let frameworks =
                    it.offers.iter().map(|offer| self.names.framework(offer.framework));
                let frameworks = distinct(frameworks);
                let agents = distinct(it.offers.iter().map(|offer| self.names.agent(offer.agent)));
                let roles = distinct(it.offers.iter().map(|offer| offer.role.to_string()));
                let offers = self.names.next_offers(it.first, it.offers.len());
                self.number("offers", it.offers.len() as u64)
                    .list("offer_ids", offers)
                    .list("framework_ids", frameworks)
                    .list("agent_ids", agents)
                    .list("roles", roles)
            }
            Event::OffersAccepted(it) => self.offers(&it.offers).whose(&it.offers),
            Event::OffersDeclined(it) => self.offers(&it.offers).whose(&it.offers),
            Event::OffersRescinded(it) => self.offers(&it.offers).whose(&it.offers),
            Event::OffersFiltered(it) => self
                .framework(it.framework)
                .agent(it.agent)
                .text("role", &*it.role)
                .text("resources", it.resources.to_string())
                .time("until", it.until),
            Event::TaskLaunched(it) => self
                .task(&it.key)
                .agent(it.agent)
                .optional("executor_id", it.executor.as_deref())
                .text("role", &*it.role)
                .text("resources", it.resources.to_string()),
            Event::GroupLaunched(it) => self
                .list("task_ids", it.tasks.iter().map(|task| task.id.to_string()).collect())
                .framework(it.framework)
                .agent(it.agent)
                .text("executor_id", &*it.executor)
                .text("role", &*it.role),
            Event::TaskRefused(it) => self
                .text("task_id", &*it.task)
                .framework(it.framework)
                .agents(it.agent)
                .status(&it.status),
            Event::TaskUpdated(it) => {
                let ahead = (it.latest != it.status.state).then(|| state(it.latest));
                self.task(&it.key).home(&it.key).status(&it.status).optional("latest_state", ahead)
            }
            Event::TaskAcknowledged(it) => self.task(&it.key).uuid(&it.update.0),
            Event::TaskKillRequested(it) => self.task(&it.key),
            Event::ExecutorShutdownRequested(it) => self.executor(&it.key),
            Event::ExecutorEnded(it) => self.executor(&it.key).wait_status(it.status),
            Event::OperationRefused(it) => self
                .framework(it.key.framework)
                .text("operation_id", &*it.key.operation)
                .text("message", &*it.message),
            Event::OperationsFinished(it) => {
                let frameworks = it.keys.iter().map(|key| self.names.framework(key.framework));
                let frameworks = distinct(frameworks);
                let operations = it.keys.iter().map(|key| key.operation.to_string()).collect();
                self.agent(it.agent)
                    .list("framework_ids", frameworks)
                    .list("operation_ids", operations)
            }
            Event::OperationAcknowledged(it) => {
                self.framework(it.key.framework).text("operation_id", &*it.key.operation)
            }
            Event::ResourcesConverted(it) => self
                .agent(it.agent)
                .roles("roles", &reserved(&[&it.consumed, &it.converted]))
                .text("operation", operation(it.kind))
                .text("consumed", it.consumed.to_string())
                .text("converted", it.converted.to_string()),
        };
        described.facts
    }
}

#[cfg(test)]
mod tests {
    use statemachine::Batch;

    use super::*;

    /// Every released event, one per line: number, name, and a batch in hex.
    const GOLDEN: &str = include_str!("../../../statemachine/tests/golden/events.txt");

    fn golden() -> impl Iterator<Item = Event> {
        GOLDEN.lines().flat_map(|line| {
            let hex = line.rsplit(' ').next().unwrap_or_default().as_bytes();
            let byte = |pair: &[u8]| u8::from_str_radix(&String::from_utf8_lossy(pair), 16);
            let bytes: Vec<u8> = hex.chunks(2).map(|pair| byte(pair).expect("hex")).collect();
            let batch = Batch::decode(&bytes).expect("a golden batch");
            batch.records.into_iter().flat_map(|record| record.events)
        })
    }

    #[test]
    fn every_event_has_a_subject_field() {
        for event in golden() {
            let facts = of(&event, &Names::at_start());
            // Keys of the events that concern roles, retention, calls or the whole cluster, which have no id.
            let others = [
                "weights",
                "quotas",
                "tasks_before",
                "frameworks_before",
                "call",
                "feature_level",
                "id_tag",
            ];
            let names = |name: &str| name.contains("_id") || others.contains(&name);
            let touched = facts.0.iter().any(|(name, _)| names(name));
            assert!(touched, "{}: {facts:?}", event.name());
        }
    }

    #[test]
    fn event_fields_are_unique() {
        for event in golden() {
            let facts = of(&event, &Names::at_start()).0;
            let names: BTreeSet<_> = facts.iter().map(|(name, _)| &**name).collect();
            let of_lines = ["index", "term", "committed", "time", "cause", "principal", "event"];
            assert!(!of_lines.iter().any(|name| names.contains(name)), "{facts:?}");
            assert_eq!(names.len(), facts.len(), "{}: {facts:?}", event.name());
        }
    }
}
