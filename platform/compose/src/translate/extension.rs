//! Translates a service's `x-mesolith`, which has the settings that Compose lacks.

use serde_json::json;

use super::application::Kind;
use super::context::{Context, Draft, add, seconds};
use crate::node::Node;

const OF_SERVICES: [&str; 8] =
    ["allow", "canaries", "constraints", "deadline", "ingress", "job", "priority", "withdrawal"];
const OF_STEPS: [&str; 4] = ["constraints", "deadline", "job", "priority"];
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
    if let Some(it) =
        context.setting(own, ("priority", "a whole number"), |it| it.parse::<i32>().ok())
    {
        draft.definition["placement"]["priority"] = it.into();
    }
    if let Some(it) =
        context.setting(own, ("canaries", "a whole number"), |it| it.parse::<u32>().ok())
    {
        draft.definition["update"]["canaries"] = it.into();
    }
    for key in ["deadline", "withdrawal"] {
        if let Some(it) = context.setting(own, (key, "a duration such as 2m"), seconds) {
            draft.definition["update"][key] = it.into();
        }
    }
    match (extension.get("schedule"), extension.get("time_zone")) {
        (Some(it), zone) => {
            draft.definition["schedule"] =
                json!({"expression": it.as_str(), "timeZone": zone.map(Node::as_str)});
        }
        (None, Some(zone)) => context.error(zone, "it requires `schedule`"),
        (None, None) => {}
    }
    for it in one_or_many(extension, "constraints") {
        match it.as_str().splitn(3, ':').collect::<Vec<_>>()[..] {
            [field, operator] => draft.constrain(field, operator, ""),
            [field, operator, value] => draft.constrain(field, operator, value),
            _ => context.error(it, "expected FIELD:OPERATOR[:VALUE]"),
        }
    }
    for it in one_or_many(extension, "allow") {
        match draft.definition["template"]["network"].get_mut("cluster") {
            Some(cluster) if it.as_str().starts_with('/') => {
                add(&mut cluster["allow"], it.as_str().into());
            }
            Some(_) => context.error(it, "expected an id such as /blog or /blog/web"),
            None => context.error(it, "it cannot be combined with this `network_mode`"),
        }
    }
    for it in one_or_many(extension, "ingress") {
        route(context, draft, it);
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
    let known = |it: &str| ["http", "h2c"].into_iter().find(|name| *name == it);
    let name = format!("port-{port}");
    let route = json!({
        "host": host.to_ascii_lowercase(),
        "path": node.get("path").map(Node::as_str).or(Some(path).filter(|it| !it.is_empty())),
        "port": name,
        "protocol": context.setting(own, ("protocol", "http or h2c"), known).unwrap_or("http"),
        "stripPrefix": context.flag(own, "strip_prefix").unwrap_or(false),
        "allowHttp": context.flag(own, "allow_http").unwrap_or(false),
        "canaryPercent": context.setting(own, ("canary_percent", "a number up to 100"), |it| it.parse::<u8>().ok()),
    });
    let side = if draft.definition["template"]["network"] == "host" { "host" } else { "container" };
    add(&mut draft.container["ports"], json!({"name": name, side: port}));
    add(&mut draft.definition["template"]["routes"], route);
}
