//! Renders the routes, certificates, traffic and proxies that a principal may view.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use controllers::conditions::{ClusterReports, expiry_cause};
use ingress::api::{self, Overview};
use ingress::report::Traffic;
use platform_state::conditions::Code;
use platform_state::ingress::State;
use scheduler_api::{Context, permissions};
use scheduler_core::ingress::routes;
use scheduler_core::model::Service;
use scheduler_render::timestamp;
use statemachine::Time;

use super::endpoints::describe;
use crate::auth::Permissions;
use crate::service::builtin::Snapshot;
use crate::service::host_reports;
use crate::service::master::Master;

const HTTPS_PORT: u16 = 443;
const SILENCE: &str =
    "the agent does not respond; if its host is up, the proxy keeps its last configuration";

/// Renders the overview, or its part about the service `only`.
pub(crate) fn overview(
    master: &Master,
    snapshot: &Snapshot,
    rights: &Permissions,
    only: Option<&str>,
) -> Overview {
    let context: Context<'_> = snapshot.context(master, rights);
    let (state, is_administrator) =
        (&context.state.platform.ingress, permissions::is_administrator(rights));
    let services = context.state.services.values().filter(|it| !routes(it).is_empty());
    let services: Vec<_> = services
        .filter(|it| only.is_none_or(|id| it.id.as_str() == id) && context.may_view_service(it))
        .collect();
    let routed: BTreeSet<&str> =
        services.iter().flat_map(|it| routes(it)).map(|it| it.host.as_str()).collect();
    let mut names = routed.clone();
    if only.is_none() {
        let owned = state
            .hosts
            .iter()
            .filter(|(_, it)| permissions::may_view_path(rights, &format!("/{}", it.namespace)));
        let stored = state.certificates.keys().filter(|_| is_administrator);
        names.extend(owned.map(|(name, _)| name).chain(stored).map(|it| &**it));
    }
    let settings = &state.settings;
    Overview {
        settings: api::Settings {
            http_port: Some(settings.http_port),
            https_port: Some(settings.https_port),
            constraints: Some(settings.constraints.iter().map(|it| it.join(":")).collect()),
            trusted_proxies: Some(settings.trusted_proxies.clone()),
            proxy_protocol: (!settings.proxy_protocol.is_empty())
                .then(|| settings.proxy_protocol.clone()),
            health_path: settings.health_path.clone(),
            timeouts: (!settings.timeouts.is_empty()).then(|| settings.timeouts.clone()),
        },
        acme_directory: state.acme.as_ref().map(|it| it.directory.clone()),
        authority: state.authority.as_ref().map(|it| it.certificate.clone()),
        hosts: names
            .into_iter()
            .map(|it| host(state, it, routed.contains(it), master.calendar_time()))
            .collect(),
        services: services.into_iter().map(|it| service(master, snapshot, it)).collect(),
        proxies: proxies(master, snapshot),
    }
}

fn host(state: &State, name: &str, is_routed: bool, now: Time) -> api::Host {
    let certificate = state.served(name).map(|(_, it)| it);
    let expired = certificate.filter(|certificate| certificate.expires_at <= now);
    let expired = expired.and_then(|certificate| expiry_cause(&certificate.issuer, is_routed));
    let failure = state.failures.get(name);
    api::Host {
        name: name.to_owned(),
        namespace: state.hosts.get(name).map(|it| it.namespace.to_string()),
        issuer: certificate.map(|it| it.issuer.name().to_owned()),
        expires_at: certificate.map(|it| timestamp(it.expires_at)),
        ordering: state.orders.contains_key(name),
        failure: failure.map(|it| it.cause.to_string()).or(expired.map(str::to_owned)),
        retry_at: failure.map(|it| timestamp(it.retry_at)),
    }
}

fn service(master: &Master, snapshot: &Snapshot, service: &Service) -> api::Service {
    let port = snapshot.machines.scheduler.platform.ingress.settings.https_port;
    let port = if port == HTTPS_PORT { String::new() } else { format!(":{port}") };
    let routes =
        describe(master, &snapshot.machines, service).0.routes.into_iter().map(|it| api::Route {
            url: format!("https://{}{port}{}", it.host, it.prefix),
            endpoints: it.all_endpoints().count(),
            host: it.host,
        });
    let recent = master.ingress.lock().statistics.recent(service.id.as_str(), Instant::now());
    let traffic = api::Traffic {
        requests: recent.requests(),
        errors: recent.errors(),
        p50_ms: recent.quantile_ms(0.5),
        p99_ms: recent.quantile_ms(0.99),
    };
    let failing = master.ingress.lock().statistics.failing(service.id.as_str(), Instant::now());
    let failing = failing.as_ref().map(describe_failures);
    api::Service { id: service.id.to_string(), routes: routes.collect(), traffic, failing }
}

fn describe_failures(traffic: &Traffic) -> String {
    format!(
        "{} of the last {} requests failed with a 5xx status or timed out",
        traffic.errors(),
        traffic.requests()
    )
}

/// Describes the failing requests of each flagged service.
pub(crate) fn failing_requests(master: &Master) -> BTreeMap<String, String> {
    let proxies = master.ingress.lock();
    let all = proxies.statistics.all_failing(Instant::now());
    all.map(|(service, traffic)| (service.to_owned(), describe_failures(&traffic))).collect()
}

/// Returns the reports about requests. Views flag a service for longer, so that sporadic errors do not make them flap.
pub(crate) fn request_reports(master: &Master) -> ClusterReports {
    let (proxies, now) = (master.ingress.lock(), Instant::now());
    let mut reports = ClusterReports::default();
    for (service, traffic) in proxies.statistics.all_failing(now) {
        reports.request_errors.insert(service.to_owned(), traffic.errors());
        if !proxies.statistics.is_recovering(service, now) {
            reports.failing_requests.insert(service.to_owned(), describe_failures(&traffic));
        }
    }
    reports
}

/// Lists the ingress hosts.
pub(crate) fn proxies(master: &Master, snapshot: &Snapshot) -> Vec<api::Proxy> {
    let findings = host_reports::findings(master, &snapshot.machines.scheduler, snapshot.view());
    let proxies = master.ingress.lock();
    let all = proxies.agents.iter().filter_map(|(id, it)| {
        let agent = snapshot.machines.cluster.state.agents.get(id)?;
        let mut problems = findings.causes(&[Code::PROXY_FAILING], &agent.description.hostname);
        if !it.is_connected {
            problems.insert(0, SILENCE.to_owned());
        }
        Some(api::Proxy {
            hostname: agent.description.hostname.to_string(),
            ports: it.report.ports.clone(),
            connections: it.report.connections,
            problems,
        })
    });
    all.collect()
}
