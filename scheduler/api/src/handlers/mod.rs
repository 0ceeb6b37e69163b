//! The handlers of the typed API.

pub(crate) mod adoption;
mod closing;
mod containers;
mod copies;
mod deployments;
mod drains;
mod grants;
mod groups;
mod jobs;
mod namespaces;
mod operations;
mod preemption;
pub(crate) mod projects;
mod releases;
mod removals;
pub mod restores;
mod retirements;
mod route;
mod runs;
pub(crate) mod secrets;
mod services;
pub(crate) mod undo;
mod volumes;
mod webhooks;

use std::sync::LazyLock;

use routes::types::UNKNOWN_ROUTE;
use routes::{WORKLOADS, openapi};
use scheduler_admission::{Context, Error, Request};

pub(crate) use self::route::{Handler, Route};
use crate::views::queue::queue;

pub(crate) static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    let all = [
        services::routes,
        groups::routes,
        projects::routes,
        releases::routes,
        removals::routes,
        copies::routes,
        secrets::routes,
        volumes::routes,
        deployments::routes,
        drains::routes,
        retirements::routes,
        operations::routes,
        runs::routes,
        jobs::routes,
        webhooks::routes,
        namespaces::routes,
        grants::routes,
        preemption::routes,
        adoption::routes,
    ];
    let others = [
        Route::get(routes::QUEUE, |context, _| Ok(queue(context))),
        Route::get(routes::WORKLOADS_DESCRIPTION, |_, _| Ok(openapi::description(WORKLOADS))),
    ];
    all.into_iter().flat_map(|routes| routes()).chain(others).collect()
});

/// Checks the permission of a request's route. Returns its handler, and the value of the parameter in its path.
pub(crate) fn find(
    context: Context<'_>,
    method: &str,
    request: &Request,
) -> Result<(&'static Handler, String), Error> {
    let path = format!("{WORKLOADS}/{}", request.segments().join("/"));
    let unknown = || Error::NotFound(UNKNOWN_ROUTE[1].into());
    let (declared, parameter) = routes::find(method, &path)
        .map_err(|allowed| if allowed.is_empty() { unknown() } else { Error::MethodNotAllowed })?;
    declared.permission.check(context.permissions, parameter).map_err(Error::Forbidden)?;
    let route = ROUTES.iter().find(|route| route.declared == declared).ok_or_else(unknown)?;
    Ok((&route.handler, parameter.to_owned()))
}
