//! Describes the routes of a service for the proxies, with the addresses of its instances.

use std::net::{IpAddr, SocketAddr};

use ingress::config::{self, Endpoint, Guard};
use ingress::password::Password;
use platform_state::secrets::{context, normalize};
use protocol::v1::TaskStatus;
use scheduler_core::ingress::{is_canary, is_taken_over, routes};
use scheduler_core::model::{Instance, Service};
use scheduler_core::services::{Address, may_serve, yielded};
use scheduler_core::template::{Network, Route, RouteProtocol, Sticky};

use crate::quorum::replica::Machines;
use crate::service::master::Master;
use crate::wire::convert::decode_own;

/// Returns the description, and whether an instance that could serve has no address yet, or a password is unavailable.
pub(super) fn describe(
    master: &Master,
    machines: &Machines,
    service: &Service,
) -> (config::Service, bool) {
    // Another service can take a dropped route at any time.
    let mut is_incomplete = routes(service).len() > service.current.spec.template.routes.len();
    let yielded = yielded(&machines.scheduler, service);
    is_incomplete |= !yielded.is_empty();
    let is_stopped = service.current.runs_nothing();
    let own = routes(service).into_iter().filter(|route| {
        may_serve(&machines.scheduler, &service.id, &route.host)
            && !is_taken_over(&machines.scheduler, service, route)
            && yielded.iter().all(|(address, _)| *address != Address::of_route(route))
    });
    let describe = |route: &Route| {
        let mut endpoints = Vec::new();
        for instance in service.endpoints().filter(|_| route.redirect.is_none()) {
            let address = address(machines, service, instance, route);
            is_incomplete |= address.is_none();
            endpoints.extend(address.map(|address| Endpoint {
                instance: instance.id.to_string(),
                address,
                is_canary: is_canary(service, instance),
            }));
        }
        let password = route.password.as_deref().map(|it| password(master, machines, service, it));
        is_incomplete |= matches!(password, Some(None));
        config::Route {
            host: route.host.clone(),
            prefix: route.prefix().to_owned(),
            is_h2c: route.protocol == RouteProtocol::H2c,
            strips_prefix: route.strip_prefix,
            allows_http: route.allow_http,
            canary_percent: route.canary_percent,
            endpoints,
            guarded_endpoints: Vec::new(),
            guard: Guard {
                allowed: Route::networks(&route.allow_from),
                denied: Route::networks(&route.deny_from),
                // Without its password, it accepts no login.
                password: password.map(Option::unwrap_or_default),
            },
            sticky: route.sticky.map(|it| match it {
                Sticky::Cookie => config::Sticky::Cookie,
                Sticky::Address => config::Sticky::Address,
            }),
            redirect: route.redirect.as_deref().map(|url| {
                if route.redirect_exact { url } else { url.trim_end_matches('/') }.to_owned()
            }),
            is_redirect_exact: route.redirect_exact,
            hold_ms: if is_stopped { 0 } else { route.hold.map_or(Route::HOLD_MS, |hold| hold.ms) },
            error_page: route.error_page.clone(),
            hsts_seconds: route.hsts.map(|it| it.ms / 1000),
            compresses: route.compress,
            timeout_ms: route.timeout.map(|it| it.ms),
        }
    };
    let routes = own.map(describe).collect();
    (config::Service::new(service.id.to_string(), routes), is_incomplete)
}

/// Returns the digests of the logins in a secret, unless this master cannot decrypt it yet.
fn password(
    master: &Master,
    machines: &Machines,
    service: &Service,
    name: &str,
) -> Option<Password> {
    let name = normalize(name);
    let version = *service
        .current
        .spec
        .secrets
        .get(name)
        .or_else(|| service.outgoing()?.spec.secrets.get(name))?;
    let sealed = machines.scheduler.platform.secrets.value(name, version)?;
    let lines = master.keyring.open(&context(name), sealed).ok()?;
    // The ciphertext has a random nonce, and is the same for every leader.
    Some(Password::new(&lines, pki::fingerprint(&sealed.bytes)))
}

/// Returns the address at which every host reaches the routed port of an instance.
fn address(
    machines: &Machines,
    service: &Service,
    instance: &Instance,
    route: &Route,
) -> Option<SocketAddr> {
    let (cluster, template) =
        (&machines.cluster.state, &service.version_of(instance).spec.template);
    // While an update renames or renumbers the port, an old instance serves from the port that it has.
    let mut own =
        service.policy_of(instance).template.routes.iter().filter(|own| own.redirect.is_none());
    let route =
        own.find(|own| own.host == route.host && own.prefix() == route.prefix()).unwrap_or(route);
    if instance.closed_ports.is_some() && instance.awaits_port(&template.entrance(route)?.port) {
        return None;
    }
    let position = template.routed_port(route)?;
    let port = *scheduler_render::bind(template, &instance.ports).get(position)?;
    if let Some(number) = port.host {
        let agent: SocketAddr =
            cluster.agents.get(&instance.agent)?.description.address.parse().ok()?;
        return Some((agent.ip(), number).into());
    } else if matches!(template.network, Network::Bridge { .. }) {
        // Another host has other containers at that address.
        return None;
    }
    let task = machines.scheduler.task(cluster, &instance.tasks.get(port.task)?.id)?;
    let ip: IpAddr = task.statuses.iter().rev().find_map(|status| {
        let networks = decode_own::<TaskStatus>(&status.payload).container_status?.network_infos;
        networks.iter().flat_map(|it| &it.ip_addresses).find_map(|it| it.ip_address().parse().ok())
    })?;
    let subnet = machines.scheduler.platform.network.hosts.get(&instance.agent).map(|it| it.subnet);
    let is_routed = template.network.cluster().is_none()
        || subnet.is_some_and(|it| ipnet::IpNet::V4(it).contains(&ip));
    is_routed.then(|| (ip, port.container).into())
}
