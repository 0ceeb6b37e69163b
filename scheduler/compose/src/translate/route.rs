//! Translates one route of `x-mesolith.ingress`.

use scheduler_core::template::{
    HealthCheck, Network, Port, PortReference, Probe, Route, RouteProtocol, Seconds, Sticky,
    Vantage,
};

use super::application::Source;
use super::context::{Context, Draft, add, seconds};
use super::extension::one_or_many;
use super::mounts;
use crate::load::files;
use crate::node::Node;

const KEYS: [&str; 19] = [
    "allow_from",
    "allow_http",
    "canary_percent",
    "compress",
    "deny_from",
    "error_page",
    "health",
    "hold",
    "host",
    "hsts",
    "password",
    "path",
    "port",
    "protocol",
    "redirect",
    "redirect_exact",
    "sticky",
    "strip_prefix",
    "timeout",
];
/// What `hsts: true` stands for: one year.
const HSTS_SECONDS: f64 = 31_536_000.0;

/// Adds a route that is written as `HOST[/PATH]` or as a mapping.
pub(super) fn translate(context: &mut Context<'_>, draft: &mut Draft<'_>, node: &Node) {
    let own = Some(node).filter(|it| !it.is_scalar());
    if own.is_some() {
        context.settings(node, &KEYS);
    }
    let address = node.get("host").unwrap_or(node).as_str();
    let (host, path) = address.split_at(address.find('/').unwrap_or(address.len()));
    let is_tcp = |it: &&Node| it.str_of("protocol") == "tcp";
    let targets = draft.node.items_of("ports").iter().filter(is_tcp).map(|it| it.str_of("target"));
    let exposed =
        draft.node.items_of("expose").iter().map(|it| it.as_str().trim_end_matches("/tcp"));
    let redirect = node.get("redirect").map(|it| it.as_str().to_owned());
    let default = targets.chain(exposed).find_map(|it| it.parse::<u16>().ok());
    let port = context.setting(own, ("port", "a port number"), |it| it.parse::<u16>().ok());
    let port = port.or(default.filter(|_| redirect.is_none()));
    if host.is_empty() || port.is_none() && redirect.is_none() {
        return context.error(
            node,
            "a route needs `host`, and `port` unless the service has `ports` or `expose`",
        );
    }
    let path = node.get("path").map(Node::as_str).or(Some(path).filter(|it| !it.is_empty()));
    let route = Route {
        host: host.to_ascii_lowercase(),
        path: path.map(Into::into),
        port: port.map(|it| format!("port-{it}")),
        redirect,
        ..own.map_or_default(|it| settings(context, it))
    };
    match (node.get("health"), port) {
        (Some(path), Some(port)) => {
            let probe = Probe::Http {
                port: PortReference::Number(port),
                path: path.as_str().into(),
                host: Some(route.host.replace('*', "health")),
                tls: false,
                ipv6: false,
                from: Vantage::Container,
            };
            add(&mut draft.container.health_checks, HealthCheck::frequent(probe));
        }
        (Some(path), None) => context.error(path, "it cannot be combined with `redirect`"),
        (None, _) => {}
    }
    if let Some(port) = port {
        let is_host = draft.service.template.network == Network::Host;
        let (host, container) = (is_host.then_some(port), (!is_host).then_some(port));
        let name = route.port.clone();
        add(&mut draft.container.ports, Port { name, host, container, ..Port::default() });
    }
    add(&mut draft.service.template.routes, route);
}

/// Translates the keys that say how requests are handled.
fn settings(context: &mut Context<'_>, node: &Node) -> Route {
    let own = Some(node);
    let protocol = |text: &str| match text {
        "http" => Some(RouteProtocol::Http),
        "h2c" => Some(RouteProtocol::H2c),
        _ => None,
    };
    let sticky = |text: &str| match text {
        "false" => Some(None),
        "true" => Some(Some(Sticky::Cookie)),
        _ => text.parse::<Sticky>().ok().map(Some),
    };
    let hsts = |text: &str| match text {
        "false" => Some(None),
        "true" => Some(Some(Seconds::of(HSTS_SECONDS))),
        _ => duration(text).map(Some),
    };
    Route {
        protocol: context.setting(own, ("protocol", "http or h2c"), protocol).unwrap_or_default(),
        strip_prefix: context.flag(own, "strip_prefix").unwrap_or(false),
        allow_http: context.flag(own, "allow_http").unwrap_or(false),
        canary_percent: context
            .setting(own, ("canary_percent", "a number up to 100"), |text| text.parse().ok()),
        sticky: context.setting(own, ("sticky", "cookie or address"), sticky).flatten(),
        hsts: context
            .setting(own, ("hsts", "true, or a duration of at most 8760h"), hsts)
            .flatten(),
        compress: context.flag(own, "compress").unwrap_or(false),
        allow_from: addresses(context, node, "allow_from"),
        deny_from: addresses(context, node, "deny_from"),
        password: node.get("password").and_then(|it| password(context, it)),
        timeout: context.setting(own, ("timeout", "a duration such as 2m"), duration),
        redirect_exact: context.flag(own, "redirect_exact").unwrap_or(false),
        hold: context.setting(own, ("hold", "a duration such as 30s"), duration),
        error_page: node.get("error_page").and_then(|name| error_page(context, name)),
        ..Route::default()
    }
}

fn duration(text: &str) -> Option<Seconds> {
    seconds(text)?.try_into().ok()
}

fn addresses(context: &mut Context<'_>, node: &Node, key: &str) -> Vec<String> {
    let all = one_or_many(node, key);
    // An empty list would admit every client.
    if let Some(it) = node.get(key).filter(|_| all.is_empty()) {
        context.error(it, "expected at least one address or network");
    }
    all.iter().map(|it| it.as_str().to_owned()).collect()
}

fn password(context: &mut Context<'_>, node: &Node) -> Option<String> {
    let Some(file) = context.resource("secrets", node.as_str()) else {
        context.error(node, "expected the name of an entry of `secrets`, not the password itself");
        return None;
    };
    let source = mounts::source(context, file);
    // Storing the secret reports a file that cannot be read.
    if let Some(Ok(lines)) = source.clone().and_then(|source| text_of(context, source))
        && let Err(cause) = ingress::password::check(lines.as_bytes())
    {
        context.error(node, format!("cannot use the secret '{}': {cause}", node.as_str()));
    }
    Some(mounts::secret(context, node.as_str(), file, source))
}

fn error_page(context: &mut Context<'_>, node: &Node) -> Option<String> {
    let source = context
        .resource("configs", node.as_str())
        .and_then(|config| mounts::source(context, config));
    let cause = match source.and_then(|source| text_of(context, source)) {
        Some(Ok(page)) if page.len() <= Route::ERROR_PAGE_BYTES_MAX => return Some(page),
        Some(Ok(_)) => "the page exceeds 32 KiB; load its images from another host".into(),
        Some(Err(error)) => format!("cannot read the page: {error}"),
        None => "expected the name of an entry of `configs`, with `content` or an existing `file`"
            .into(),
    };
    context.error(node, cause);
    None
}

/// Reads content or a regular file. A pipe could be read only once, and a master reads none of its own files.
fn text_of(context: &Context<'_>, source: Source) -> Option<std::io::Result<String>> {
    match source {
        Source::Content(text) => Some(Ok(text)),
        Source::Path(path) if context.project.is_self_contained => {
            context.project.source.pages.get(&path).cloned().map(Ok)
        }
        Source::Path(path) => std::path::Path::new(&path).is_file().then(|| files::read(&path)),
    }
}
