//! Derives from the state what the ingress serves, and on which agents.

use std::sync::Arc;

use statemachine::agent::Agent;

use crate::host::View;
use crate::model::{Constraint, Field, Instance, Operator, Service, State};
use crate::pattern::Pattern;
use crate::placement::is_eligible;
use crate::template::Route;

/// Reads the field, operator and value of a constraint that selects ingress hosts.
pub fn constraint([field, operator, value]: &[String; 3]) -> Result<Constraint, String> {
    let field = match field.as_str() {
        "" => return Err("the field must not be empty".into()),
        "hostname" | "@hostname" => Field::Hostname,
        "@region" => Field::Region,
        "@zone" => Field::Zone,
        name => Field::Attribute(name.into()),
    };
    let operator = match operator.to_ascii_uppercase().as_str() {
        "IS" => Operator::Is(Arc::from(value.as_str())),
        "LIKE" => Operator::Like(Pattern::new(value)?),
        "UNLIKE" => Operator::Unlike(Pattern::new(value)?),
        _ => return Err("the operator must be IS, LIKE or UNLIKE".into()),
    };
    Ok(Constraint { field, operator })
}

/// Returns the constraints that select the ingress hosts.
pub fn constraints(state: &State) -> Vec<Constraint> {
    let stored = &state.platform.ingress.settings.constraints;
    stored.iter().filter_map(|it| constraint(it).ok()).collect()
}

/// Returns whether an agent is an ingress host.
pub fn selects(state: &State, view: View<'_>, agent: &Agent) -> bool {
    selects_by(&constraints(state), view, agent)
}

/// Like [`selects`], with the result of [`constraints`].
pub fn selects_by(constraints: &[Constraint], view: View<'_>, agent: &Agent) -> bool {
    !agent.description.is_apache_mesos() && is_eligible(view, constraints, agent)
}

/// Returns the routes that a service has now. A change applies at once, but a route that an update drops lasts until
/// that update has succeeded. A removed service has none.
pub fn routes(service: &Service) -> Vec<&Route> {
    let current = service.current.spec.template.routes.iter().filter(|_| !service.is_removed);
    let former = service.outgoing().into_iter().flat_map(|stable| &stable.spec.template.routes);
    current.chain(former.filter(|route| !declares(service, route))).collect()
}

/// Returns whether a service has dropped a route, and another service has taken it.
pub fn is_taken_over(state: &State, service: &Service, route: &Route) -> bool {
    !declares(service, route)
        && state.services.values().any(|other| !other.is_removed && declares(other, route))
}

fn declares(service: &Service, route: &Route) -> bool {
    service
        .current
        .spec
        .template
        .routes
        .iter()
        .any(|own| own.host == route.host && own.prefix() == route.prefix())
}

/// Returns whether an instance is new in an update that waits for promotion.
pub fn is_canary(service: &Service, instance: &Instance) -> bool {
    service.current.spec.update.canaries > 0
        && service.active_rollout().is_some_and(|it| !it.is_promoted)
        && !service.is_outdated(instance, &service.current)
}
