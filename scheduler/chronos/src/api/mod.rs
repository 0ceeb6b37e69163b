//! The routes under `/scheduler` and `/v1/scheduler`. Those below `mesolith` are not Chronos's.

mod read;
mod write;

use std::sync::Arc;

pub use marathon::api::Request;
use marathon::{Context, Error};
use scheduler_core::jobs::Command;
use scheduler_core::model::Job;
use scheduler_core::services::Rejection;
use serde_json::Value;

pub use self::read::read;
pub use self::write::write;

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    /// Otherwise the body is plain text.
    pub is_json: bool,
    pub body: Vec<u8>,
}

/// The leader's working state. Decisions commit together, before the response is sent.
pub trait Transaction {
    /// Returns the states, including the results of earlier decisions.
    fn context(&self) -> Context<'_>;

    /// Decides a command.
    fn decide(&mut self, command: &Command) -> Result<(), Rejection>;
}

impl Response {
    fn json(body: &Value) -> Self {
        Self { status: 200, is_json: true, body: body.to_string().into_bytes() }
    }

    fn no_content() -> Self {
        Self { status: 204, is_json: true, body: Vec::new() }
    }

    /// Chronos responds with 400 to an unknown or invalid job, and its clients show only the message.
    pub fn error(request: &Request, error: &Error) -> Self {
        let mut body = error.body();
        if let Error::Invalid(errors) = error {
            let causes = errors
                .iter()
                .map(|it| format!("{}: {}", it.path.trim_start_matches('/'), it.message));
            body["message"] =
                format!("Invalid job: {}", causes.collect::<Vec<_>>().join("; ")).into();
        }
        let is_chronos = segments(request).first() != Some(&"mesolith");
        let is_client_error = matches!(error, Error::Invalid(_) | Error::NotFound(_));
        Self {
            status: if is_chronos && is_client_error { 400 } else { error.status() },
            ..Self::json(&body)
        }
    }
}

fn segments(request: &Request) -> Vec<&str> {
    request.path.split('/').filter(|it| !it.is_empty()).collect()
}

fn find<'a>(context: Context<'a>, name: &str) -> Result<&'a Arc<Job>, Error> {
    let job = context.state.job(name).filter(|it| context.may_view(&it.spec.task));
    job.ok_or_else(|| Error::NotFound(format!("Job '{name}' does not exist")))
}

fn unknown_route() -> Response {
    Response { status: 404, ..Response::json(&Error::NotFound("URI not found".into()).body()) }
}
