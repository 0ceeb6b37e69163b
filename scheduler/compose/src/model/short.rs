//! Rewrites each short syntax as the long one.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use crate::node::{Node, Result, Value};
use crate::syntax::paths::clean;

/// The maximum number of ports of one service, after its ranges are expanded.
const PORTS_MAX: usize = 1 << 17;

type Long = Result<Option<Node>>;

/// Declares rewrites that cannot fail, with the signature that the schema needs.
macro_rules! infallible {
    ($($(#[$doc:meta])* fn $name:ident($node:ident) $body:block)*) => {
        $($(#[$doc])* pub(super) fn $name($node: &Node) -> Long { Ok($body) })*
    };
}

infallible! {
    fn list(node) { node.is_scalar().then(|| node.place.list([node.clone()])) }
    fn path(node) { wrap(node, "path") }
    fn build(node) { wrap(node, "context") }
    fn source(node) { wrap(node, "source") }
    fn extends(node) { wrap(node, "service") }
    fn gpus(node) { (node.as_str() == "all").then(|| node.place.list([node.place.map::<&str>([])])) }
    fn test(node) { node.is_scalar().then(|| node.place.list([node.place.text("CMD-SHELL"), node.clone()])) }

    /// Turns a list of names into a mapping.
    fn names(node) { by_item(node, |it| (it.as_str(), it.place.node(Value::Null))) }

    fn dependencies(node) {
        by_item(node, |it| {
            let condition = ("condition", it.place.text("service_started"));
            (it.as_str(), it.place.map([condition, ("required", it.place.plain(true))]))
        })
    }

    /// Turns a list of `KEY=VALUE` into a mapping.
    fn pairs(node) {
        by_item(node, |it| match it.as_str().split_once('=') {
            Some((key, value)) => (key, it.place.text(value)),
            None => (it.as_str(), it.place.node(Value::Null)),
        })
    }

    /// Turns a mapping into a list of `KEY=VALUE`.
    fn assignments(node) {
        let assign = |(key, it): (&str, &Node)| {
            it.place.text(if it.is_null() { key.into() } else { format!("{key}={}", it.as_str()) })
        };
        node.is_map().then(|| node.place.list(node.entries().map(assign)))
    }

    /// Omits the empty addresses that unset variables leave.
    fn servers(node) {
        let all = if node.is_scalar() { std::slice::from_ref(node) } else { node.items() };
        let named = all.iter().filter(|it| it.value != Value::Text(String::new()));
        (!node.is_map()).then(|| node.place.list(named.cloned()))
    }

    fn device_count(node) {
        let is_unset = node.get("count").or(node.get("device_ids")).is_none();
        (node.is_map() && (is_unset || node.str_of("count").eq_ignore_ascii_case("all"))).then(|| {
            let mut long = node.clone();
            *long.entry("count") = node.place.plain(-1);
            long
        })
    }
}

fn wrap(node: &Node, key: &str) -> Option<Node> {
    node.is_scalar().then(|| node.place.map([(key, node.clone())]))
}

fn by_item(node: &Node, entry: fn(&Node) -> (&str, Node)) -> Option<Node> {
    let is_short = matches!(&node.value, Value::List(all) if all.iter().all(Node::is_scalar));
    is_short.then(|| node.place.map(node.items().iter().map(entry)))
}

/// Rewrites `external: {name: NAME}`.
pub(super) fn external(node: &Node) -> Long {
    let Some(external) = node.get("external").filter(|it| it.is_map()) else { return Ok(None) };
    let mut long = node.clone();
    *long.entry("external") = external.place.plain(true);
    if let Some(name) = external.get("name") {
        if node.get("name").is_some_and(|it| it.as_str() != name.as_str()) {
            return Err(name.error("it differs from `name`; keep only that, with `external: true`"));
        }
        *long.entry("name") = name.clone();
    }
    Ok(Some(long))
}

/// Rewrites all forms of `extra_hosts` as one `HOST=ADDRESS` per address.
pub(super) fn hosts(node: &Node) -> Long {
    let mut pairs = Vec::new();
    for (host, it) in node.entries() {
        let addresses = if it.is_scalar() { std::slice::from_ref(it) } else { it.items() };
        pairs.extend(addresses.iter().map(|it| (it, host, it.as_str())));
    }
    for item in node.items() {
        let parts = item.as_str().split_once('=').or_else(|| item.as_str().split_once(':'));
        let (host, addresses) = parts.ok_or_else(|| item.error("expected HOST=ADDRESS"))?;
        pairs.extend(addresses.split(',').map(|address| (item, host, address)));
    }
    let mut long = Vec::new();
    for (item, host, address) in pairs {
        if host.is_empty() || host.contains([':', '=']) {
            return Err(item.error(format!("'{host}' is not a host name")));
        }
        long.push(item.place.text(format!("{host}={}", unbracket(address))));
    }
    Ok((!node.is_scalar()).then(|| node.place.list(long)))
}

fn unbracket(address: &str) -> &str {
    address.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(address)
}

pub(super) fn device(node: &Node) -> Long {
    if !node.is_scalar() {
        return Ok(None);
    }
    let (source, target, permissions) = match node.as_str().split(':').collect::<Vec<_>>()[..] {
        [source] => (source, "", "rwm"),
        [source, target] => (source, target, "rwm"),
        [source, target, permissions] => (source, target, permissions),
        _ => return Err(node.error("expected SOURCE[:TARGET[:PERMISSIONS]]")),
    };
    let target = if target.is_empty() { source } else { target };
    let fields = [("source", source), ("target", target), ("permissions", permissions)];
    Ok(Some(node.place.map(fields.map(|(key, it)| (key, node.place.text(it))))))
}

/// Rewrites `[SOURCE:]TARGET[:OPTIONS]`.
pub(super) fn mount(node: &Node) -> Long {
    if !node.is_scalar() {
        return Ok(None);
    }
    let (place, text) = (&node.place, node.as_str());
    // A single letter before a colon is a Windows drive.
    let is_drive = |part: &str| part.chars().count() == 1 && part.chars().all(char::is_alphabetic);
    let mut parts: Vec<String> = Vec::new();
    for part in text.split(':') {
        match parts.last_mut() {
            Some(drive) if is_drive(drive) => drive.extend([":", part]),
            _ => parts.push(part.into()),
        }
    }
    let (source, target, options) = match &parts[..] {
        [target] if !target.is_empty() => ("", target, ""),
        [source, target] if !parts.contains(&String::new()) => (&**source, target, ""),
        [source, target, options] if !parts.contains(&String::new()) => {
            (&**source, target, &**options)
        }
        _ => return Err(node.error(format!("expected [SOURCE:]TARGET[:OPTIONS], found '{text}'"))),
    };
    let is_bind =
        source.starts_with(['.', '/', '~']) || source.starts_with(r"\\") || source.contains(':');
    let kind = if is_bind { "bind" } else { "volume" };
    let target = clean(target);
    let fields = [("type", kind), ("source", source), ("target", target.as_str())];
    let mut long = place.map(fields.map(|(key, it)| (key, place.text(it))));
    if text.len() > 2 {
        long.entry(kind).make_map();
    }
    for option in options.split(',') {
        match option {
            "ro" | "rw" => *long.entry("read_only") = place.plain(option == "ro"),
            "nocopy" => *long.entry("volume").entry("nocopy") = place.plain(true),
            "z" | "Z" => *long.entry("bind").entry("selinux") = place.text(option),
            "private" | "rprivate" | "shared" | "rshared" | "slave" | "rslave" => {
                *long.entry("bind").entry("propagation") = place.text(option);
            }
            _ => {}
        }
    }
    Ok(Some(long))
}

/// Rewrites each `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`, whose ports may be ranges.
pub(super) fn ports(node: &Node) -> Long {
    let Value::List(items) = &node.value else { return Ok(None) };
    let mut long = Vec::new();
    for item in items {
        if item.is_scalar() {
            let invalid = |cause| item.error(format!("invalid port '{}': {cause}", item.as_str()));
            long.extend(port(item).map_err(invalid)?);
        } else {
            long.push(item.clone());
        }
        if long.len() > PORTS_MAX {
            return Err(item.error(format!("the service has more than {PORTS_MAX} ports")));
        }
    }
    Ok(Some(node.place.list(long)))
}

/// Counts the items that [`ports`] would return.
pub(super) fn count_ports(node: &Node) -> usize {
    let targets = |item: &Node| range(item.as_str().rsplit(':').next()?.split('/').next()?).ok();
    node.items().iter().map(|item| targets(item).map_or(1, |all| all.len())).sum()
}

fn port(node: &Node) -> Result<Vec<Node>, &'static str> {
    let mut parts = node.as_str().rsplitn(3, ':');
    let [inner, published, address] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let (targets, protocol) = inner.split_once('/').unwrap_or((inner, ""));
    let protocol = if protocol.is_empty() { "tcp".into() } else { protocol.to_ascii_lowercase() };
    let (address, targets) = (unbracket(address), range(targets)?);
    let published = if published.is_empty() { None } else { Some(range(published)?) };
    if !["tcp", "udp", "sctp"].contains(&protocol.as_str()) {
        return Err("the protocol must be tcp, udp or sctp");
    } else if !address.is_empty() && address.parse::<IpAddr>().is_err() {
        return Err("expected an IP address before the published port");
    } else if targets.len() > 1 && published.as_ref().is_some_and(|it| it.len() != targets.len()) {
        return Err("the two ranges differ in length");
    }
    let mut all = Vec::new();
    for target in targets.clone() {
        let published = published.as_ref().map(|it| match it.len() - targets.len() {
            0 => (it.start() + (target - targets.start())).to_string(),
            _ => format!("{}-{}", it.start(), it.end()),
        });
        let address = Some(address.to_owned()).filter(|it| !it.is_empty());
        let fields = [
            ("target", Some(target.to_string())),
            ("protocol", Some(protocol.clone())),
            ("published", published),
            ("host_ip", address),
        ];
        all.push(
            node.place
                .map(fields.into_iter().filter_map(|(key, it)| Some((key, node.place.text(it?))))),
        );
    }
    all.sort_by(|first, second| first.str_of("target").cmp(second.str_of("target")));
    Ok(all)
}

fn range(text: &str) -> Result<RangeInclusive<u16>, &'static str> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err("expected a number up to 65535, or an ascending range"),
    }
}
