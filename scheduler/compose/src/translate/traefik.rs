//! Gives Traefik the routes that it would read from Docker's socket: the project's labels, as a file for its file provider.

use scheduler_core::template::Command;
use serde_json::{Map, Value, json};

use super::application::{Kind, Source, Upload};
use super::context::{Context, Draft};
use super::names::label;
use crate::node::Node;

const DOCKER_FLAG: &str = "--providers.docker";
const FILE: &str = "/.mesolith-traefik.yml";
const PROTOCOLS: [&str; 3] = ["http", "tcp", "udp"];
/// The maximum number of parts in a label's key, and of items in a list such as `domains[0]`.
const PARTS_MAX: usize = 100;
/// The options that are separated by commas in a label, and lists in a file.
#[rustfmt::skip]
const LISTS: [&str; 25] = [
    "accesscontrolallowheaders", "accesscontrolallowmethods", "accesscontrolalloworiginlist",
    "accesscontrolalloworiginlistregex", "accesscontrolexposeheaders", "addauthcookiestoresponse", "allowedhosts",
    "alloworigins", "authrequestheaders", "authresponseheaders", "encodings", "endpoints", "entrypoints",
    "errors.status", "excludedcontenttypes", "excludedips", "hostsproxyheaders", "includedcontenttypes", "middlewares",
    "prefixes", "retry.status", "sans", "sourcerange", "stripprefixregex.regex", "users",
];

/// Returns whether a service's command enables Traefik's Docker provider.
pub(super) fn reads_labels(service: &Node) -> bool {
    let mut words = service.items_of("command").iter().map(|it| it.as_str().to_ascii_lowercase());
    words.any(|it| it.strip_prefix(DOCKER_FLAG).is_some_and(|rest| rest != "=false"))
}

fn labels(service: &Node) -> impl Iterator<Item = (&str, &Node)> {
    service.entries_of("labels").filter_map(|(key, it)| Some((key.strip_prefix("traefik.")?, it)))
}

/// Warns if a service is deployed without the proxy that has its routes.
pub(super) fn check_selection<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    let named = &context.target.services;
    let Some((_, first)) = labels(draft.node).next().filter(|_| !named.is_empty()) else { return };
    let mut others =
        context.services.iter().filter(|(name, _)| named.iter().all(|it| it != **name));
    if let Some((&proxy, _)) = others.find(|(_, it)| reads_labels(it)) {
        context.warn(first, format!("changed routes apply only once '{proxy}' is deployed too"));
    }
}

/// Replaces the mount of Docker's socket, and the flags of the Docker provider.
pub(super) fn translate(context: &mut Context<'_>, draft: &mut Draft<'_>, mount: &Node) {
    let (exposes_all, mut all) = (read_flags(context, draft.node), json!({}));
    for (name, service) in context.services.clone() {
        let enable = labels(service).find(|(key, _)| key.eq_ignore_ascii_case("enable"));
        if context.kind(name) == Kind::Service
            && enable.map_or(exposes_all, |(_, it)| is_true(it.as_str()))
        {
            let own = parse_labels(context, service);
            let added = complete(own, (&context.project.name, name), service)
                .and_then(|it| merge(&mut all, &it));
            match (added, labels(service).next()) {
                (Ok(()), _) => {}
                (Err(cause), Some((_, first))) => context.error(first, cause),
                (Err(cause), None) => {
                    context.warn(service, format!("Traefik has no route to it: {cause}"));
                }
            }
        }
    }
    if let Command::Entrypoint(words) = &mut draft.container.command {
        let kept = words.iter().filter(|it| !it.to_ascii_lowercase().starts_with(DOCKER_FLAG));
        let added =
            [format!("--providers.file.filename={FILE}"), "--providers.file.watch=false".into()];
        *words = kept.map(|it| rename_provider(it)).chain(added).collect();
    }
    draft.uploads.push(Upload {
        // Traefik would run these braces as a template.
        source: Source::Content(format!("{all:#}").replace("{{", "\\u007b\\u007b")),
        target: FILE.into(),
        mode: None,
        owner: None,
        is_bind: false,
        is_writable: false,
        prunes: Vec::new(),
        secrets: Vec::new(),
        place: mount.place.clone(),
    });
    context.warn(
        mount,
        "Traefik gets this project's labels as a file instead, and sees no other project",
    );
}

fn is_true(text: &str) -> bool {
    ["1", "t", "true"].iter().any(|it| text.eq_ignore_ascii_case(it))
}

fn rename_provider(list: &str) -> String {
    let rename = |it: &str| {
        it.strip_suffix("@docker").map_or_else(|| it.to_owned(), |name| format!("{name}@file"))
    };
    list.split(',').map(rename).collect::<Vec<_>>().join(",")
}

/// Rejects the settings that the file cannot follow. Returns whether services without `traefik.enable` have routes.
fn read_flags(context: &mut Context<'_>, proxy: &Node) -> bool {
    let mut exposes_all = true;
    for word in proxy.items_of("command") {
        let text = word.as_str().to_ascii_lowercase();
        match text.strip_prefix(DOCKER_FLAG).map(|it| it.split_once('=').unwrap_or((it, ""))) {
            Some((".exposedbydefault", value)) => exposes_all = value.is_empty() || is_true(value),
            Some(("" | ".watch", _)) => {}
            Some((".network", value)) if !value.is_empty() => {}
            Some((".endpoint", value)) if value.starts_with("unix:") => {}
            None if !text.starts_with("--providers.file") && !text.starts_with("--configfile") => {}
            _ => context.error(word, "the cluster has no Docker daemon, and cannot give Traefik the labels with this flag"),
        }
    }
    for mount in proxy.items_of("volumes").iter().chain(proxy.items_of("configs")) {
        let rest = mount.str_of("target").trim_start_matches("/etc/traefik");
        if ["/traefik.yml", "/traefik.yaml", "/traefik.toml"].contains(&rest) {
            context.error(
                mount,
                "with this file, Traefik ignores its flags; move its settings to `command`",
            );
        }
    }
    exposes_all
}

/// Returns a field, which it adds if necessary. Traefik ignores the case of keys, and `tls.options` implies `tls=true`.
fn field<'a>(owner: &'a mut Value, key: &str) -> &'a mut Value {
    if !owner.is_object() {
        *owner = json!({});
    }
    let known =
        entries(owner).find(|(it, _)| it.eq_ignore_ascii_case(key)).map(|(it, _)| it.clone());
    &mut owner[known.as_deref().unwrap_or(key)]
}

fn entries(owner: &Value) -> impl Iterator<Item = (&String, &Value)> {
    owner.as_object().into_iter().flatten()
}

fn take(owner: &mut Value, key: &str) -> Option<Value> {
    let known = entries(owner).find(|(it, _)| it.eq_ignore_ascii_case(key))?.0.clone();
    owner.as_object_mut()?.remove(&known)
}

fn take_map(owner: &mut Value, key: &str) -> Map<String, Value> {
    if let Some(Value::Object(map)) = take(owner, key) { map } else { Map::new() }
}

/// Returns the field or the list item that a part of a label's key names.
fn child<'a>(owner: &'a mut Value, part: &str) -> Option<&'a mut Value> {
    let Some((key, index)) = part.split_once('[') else { return Some(field(owner, part)) };
    let index = index.strip_suffix(']')?.parse::<usize>().ok().filter(|it| *it < PARTS_MAX)?;
    let list = field(owner, key);
    if list.is_null() {
        *list = json!([]);
    }
    let items = list.as_array_mut()?;
    items.resize(items.len().max(index + 1), json!({}));
    items.get_mut(index)
}

fn parse_labels(context: &mut Context<'_>, service: &Node) -> Value {
    let mut tree = json!({});
    for (key, node) in labels(service) {
        let (lower, text) = (key.to_ascii_lowercase(), rename_provider(node.as_str()));
        let parts: Vec<&str> = lower.split('.').collect();
        let is_supported = match parts[..] {
            ["enable"] | ["docker", "network"] => continue,
            // Only a plugin knows which of its options are lists.
            [_, _, _, "plugin", ..] if text.contains(',') => false,
            // Traefik sees one address for all instances.
            [_, _, _, _, "sticky", ..] => false,
            [protocol, "routers" | "services" | "middlewares", _, _, ..] => {
                PROTOCOLS.contains(&protocol) && parts.len() <= PARTS_MAX
            }
            _ => false,
        };
        let Some(slot) =
            is_supported.then_some(&mut tree).and_then(|it| key.split('.').try_fold(it, child))
        else {
            context.error(
                node,
                "the cluster has no Docker daemon, and cannot give Traefik this label",
            );
            continue;
        };
        let is_list =
            LISTS.iter().any(|it| lower.strip_suffix(it).is_some_and(|rest| rest.ends_with('.')));
        if is_list {
            *slot = text.split(',').map(str::trim).collect();
        } else if entries(slot).next().is_none() {
            *slot = text.into();
        }
    }
    tree
}

/// Adds what the Docker provider derives from a container: its address, and a default service, router and rule.
fn complete(
    mut given: Value,
    (project, name): (&str, &str),
    service: &Node,
) -> Result<Value, String> {
    if !["", "bridge", "default"].contains(&service.str_of("network_mode")) {
        return Err("Traefik cannot reach a service with this `network_mode`".into());
    }
    let (default, is_plain) =
        (label(&format!("{name}-{project}")), entries(&given).next().is_none());
    let mut result = json!({});
    for protocol in PROTOCOLS {
        let is_http = protocol == "http";
        let Some(mut own) =
            take(&mut given, protocol).or((is_http && is_plain).then_some(Value::Null))
        else {
            continue;
        };
        let [mut routers, mut services, middlewares] =
            ["routers", "services", "middlewares"].map(|it| take_map(&mut own, it));
        if services.is_empty() {
            services.insert(default.clone(), Value::Null);
        }
        for it in services.values_mut() {
            add_server(field(it, "loadBalancer"), protocol, name, service)?;
        }
        let only = services.keys().next().filter(|_| services.len() == 1).map(|it| json!(it));
        if is_http && routers.is_empty() && only.is_some() {
            routers.insert(default.clone(), json!({}));
        }
        for (key, router) in &mut routers {
            let target = take(router, "service").or_else(|| only.clone());
            *field(router, "service") =
                target.ok_or_else(|| format!("the router '{key}' must name its service"))?;
            if is_http && field(router, "rule").is_null() {
                *field(router, "rule") = format!("Host(`{default}`)").into();
            }
        }
        result[protocol] =
            json!({"routers": routers, "services": services, "middlewares": middlewares});
    }
    Ok(result)
}

fn add_server(
    balancer: &mut Value,
    protocol: &str,
    name: &str,
    service: &Node,
) -> Result<(), String> {
    let mut server = take(balancer, "server").unwrap_or_default();
    let [port, scheme, url] =
        ["port", "scheme", "url"].map(|key| take(&mut server, key)?.as_str().map(str::to_owned));
    let exposed =
        service.items_of("expose").iter().filter_map(|it| it.as_str().split(['/', '-']).next());
    let declared = exposed.chain(service.items_of("ports").iter().map(|it| it.str_of("target")));
    let lowest = declared.filter_map(|it| it.parse::<u16>().ok()).min().map(|it| it.to_string());
    let address = port.or(lowest).map(|port| format!("{}:{port}", label(name)));
    let (key, value) = if protocol == "http" {
        ("url", url.or(address.map(|it| format!("{}://{it}", scheme.as_deref().unwrap_or("http")))))
    } else {
        ("address", address)
    };
    *field(&mut server, key) =
        value.ok_or("the files do not name its port; add it to `expose`")?.into();
    *field(balancer, "servers") = json!([server]);
    Ok(())
}

fn merge(all: &mut Value, own: &Value) -> Result<(), String> {
    for (protocol, sections) in entries(own) {
        for (section, items) in entries(sections) {
            for (name, item) in entries(items) {
                let slot = &mut all[protocol][section][name];
                if !slot.is_null() && slot != item {
                    return Err(format!(
                        "another service also defines {protocol}.{section}.{name}; rename one"
                    ));
                }
                slot.clone_from(item);
            }
        }
    }
    Ok(())
}
