//! Translates a service's `x-mesolith`, which has the settings that Compose lacks.

use scheduler_admission::definition::Timetable;
use scheduler_core::template::Network;

use super::application::Kind;
use super::context::{Context, Draft, add, seconds};
use crate::node::Node;

const OF_SERVICES: [&str; 15] = [
    "allow",
    "autoscale",
    "bandwidth",
    "canaries",
    "constraints",
    "deadline",
    "failover",
    "identity",
    "ingress",
    "job",
    "members",
    "monitor",
    "priority",
    "scratch",
    "withdrawal",
];
const OF_STEPS: [&str; 7] =
    ["bandwidth", "constraints", "deadline", "identity", "job", "priority", "scratch"];
const OF_JOBS: [&str; 7] =
    ["bandwidth", "constraints", "identity", "job", "priority", "schedule", "time_zone"];

pub(super) fn translate<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    let keys = match draft.kind {
        Kind::Service => &OF_SERVICES[..],
        Kind::Step => &OF_STEPS[..],
        Kind::Scheduled | Kind::Run => &OF_JOBS[..],
    };
    let Some(extension) = context.extension(draft.node, keys) else { return };
    let own = Some(extension);
    context.flag(own, "job");
    draft.container.identity = context.flag(own, "identity").unwrap_or(false);
    let priority = context.setting(own, ("priority", "a whole number"), |text| text.parse().ok());
    let canaries = context.setting(own, ("canaries", "a whole number"), |text| text.parse().ok());
    draft.service.placement.priority = priority.unwrap_or(0);
    let update = &mut draft.service.update;
    update.canaries = canaries.unwrap_or(0);
    for (key, field) in [
        ("deadline", &mut update.deadline),
        ("withdrawal", &mut update.withdrawal),
        ("monitor", &mut draft.service.lifecycle.monitor),
    ] {
        let given = context
            .setting(own, (key, "a duration such as 2m"), |text| seconds(text)?.try_into().ok());
        *field = given.or(*field);
    }
    match (extension.get("schedule"), extension.get("time_zone")) {
        (Some(it), zone) => {
            let time_zone = zone.map(|zone| zone.as_str().into());
            draft.job.schedule = Some(Timetable { expression: it.as_str().into(), time_zone });
        }
        (None, Some(zone)) => context.error(zone, "it requires `schedule`"),
        (None, None) => {}
    }
    for it in one_or_many(extension, "constraints") {
        match it.as_str().splitn(3, ':').collect::<Vec<_>>()[..] {
            [field, operator] => draft.constrain(it, field, operator, ""),
            [field, operator, value] => draft.constrain(it, field, operator, value),
            _ => context.error(it, "expected FIELD:OPERATOR[:VALUE]"),
        }
    }
    for it in one_or_many(extension, "allow") {
        match &mut draft.service.template.network {
            Network::Cluster(cluster) if it.as_str().starts_with('/') => {
                add(&mut cluster.allow, it.as_str().into());
            }
            Network::Cluster(_) => context.error(it, "expected an id such as /blog or /blog/web"),
            _ => context.error(it, "it cannot be combined with this `network_mode`"),
        }
    }
    scratch(context, draft, extension);
    let bandwidth =
        context.setting(own, ("bandwidth", "a number of Mbit/s"), super::autoscale::amount);
    draft.container.resources.bandwidth = bandwidth.unwrap_or_default();
    if let Some(settings) = extension.get("autoscale").filter(|_| draft.kind == Kind::Service) {
        super::autoscale::translate(context, draft, settings);
    }
    if let Some(settings) = extension.get("failover").filter(|_| draft.kind == Kind::Service) {
        super::failover::translate(context, draft, settings);
    }
    if let Some(settings) = extension.get("members").filter(|_| draft.kind == Kind::Service) {
        super::members::translate(context, draft, settings);
    }
    for it in one_or_many(extension, "ingress") {
        super::route::translate(context, draft, it);
    }
}

/// Translates the paths of the anonymous volumes that hold no data. `true` stands for all.
fn scratch(context: &mut Context<'_>, draft: &mut Draft<'_>, extension: &Node) {
    for it in one_or_many(extension, "scratch").iter().filter(|it| it.as_str() != "false") {
        let path = if it.as_str() == "true" { "/" } else { it.as_str() };
        if path.starts_with('/') {
            add(&mut draft.service.lifecycle.scratch, path.into());
        } else {
            context.error(it, "expected true, or absolute paths in the container");
        }
    }
}

pub(super) fn one_or_many<'a>(owner: &'a Node, key: &str) -> &'a [Node] {
    match owner.get(key) {
        Some(one) if one.is_scalar() || one.is_map() => std::slice::from_ref(one),
        _ => owner.items_of(key),
    }
}
