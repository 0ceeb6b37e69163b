//! The routes of the typed API. One table serves requests and generates the description.

pub(crate) mod adoption;
mod deployments;
mod drains;
mod groups;
mod jobs;
mod namespaces;
mod preemption;
mod queue;
mod route;
mod runs;
pub(crate) mod secrets;
mod services;
mod volumes;
mod webhooks;

use std::sync::LazyLock;

use scheduler_admission::{Error, Request};

pub(crate) use self::route::{Handler, Route};

pub(crate) static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    let all = [
        services::routes,
        groups::routes,
        secrets::routes,
        volumes::routes,
        deployments::routes,
        drains::routes,
        runs::routes,
        jobs::routes,
        webhooks::routes,
        namespaces::routes,
        preemption::routes,
        queue::routes,
        adoption::routes,
    ];
    all.into_iter().flat_map(|routes| routes()).collect()
});

/// Returns the handler of a request, and the value of the parameter in its path.
pub(crate) fn find(method: &str, request: &Request) -> Result<(&'static Handler, String), Error> {
    let path = request.segments().join("/");
    let mut matches = ROUTES.iter().filter_map(|it| Some((it, it.parameter(&path)?))).peekable();
    let missing = match matches.peek() {
        Some(_) => Error::MethodNotAllowed,
        None => Error::NotFound("URI not found".into()),
    };
    let (route, parameter) = matches.find(|(it, _)| it.method == method).ok_or(missing)?;
    Ok((&route.handler, parameter.to_owned()))
}
