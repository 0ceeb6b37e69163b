//! The routes under `/scheduler` and `/v1/scheduler`.

mod read;
mod write;

use scheduler_admission::{Error, Response};

pub use self::read::read;
pub use self::write::{definitions, translate};

const UNKNOWN_ROUTE: &str = "URI not found";

fn unknown_route() -> Error {
    Error::NotFound(UNKNOWN_ROUTE.into())
}

/// Chronos responds with 400 to an unknown or invalid job, and its clients show only the message.
pub fn error(error: &Error) -> Response {
    let mut body = error.body();
    let status = match error {
        Error::Invalid(errors) => {
            let causes = errors
                .iter()
                .map(|it| format!("{}: {}", it.path.trim_start_matches('/'), it.message));
            body["message"] =
                format!("Invalid job: {}", causes.collect::<Vec<_>>().join("; ")).into();
            400
        }
        Error::NotFound(message) if message != UNKNOWN_ROUTE => 400,
        other => other.status(),
    };
    Response::json(status, &body)
}
