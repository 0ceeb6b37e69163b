//! Translates a service's `x-mesolith`, which has the settings that Compose lacks.

use scheduler_admission::definition::Timetable;
use scheduler_core::template::{Network, Port, Route, RouteProtocol};

use super::application::Kind;
use super::context::{Context, Draft, add, seconds};
use crate::node::Node;

const OF_SERVICES: [&str; 9] = [
    "allow",
    "canaries",
    "constraints",
    "deadline",
    "ingress",
    "job",
    "priority",
    "scratch",
    "withdrawal",
];
const OF_STEPS: [&str; 5] = ["constraints", "deadline", "job", "priority", "scratch"];
const OF_JOBS: [&str; 5] = ["constraints", "job", "priority", "schedule", "time_zone"];
const OF_ROUTES: [&str; 7] =
    ["allow_http", "canary_percent", "host", "path", "port", "protocol", "strip_prefix"];

pub(super) fn translate<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    let keys = match draft.kind {
        Kind::Service => &OF_SERVICES[..],
        Kind::Step => &OF_STEPS[..],
        Kind::Scheduled | Kind::Run => &OF_JOBS[..],
    };
    let Some(extension) = context.extension(draft.node, keys) else { return };
    let own = Some(extension);
    context.flag(own, "job");
    let priority = context.setting(own, ("priority", "a whole number"), |text| text.parse().ok());
    let canaries = context.setting(own, ("canaries", "a whole number"), |text| text.parse().ok());
    draft.service.placement.priority = priority.unwrap_or(0);
    let update = &mut draft.service.update;
    update.canaries = canaries.unwrap_or(0);
    for (key, field) in [("deadline", &mut update.deadline), ("withdrawal", &mut update.withdrawal)]
    {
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
    for it in one_or_many(extension, "ingress") {
        route(context, draft, it);
    }
}

/// Translates the paths of the anonymous volumes that hold no data. `true` stands for all.
fn scratch(context: &mut Context<'_>, draft: &mut Draft<'_>, extension: &Node) {
    for it in one_or_many(extension, "scratch").iter().filter(|it| it.as_str() != "false") {
        let path = if it.as_str() == "true" { "/" } else { it.as_str() };
        if !path.starts_with('/') {
            context.error(it, "expected true, or absolute paths in the container");
        } else if !context.target.existing.has_older_masters {
            add(&mut draft.service.lifecycle.scratch, path.into());
        }
    }
}

fn one_or_many<'a>(owner: &'a Node, key: &str) -> &'a [Node] {
    match owner.get(key) {
        Some(one) if one.is_scalar() || one.is_map() => std::slice::from_ref(one),
        _ => owner.items_of(key),
    }
}

/// Adds a route that is written as `HOST[/PATH]` or as a mapping.
fn route(context: &mut Context<'_>, draft: &mut Draft<'_>, node: &Node) {
    let own = Some(node).filter(|it| !it.is_scalar());
    if own.is_some() {
        context.settings(node, &OF_ROUTES);
    }
    let address = node.get("host").unwrap_or(node).as_str();
    let (host, path) = address.split_at(address.find('/').unwrap_or(address.len()));
    let is_tcp = |it: &&Node| it.str_of("protocol") == "tcp";
    let targets = draft.node.items_of("ports").iter().filter(is_tcp).map(|it| it.str_of("target"));
    let exposed =
        draft.node.items_of("expose").iter().map(|it| it.as_str().trim_end_matches("/tcp"));
    let default = targets.chain(exposed).find_map(|it| it.parse::<u16>().ok());
    let port = context.setting(own, ("port", "a port number"), |it| it.parse::<u16>().ok());
    let Some(port) = port.or(default).filter(|_| !host.is_empty()) else {
        return context.error(
            node,
            "a route needs `host`, and `port` unless the service has `ports` or `expose`",
        );
    };
    let known = |text: &str| match text {
        "http" => Some(RouteProtocol::Http),
        "h2c" => Some(RouteProtocol::H2c),
        _ => None,
    };
    let name = Some(format!("port-{port}"));
    let path = node.get("path").map(Node::as_str).or(Some(path).filter(|it| !it.is_empty()));
    let route = Route {
        host: host.to_ascii_lowercase(),
        path: path.map(Into::into),
        port: name.clone(),
        protocol: context.setting(own, ("protocol", "http or h2c"), known).unwrap_or_default(),
        strip_prefix: context.flag(own, "strip_prefix").unwrap_or(false),
        allow_http: context.flag(own, "allow_http").unwrap_or(false),
        canary_percent: context
            .setting(own, ("canary_percent", "a number up to 100"), |text| text.parse().ok()),
    };
    let is_host = draft.service.template.network == Network::Host;
    let (host, container) = (is_host.then_some(port), (!is_host).then_some(port));
    add(&mut draft.container.ports, Port { name, host, container, ..Port::default() });
    add(&mut draft.service.template.routes, route);
}
