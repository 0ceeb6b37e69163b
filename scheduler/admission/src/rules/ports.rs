//! The rules for a template's network, ports and routes.

use std::collections::BTreeSet;

use scheduler_core::template::{Container, Network, Template};

use super::{Errors, NAME_BYTES_MAX};
use crate::schema::ITEMS_MAX;

/// The maximum number of routes of a service.
const ROUTES_MAX: usize = 100;

pub(super) fn check_network(template: &Template, error: Errors<'_>) {
    let Network::Named(networks) = &template.network else { return };
    if !(1..=ITEMS_MAX).contains(&networks.len()) || networks.iter().any(|it| it.name.is_empty()) {
        error("network", "must name at least one network");
    } else if networks.len() > 1 && template.containers.iter().any(Container::is_docker) {
        error("network", "a DOCKER container can join only one network");
    }
}

pub(super) fn check_ports(template: &Template, error: Errors<'_>) {
    let (mut names, mut hosts, mut services) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let is_name = |name: &str| {
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    };
    for (task, container) in template.containers.iter().enumerate() {
        for (index, port) in container.ports.iter().enumerate() {
            let field = format!("containers({task})/ports({index})");
            if port.name.as_ref().is_some_and(|it| !is_name(it) || !names.insert(it)) {
                let cause = "must be unique, and consist of letters, digits and hyphens";
                error(&format!("{field}/name"), cause);
            }
            if port.host.is_some_and(|it| it != 0 && !hosts.insert(it))
                || port.service.is_some_and(|it| it != 0 && !services.insert(it))
            {
                error(&field, "repeats an earlier port");
            }
            if port.host.is_none() && port.container.is_none() && template.pod.is_some() {
                error(&field, "must have a container port or a host port");
            } else if port.container.is_some() && template.network == Network::Host {
                error(&field, "cannot have a container port on the host network");
            }
            if port.service.is_some() && template.pod.is_some() {
                error(&field, "cannot have a service port in a pod");
            }
            if port.protocols.iter().any(|it| !is_name(it) || it.len() > NAME_BYTES_MAX) {
                error(&format!("{field}/protocols"), "must be names such as tcp, udp or http");
            }
        }
    }
}

pub(super) fn check_routes(template: &Template, error: Errors<'_>) {
    if template.routes.len() > ROUTES_MAX {
        return error("routes", &format!("must have at most {ROUTES_MAX} items"));
    }
    let mut seen = BTreeSet::new();
    for (index, route) in template.routes.iter().enumerate() {
        if let Err((field, cause)) = route.check() {
            error(&format!("routes({index})/{field}"), cause);
        } else if !seen.insert((&route.host, route.prefix())) {
            error(&format!("routes({index})"), "repeats the host and path of an earlier route");
        } else if route.redirect.is_some() {
            if route.port.is_some() {
                error(&format!("routes({index})/port"), "cannot be combined with a redirect");
            }
        } else if let Some((_, port)) =
            template.routed_port(route).and_then(|it| template.ports().nth(it))
        {
            if port.host.is_none() && matches!(template.network, Network::Bridge { .. }) {
                let cause = "needs a host port, because other hosts cannot reach an agent's bridge";
                error(&format!("routes({index})/port"), cause);
            }
        } else {
            error(&format!("routes({index})/port"), "must refer to a declared TCP port");
        }
    }
}
