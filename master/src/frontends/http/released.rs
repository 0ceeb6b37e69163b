//! The errors in which the features of release 0.3.0 differ. Only clients that ask for codes get uniform ones.

use http::request::Parts;

use super::body::ApiError;
use super::problem;
use super::route::{Feature, Route};

fn handler(parts: &Parts) -> Option<Route> {
    Route::find(parts.uri.path()).filter(|_| !problem::is_accepted(&parts.headers))
}

/// Rejects a request that has no route in the table. `allowed` are the methods of its path.
pub(super) fn undeclared(parts: &Parts, allowed: Vec<&'static str>) -> ApiError {
    let method = parts.method.to_string();
    match handler(parts) {
        Some(Route::Declared(Feature::Auth)) => {
            ApiError::Unknown(format!("/api/auth has no such route for {method}"))
        }
        Some(Route::Declared(Feature::Nodes)) if allowed.contains(&"POST") => {
            ApiError::MethodNotAllowed("POST", method)
        }
        Some(Route::Declared(Feature::Ingress)) if allowed != ["GET"] => ApiError::NotFound,
        Some(Route::Tasks | Route::Volumes) => ApiError::NotFound,
        _ if allowed.is_empty() => ApiError::NotFound,
        _ => ApiError::UndeclaredMethod(allowed, method),
    }
}

/// Rejects a body that does not have its route's type.
pub(super) fn malformed(parts: &Parts, error: &serde_json::Error) -> ApiError {
    let start = match handler(parts) {
        Some(Route::Declared(Feature::Enroll | Feature::Nodes)) => "cannot parse the request",
        Some(Route::Declared(Feature::Ingress | Feature::Images)) => "invalid body",
        Some(Route::Declared(Feature::Network)) => "Invalid settings",
        _ => "invalid request body",
    };
    ApiError::BadRequest(format!("{start}: {error}"))
}
