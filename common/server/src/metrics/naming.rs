//! Translates Mesos's flat metric names into Prometheus families with labels and base units.

use super::Kind::{self, Counter, Gauge};

pub(super) type Labels = Vec<(&'static str, String)>;

/// The Prometheus form of a flat name.
#[derive(Debug)]
pub(super) struct Series {
    /// The family name, without `mesolith_` and a counter's `_total`.
    pub(super) name: String,
    pub(super) help: String,
    pub(super) labels: Labels,
    /// Converts the value to its base unit.
    pub(super) scale: f64,
}

/// Aliases, constants, and sums or ratios of other metrics.
const REDUNDANT: &[&str] = &[
    "{any}_percent",
    "allocator/event_queue_dispatches",
    "allocator/mesos/event_queue_dispatches",
    "allocator/mesos/resources/{resource}/total",
    "master/frameworks/calls",
    "master/frameworks/events",
    "master/frameworks/operations",
    "master/http_cache_hits",
    "master/operations/{type}/total",
    "master/slave_removals",
    "master/slave_shutdowns_{outcome}",
    "registrar/log/{any}",
];

/// Kind, pattern, family and help text. The first match applies, and `{name}` captures a label.
#[rustfmt::skip]
const RULES: &[(Kind, &str, &str, &str)] = &[
    (Counter, "master/frameworks/calls/{type}", "framework_calls", "Calls received from the framework"),
    (Counter, "master/frameworks/events/{type}", "framework_events", "Events sent to the framework"),
    (Counter, "master/frameworks/operations/{type}", "framework_operations", "Operations in ACCEPT calls"),
    (Counter, "master/frameworks/offers/{event}", "framework_offers", "Offers sent, accepted, declined and rescinded"),
    (Counter, "master/frameworks/tasks/terminal/task_{state}", "framework_tasks_terminated", "Tasks that reached a terminal state"),
    (Gauge, "master/frameworks/tasks/active/task_{state}", "framework_tasks", "Active tasks"),
    (Gauge, "master/frameworks/roles/{role}/suppressed", "framework_suppressed", "Whether offers for the role are suppressed"),
    (Gauge, "master/frameworks/subscribed", "framework_subscribed", "Whether the framework is connected"),
    (Gauge, "master/frameworks_{state}", "master_frameworks", "Registered frameworks; the states overlap"),
    (Gauge, "master/agent/unhealthy", "master_agent_unhealthy", "An agent that is not offered because it cannot run tasks"),
    (Gauge, "master/slaves_{state}", "master_agents", "Registered agents; the states overlap"),
    (Counter, "master/slave_removals/reason_{reason}", "master_agent_removals", "Agents removed"),
    (Gauge, "master/tasks_{state}", "master_tasks", "Active tasks"),
    (Counter, "master/tasks_{state}", "master_tasks_terminated", "Tasks that reached a terminal state"),
    (Counter, "master/task_{state}/source_{source}/reason_{reason}", "master_task_outcomes", "Terminal tasks by cause"),
    (Counter, "master/task_{state}/source_{source}", "master_task_outcomes", "Terminal tasks by cause"),
    (Gauge, "master/operations/{type}/{state}", "master_operations", "Pending resource operations"),
    (Counter, "master/operations/{type}/{state}", "master_operations_completed", "Completed resource operations"),
    (Counter, "master/messages_{type}", "master_messages", "Messages received from schedulers and agents"),
    (Counter, "master/valid_{type}", "master_valid_messages", "Messages that passed validation"),
    (Counter, "master/invalid_{type}", "master_invalid_messages", "Messages that failed validation"),
    (Gauge, "master/{resource}_revocable_total", "master_revocable_capacity", "Revocable resources of reachable agents"),
    (Gauge, "master/{resource}_revocable_used", "master_revocable_used", "Revocable resources in use"),
    (Gauge, "master/{resource}_total", "master_resource_capacity", "Resources of reachable agents"),
    (Gauge, "master/{resource}_used", "master_resource_used", "Resources used by tasks and executors"),
    (Gauge, "master/elected", "master_elected", "Whether this master is the leader"),
    (Gauge, "allocator/mesos/resources/{resource}/offered_or_allocated", "master_resource_allocated", "Resources offered or in use"),
    (Gauge, "allocator/mesos/quota/roles/resources/{resource}/{kind}", "role_quota", "Quota and its consumption"),
    (Gauge, "allocator/mesos/roles/shares/dominant", "role_dominant_share", "Dominant share divided by the weight"),
    (Gauge, "allocator/mesos/offer_filters/roles/active", "role_offer_filters", "Active offer filters"),
    (Gauge, "allocator/mesos/allocation_run_ms", "allocation_duration_seconds", "Duration of an allocation cycle"),
    (Gauge, "allocator/mesos/allocation_run_latency_ms", "allocation_delay_seconds", "Delay before an allocation cycle"),
    (Gauge, "registrar/state_store_ms", "journal_commit_duration_seconds", "Time from a proposal to its commit"),
    (Gauge, "registrar/state_fetch_ms", "journal_recovery_duration_seconds", "Journal recovery time at startup"),
    (Gauge, "slave/tasks_{state}", "agent_tasks", "Active tasks"),
    (Counter, "slave/tasks_{state}", "agent_tasks_terminated", "Tasks that reached a terminal state"),
    (Gauge, "slave/executors_{state}", "agent_executors", "Active executors"),
    (Gauge, "slave/{resource}_revocable_total", "agent_revocable_capacity", "Revocable resources"),
    (Gauge, "slave/{resource}_revocable_used", "agent_revocable_used", "Revocable resources in use"),
    (Gauge, "slave/{resource}_total", "agent_resource_capacity", "Resources of this agent"),
    (Gauge, "slave/{resource}_used", "agent_resource_used", "Resources used by tasks and executors"),
    (Gauge, "slave/registered", "agent_registered", "Whether the agent is connected to the leader"),
    (Gauge, "system/load_{window}", "system_load", "Load average of the host"),
];

/// Translates a name from which the framework or role has been removed. Returns `None` if it is redundant.
pub(super) fn translate(flat: &str, kind: Kind) -> Option<Series> {
    let is_sum = flat.strip_prefix("master/operations/").is_some_and(|it| !it.contains('/'));
    if is_sum || REDUNDANT.iter().any(|pattern| capture(pattern, flat).is_some()) {
        return None;
    }
    let mut rules = RULES.iter().filter(|rule| rule.0 == kind);
    let matched = rules.find_map(|&(_, pattern, name, help)| {
        let labels = capture(pattern, flat)?;
        let resource = labels.iter().find(|(label, _)| *label == "resource");
        let is_megabytes = resource.is_some_and(|(_, it)| it == "mem" || it == "disk");
        let unit = if resource.is_some() { "; mem and disk in bytes" } else { "" };
        let scale = if is_megabytes { 1_048_576.0 } else { 1.0 };
        Some(Series { name: name.to_owned(), help: format!("{help}{unit}"), labels, scale })
    });
    Some(matched.unwrap_or_else(|| respell(flat, kind)))
}

/// Keeps a name, except for units and suffixes that Prometheus reserves.
fn respell(flat: &str, kind: Kind) -> Series {
    let mut words: Vec<_> = flat.split(|it: char| !it.is_ascii_alphanumeric()).collect();
    let scale = if words.contains(&"ms") && !flat.ends_with("/count") { 0.001 } else { 1.0 };
    for word in &mut words {
        *word = match *word {
            "slave" => "agent",
            "secs" | "ms" => "seconds",
            "count" => "samples",
            "total" if kind == Gauge => "capacity",
            other => other,
        };
    }
    words.retain(|word| !["mesos", "total"].contains(word));
    let help = format!("See {flat} in the metrics reference");
    Series { name: words.join("_"), help, labels: Labels::new(), scale }
}

fn capture(pattern: &'static str, text: &str) -> Option<Labels> {
    let Some((literal, rest)) = pattern.split_once('{') else {
        return (pattern == text).then(Labels::new);
    };
    let (text, (label, rest)) = (text.strip_prefix(literal)?, rest.split_once('}')?);
    (1..=text.len()).rev().find_map(|end| {
        let (value, text) = text.split_at_checked(end)?;
        let mut labels = capture(rest, text)?;
        labels.insert(0, (label, value.to_owned()));
        Some(labels)
    })
}
