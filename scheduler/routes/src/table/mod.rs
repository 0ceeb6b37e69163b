//! The table, and the search in it. The first route that matches a request serves it.

use crate::route::Route;

/// Declares routes below a prefix, each as its summary and
/// `NAME = METHOD "path" [query parameters], request => response | response of a dry run, permission, size limit, retry;`.
macro_rules! routes {
    ($prefix:literal; $(
        #[doc = $summary:literal]
        $name:ident = $method:ident $path:literal $([$($query:ident),*])?, $request:ty => $response:ty $(| $plan:ty)?,
        $permission:expr, $bytes_max:expr, $retry:ident;
    )*) => {
        #[allow(non_camel_case_types, clippy::upper_case_acronyms, reason = "the names of the constants")]
        enum Position { $($name),* }

        pub(super) static ROUTES: [crate::route::Route; [$($path),*].len()] = [$(crate::route::Route {
            method: stringify!($method),
            path: concat!($prefix, $path),
            permission: $permission,
            bytes_max: $bytes_max,
            retry: crate::route::Retry::$retry,
            summary: $summary,
            query: &[$($(stringify!($query)),*)?],
            request: schemars::SchemaGenerator::subschema_for::<$request>,
            responses: &[
                schemars::SchemaGenerator::subschema_for::<$response>,
                $(schemars::SchemaGenerator::subschema_for::<$plan>)?
            ],
        }),*];

        $(
            #[doc = $summary]
            pub const $name: crate::endpoint::Endpoint<$request, $response> =
                crate::endpoint::Endpoint::new(&ROUTES[Position::$name as usize]);
        )*
    };
}

pub(crate) mod platform;
pub(crate) mod workloads;

/// The prefix of the routes of services and jobs.
pub const WORKLOADS: &str = "/api/workloads";

/// Iterates over all routes.
pub fn all() -> impl Iterator<Item = &'static Route> {
    workloads::ROUTES.iter().chain(&platform::ROUTES)
}

/// Returns the route of a decoded path, and the value of its parameter. The error lists the methods that the path has.
pub fn find<'a>(
    method: &str,
    path: &'a str,
) -> Result<(&'static Route, &'a str), Vec<&'static str>> {
    let path = path.strip_prefix("/master").unwrap_or(path).trim_end_matches('/');
    let mut allowed = Vec::new();
    for route in all() {
        match route.parameter(path) {
            Some(parameter) if route.method == method => return Ok((route, parameter)),
            Some(_) if !allowed.contains(&route.method) => allowed.push(route.method),
            _ => {}
        }
    }
    Err(allowed)
}
