//! Formats the ingress's overview, for `ingress show` and for one service.

use std::fmt;

use ingress::api::{self, Overview};
use serde::Serialize;

use crate::client::Leader;
use crate::say::say;
use crate::table::{Row, or_dash};
use crate::verbs::details::{fields, section};

/// The whole overview.
#[derive(Serialize)]
pub(super) struct Report(pub(super) Overview);

#[derive(Serialize)]
struct RouteRow<'a>(&'a api::Service, &'a api::Route);

impl Row for RouteRow<'_> {
    const HEADINGS: &'static [&'static str] =
        &["URL", "SERVICE", "INSTANCES", "SERVICE'S LAST MINUTE"];

    fn cells(&self) -> Vec<String> {
        let Self(service, route) = self;
        vec![
            route.url.clone(),
            service.id.clone(),
            route.endpoints.to_string(),
            traffic(&service.traffic),
        ]
    }
}

impl Row for api::Host {
    const HEADINGS: &'static [&'static str] =
        &["HOST", "NAMESPACE", "CERTIFICATE", "EXPIRES", "DETAIL"];

    fn cells(&self) -> Vec<String> {
        let cell = |it: &Option<String>| or_dash(it.as_deref().unwrap_or_default());
        vec![
            self.name.clone(),
            cell(&self.namespace),
            cell(&self.issuer),
            cell(&self.expires_at),
            order(self),
        ]
    }
}

impl Row for api::Proxy {
    const HEADINGS: &'static [&'static str] = &["AGENT", "PORTS", "CONNECTIONS", "PROBLEMS"];

    fn cells(&self) -> Vec<String> {
        let ports: Vec<String> = self.ports.iter().map(u16::to_string).collect();
        let connections = self.connections.to_string();
        vec![
            self.hostname.clone(),
            or_dash(&ports.join(",")),
            connections,
            self.problems.join("; "),
        ]
    }
}

fn order(host: &api::Host) -> String {
    match (&host.failure, &host.retry_at) {
        (Some(cause), Some(at)) if host.ordering => format!("the order continues at {at}: {cause}"),
        (Some(cause), None) => cause.clone(),
        _ if host.ordering => "an order is in progress".to_owned(),
        (Some(cause), Some(at)) => format!("the order failed, and is retried at {at}: {cause}"),
        _ => String::new(),
    }
}

fn traffic(it: &api::Traffic) -> String {
    let latency =
        it.p50_ms.zip(it.p99_ms).map(|(p50, p99)| format!(", p50 {p50:.1} ms, p99 {p99:.1} ms"));
    format!("{} requests, {} errors{}", it.requests, it.errors, latency.unwrap_or_default())
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Overview { settings, acme_directory, hosts, services, proxies, .. } = &self.0;
        let (http, https) = (settings.http_port.unwrap_or(0), settings.https_port.unwrap_or(0));
        let constraints = settings.constraints.as_deref().unwrap_or_default().join(", ");
        let trusted: Vec<_> =
            settings.trusted_proxies.iter().flatten().map(ToString::to_string).collect();
        let balancers: Vec<_> =
            settings.proxy_protocol.iter().flatten().map(ToString::to_string).collect();
        let timeouts: Vec<_> =
            settings.timeouts.iter().flatten().map(|(name, it)| format!("{name}={it}s")).collect();
        let disabled = "off; the cluster's CA signs until `mesolith ingress acme enable`";
        fields(
            f,
            &[
                ("Ports", &format!("HTTP {http}, HTTPS {https}")),
                ("Agents", if constraints.is_empty() { "all" } else { &constraints }),
                ("Trusted proxies", &trusted.join(", ")),
                ("PROXY protocol", &balancers.join(", ")),
                ("Health path", settings.health_path.as_deref().unwrap_or_default()),
                ("Timeouts", &timeouts.join(", ")),
                ("ACME", acme_directory.as_deref().unwrap_or(disabled)),
            ],
        )?;
        let routes =
            services.iter().flat_map(|it| it.routes.iter().map(move |route| RouteRow(it, route)));
        section(f, &routes.collect::<Vec<_>>())?;
        section(f, hosts)?;
        section(f, proxies)
    }
}

/// The texts about one service.
#[derive(Debug, Default)]
pub(in crate::verbs) struct Summary {
    pub(in crate::verbs) urls: String,
    pub(in crate::verbs) traffic: String,
    pub(in crate::verbs) certificates: String,
    /// What keeps requests from reaching it.
    pub(in crate::verbs) problems: String,
}

impl Summary {
    /// Summarizes an overview that was requested for one service.
    pub(in crate::verbs) fn of(overview: &Overview) -> Self {
        let Some(service) = overview.services.first() else { return Self::default() };
        let urls: Vec<&str> = service.routes.iter().map(|it| it.url.as_str()).collect();
        let certificates = overview.hosts.iter().map(|it| {
            let issuer = match it.issuer.as_deref() {
                Some("cluster") => "signed by the cluster's CA",
                Some("acme") => "from the ACME server",
                other => other.unwrap_or("none yet"),
            };
            let detail = Some(order(it)).filter(|it| !it.is_empty()).map(|it| format!(" ({it})"));
            format!("{}: {issuer}{}", it.name, detail.unwrap_or_default())
        });
        let failing: Vec<_> =
            overview.proxies.iter().filter(|it| !it.problems.is_empty()).collect();
        let problems = match failing.first() {
            Some(first) => {
                let (count, all) = (failing.len(), overview.proxies.len());
                format!(
                    "{count} of {all} ingress hosts, such as {}: {}",
                    first.hostname,
                    first.problems.join("; ")
                )
            }
            None if overview.proxies.is_empty() => {
                "no agent is an ingress host; see `mesolith ingress show`".into()
            }
            None => String::new(),
        };
        Self {
            urls: urls.join(", "),
            traffic: format!("{} in the last minute", traffic(&service.traffic)),
            certificates: certificates.collect::<Vec<_>>().join("; "),
            problems,
        }
    }
}

/// Reads the routes of a service that was just deployed. The deployment has succeeded, even if this fails.
pub(in crate::verbs) async fn read_routes(leader: &Leader, service: &str) -> Option<Overview> {
    leader.call(routes::INGRESS.query("service", &service)).await.ok()
}

/// Prints where a service is served.
pub(in crate::verbs) fn announce(overview: &Overview) {
    let Summary { urls, certificates, problems, .. } = Summary::of(overview);
    if urls.is_empty() {
        return;
    }
    say(&format!("serving {urls}"));
    if overview.hosts.iter().any(|it| it.issuer.as_deref() == Some("cluster")) {
        say(&format!("certificate of {certificates}; see `mesolith ingress --help`"));
    }
    if !problems.is_empty() {
        say(&format!("warning: {problems}"));
    }
}
