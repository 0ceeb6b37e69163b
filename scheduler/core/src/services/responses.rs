//! The requests by which a new instance is compared with the previous version.
//!
//! Only a difference counts, so neither a route that always fails nor a shared dependency that is down fails an update.

use statemachine::cluster::FeatureLevel;
use task_preparation::observation::RouteRequest;

use crate::host::View;
use crate::model::{Instance, ServerErrors, Service};
use crate::placement::policy;
use crate::template::{PROBED_PORTS_MAX, Route, RouteProtocol, Template};

/// How long an instance that receives traffic may keep failing requests.
pub(crate) const ERRORS_LIMIT_MS: u64 = 10_000;
/// The first response of a new instance can be slow.
pub(super) const RESPONSE_TIMEOUT_MS: u64 = 60_000;

/// Why a new instance must not replace the previous version yet.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Doubt<'a> {
    /// It has not responded to the route with this address.
    Awaited(&'a str),
    Errors(&'a ServerErrors),
    /// A route of its project has these errors.
    Route(&'a ServerErrors),
}

impl Doubt<'_> {
    pub(crate) fn describe(self) -> String {
        match self {
            Self::Awaited(route) => format!("it has not responded to a request for {route} yet"),
            Self::Errors(errors) => format!("{}, unlike the previous version", errors.cause),
            Self::Route(errors) => errors.cause.to_string(),
        }
    }
}

/// Returns whether the agent of an instance responds to inquiries about it, and its observations can be recorded.
pub(crate) fn is_observable(view: View<'_>, service: &Service, instance: &Instance) -> bool {
    view.cluster.cluster.feature_level >= FeatureLevel::SAFE_DEFAULTS
        && !instance.is_adopted
        && service.version_of(instance).spec.template.pod.is_none()
        && view.cluster.agents.get(&instance.agent).is_some_and(|agent| policy(agent).observes())
}

/// Iterates over the routes of a template that lead to a probed port, each with its request.
pub(super) fn requests(
    template: &Template,
    timeout_ms: u64,
) -> impl Iterator<Item = (&Route, RouteRequest)> {
    let probed = template.probed_ports();
    let all = template.routes.iter().filter_map(move |route| {
        let entrance = template.entrance(route)?;
        probed.iter().find(|own| own.port == entrance.port)?;
        let request = RouteRequest {
            route: entrance.address,
            port: entrance.port,
            host: route.host.replace('*', "www"),
            prefix: route.prefix().to_owned(),
            strips_prefix: route.strip_prefix,
            is_h2c: route.protocol == RouteProtocol::H2c,
            timeout_ms,
        };
        Some((route, request))
    });
    all.take(PROBED_PORTS_MAX)
}

/// Lists the requests for an instance of the current version, on the ports that it was launched with.
pub(crate) fn new_requests(service: &Service, instance: &Instance) -> Vec<RouteRequest> {
    let probed = service.version_of(instance).spec.template.probed_ports();
    let all = requests(&service.current.spec.template, RESPONSE_TIMEOUT_MS).map(|(_, own)| own);
    all.filter(|request| probed.iter().any(|entrance| entrance.port == request.port)).collect()
}
