//! Renders the launch queue. Agents take the place of Marathon's offers.

use scheduler_admission::Context;
use scheduler_admission::json::{Fields, timestamp};
use scheduler_core::model::{Kind, Needs, Service};
use scheduler_core::placement::{Demand, Obstacle, Shortage, accepts_any, obstacles};
use scheduler_core::services::{Hold, status};
use serde_json::{Value, json};
use statemachine::agent::Agent;
use statemachine::resources::{self, Name, Resource};

use super::apps::{self, Embed};
use super::pods;
use super::visibility::Visibility;

/// The number of an entry's `lastUnusedOffers`.
const OFFERS_MAX: usize = 100;
/// Marathon's reasons, in the order in which its summary applies them.
const REASONS: [&str; 10] = [
    "UnfulfilledRole",
    "UnfulfilledConstraint",
    "NoCorrespondingReservationFound",
    "AgentMaintenance",
    "InsufficientCpus",
    "InsufficientMemory",
    "InsufficientDisk",
    "InsufficientGpus",
    "InsufficientPorts",
    "DeclinedScarceResources",
];

/// Renders a service's entry, if instances wait. With `explains`, it evaluates every agent.
pub(crate) fn entry(
    context: Context<'_>,
    service: &Service,
    embed: Embed,
    explains: bool,
) -> Option<Value> {
    let (current, now) = (&service.current, context.view.now);
    let is_basic = embed.visibility == Visibility::Basic;
    if is_basic && current.spec.kind == Kind::Pod {
        return None;
    }
    let status = Some(status(context.state, context.view, service)).filter(|it| it.waiting > 0)?;
    let remaining_ms =
        if let Some(Hold::Backoff(until)) = status.hold { until.since_ms(now) } else { 0 };
    let (mut processed, mut unused) = (0, Vec::new());
    if let Some(demand) = status.demand.as_ref().filter(|_| explains) {
        for (agent, obstacle) in obstacles(context.state, context.view, demand) {
            processed += 1;
            unused.extend(obstacle.map(|it| (agent, reason(context, demand, agent, &it))));
        }
    }
    let funnel = funnel(processed, &unused);
    let mut summary = json!({
        "processedOffersCount": processed,
        "unusedOffersCount": unused.len(),
        "rejectSummaryLastOffers": funnel,
        "rejectSummaryLaunchAttempt": funnel,
    });
    summary.set("lastUnusedOfferAt", unused.first().map(|_| timestamp(now)));
    let failed_at = service.last_failure.as_ref().map_or_default(|it| it.at);
    let mut entry = json!({
        "count": status.waiting,
        "delay": {"timeLeftSeconds": remaining_ms.div_ceil(1000), "overdue": remaining_ms == 0},
        "since": timestamp(failed_at.max(current.at)),
        "processedOffersSummary": summary,
    });
    match current.spec.kind {
        Kind::App => {
            entry.set("app", apps::definition(context, service, current, embed.visibility));
        }
        Kind::Pod => {
            entry.set("pod", pods::definition(context, &service.id, current, embed.visibility));
        }
    }
    entry.set("role", (!is_basic).then_some(&*current.spec.needs.role));
    if embed.unused_offers {
        let offers = unused.iter().take(OFFERS_MAX).map(|(agent, reason)| {
            let offer = offer(context, &current.spec.needs, agent);
            json!({"offer": offer, "reason": [reason], "timestamp": timestamp(now)})
        });
        entry.set("lastUnusedOffers", offers.collect::<Value>());
    }
    Some(entry)
}

/// Counts for each reason the agents that it declines, among those that the earlier reasons leave.
fn funnel(mut processed: usize, unused: &[(&Agent, &str)]) -> Value {
    let step = |reason: &str| {
        let declined = unused.iter().filter(|(_, it)| *it == reason).count();
        processed -= declined;
        json!({"reason": reason, "declined": declined, "processed": processed + declined})
    };
    REASONS.into_iter().map(step).collect()
}

fn reason(
    context: Context<'_>,
    demand: &Demand,
    agent: &Agent,
    obstacle: &Obstacle,
) -> &'static str {
    match obstacle {
        Obstacle::Disconnected
        | Obstacle::Inactive
        | Obstacle::Maintenance
        | Obstacle::Unhealthy(_)
        | Obstacle::Overused
        | Obstacle::Held
        | Obstacle::Claimed(_) => "AgentMaintenance",
        Obstacle::RemoteRegion
        | Obstacle::Constraint(_)
        | Obstacle::Lacks(_)
        | Obstacle::Volume(_)
        | Obstacle::OffNetwork => "UnfulfilledConstraint",
        Obstacle::Shortage(_) if demand.count == 0 => "NoCorrespondingReservationFound",
        Obstacle::Shortage(_) if !accepts_any(context.view.wire, &demand.needs, agent) => {
            "UnfulfilledRole"
        }
        Obstacle::Shortage(Shortage::Port(_)) => "InsufficientPorts",
        Obstacle::Shortage(Shortage::Volume(_)) | Obstacle::DiskFull => "InsufficientDisk",
        Obstacle::Shortage(Shortage::Amount { name, .. }) => match name {
            Name::Cpus => "InsufficientCpus",
            Name::Mem => "InsufficientMemory",
            Name::Gpus => "InsufficientGpus",
            Name::Ports => "InsufficientPorts",
            Name::Disk | Name::Other(_) => "InsufficientDisk",
        },
    }
}

/// Describes the unused resources that could be offered to the service's role.
fn offer(context: Context<'_>, needs: &Needs, agent: &Agent) -> Value {
    let resource = |it: &Resource| {
        let role = it.reservations.last().map(|it| &it.role);
        if role.is_some_and(|it| !needs.role.is_within(it)) {
            return None;
        }
        let mut resource =
            json!({"name": it.name.to_string(), "role": role.map_or("*", |it| &**it)});
        match &it.value {
            resources::Value::Scalar(amount) => resource.set("scalar", amount.to_f64()),
            resources::Value::Ranges(ranges) => {
                let ranges = ranges.iter().map(|(begin, end)| json!({"begin": begin, "end": end}));
                resource.set("ranges", ranges.collect::<Value>());
            }
            resources::Value::Set(_) => return None,
        }
        Some(resource)
    };
    let attributes = agent.description.attributes.iter().map(|it| {
        let text = it.text.as_deref().map(str::to_owned);
        json!({"name": &*it.name, "text": text.or_else(|| context.view.wire.attribute(agent, &it.name))})
    });
    let id = context.view.cluster.agent_text(agent.id);
    json!({
        "id": id,
        "agentId": id,
        "hostname": context.hostname(agent.id),
        "resources": agent.total.without(&agent.used).iter().filter_map(resource).collect::<Value>(),
        "attributes": attributes.collect::<Value>(),
    })
}
