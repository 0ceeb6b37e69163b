//! Error responses. All APIs use the form of Marathon's.

use platform_state::Rejection as Platform;
use scheduler_core::model::Uuid;
use scheduler_core::services::Rejection;
use serde_json::{Value, json};

use crate::json::is_empty;

/// The maximum number of field errors in a response.
const DETAILS_MAX: usize = 100;
/// The unknown fields that only describe a definition.
const COMMENTS: [&str; 3] = ["comment", "description", "maintainer"];
/// Fields that restrict nothing where they belong, and that public definitions often have in another place.
const UNRESTRICTING: [&str; 12] = [
    "env",
    "id",
    "interval",
    "labels",
    "name",
    "port",
    "portIndex",
    "portName",
    "requirePorts",
    "servicePort",
    "timeout",
    "type",
];

/// Why a request changed nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// 400.
    BadRequest(String),
    /// 403.
    Forbidden(String),
    /// 403, with all fields that a member may not define.
    Refused { message: String, fields: Vec<FieldError> },
    /// 404.
    NotFound(String),
    /// 405.
    MethodNotAllowed,
    /// 409.
    Conflict(String),
    /// 409, with the deployments that hold the lock.
    Locked(Vec<Uuid>),
    /// 412: something has another version than the request requires.
    Changed(String),
    /// 422.
    Invalid(Vec<FieldError>),
    /// 503.
    Unavailable(String),
}

/// An invalid field of a definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldError {
    /// In Marathon's notation, such as `/container/volumes(0)/mode`.
    pub path: String,
    pub message: String,
}

impl Error {
    /// Builds the error for one invalid field.
    pub fn invalid(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self::Invalid(vec![FieldError { path: path.into(), message: message.into() }])
    }

    /// Returns the HTTP status code.
    pub fn status(&self) -> u16 {
        match self {
            Self::BadRequest(_) => 400,
            Self::Forbidden(_) | Self::Refused { .. } => 403,
            Self::NotFound(_) => 404,
            Self::MethodNotAllowed => 405,
            Self::Conflict(_) | Self::Locked(_) => 409,
            Self::Changed(_) => 412,
            Self::Invalid(_) => 422,
            Self::Unavailable(_) => 503,
        }
    }

    /// Returns the response body.
    pub fn body(&self) -> Value {
        match self {
            Self::BadRequest(message)
            | Self::Forbidden(message)
            | Self::NotFound(message)
            | Self::Conflict(message)
            | Self::Changed(message)
            | Self::Unavailable(message) => json!({"message": message}),
            Self::MethodNotAllowed => json!({"message": "Method not allowed"}),
            Self::Locked(deployments) => json!({
                "message": "App is locked by one or more deployments. Override with the option '?force=true'.",
                "deployments": deployments.iter().map(|id| json!({"id": id.to_string()})).collect::<Value>(),
            }),
            Self::Invalid(errors) => {
                json!({"message": "Object is not valid", "details": details(errors)})
            }
            Self::Refused { message, fields } => {
                json!({"message": message, "details": details(fields)})
            }
        }
    }
}

fn details(errors: &[FieldError]) -> Value {
    errors
        .iter()
        .take(DETAILS_MAX)
        .map(|error| json!({"path": error.path, "errors": [error.message]}))
        .collect()
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::NotFound(_) | Rejection::Platform(Platform::NotFound(_)) => {
                Self::NotFound(rejection.to_string())
            }
            Rejection::Locked(deployments) => Self::Locked(deployments),
            Rejection::Invalid { id, field, cause } => {
                let path = if field == "volumes" { "container/volumes" } else { field };
                Self::invalid(format!("/{path}"), format!("{id}: {cause}"))
            }
            Rejection::Changed(cause) => Self::Changed(cause),
            Rejection::InvalidJob { job, field, cause } => {
                Self::invalid(format!("/{field}"), format!("job '{job}': {cause}"))
            }
            Rejection::Conflict(cause) | Rejection::Platform(Platform::Conflict(cause)) => {
                Self::Conflict(cause)
            }
            Rejection::Platform(Platform::Invalid(cause)) => Self::BadRequest(cause),
        }
    }
}

/// Collects the problems of the documents in one request.
#[derive(Debug, Default)]
pub struct Report {
    pub errors: Vec<FieldError>,
    /// The paths of unknown fields.
    pub ignored: Vec<String>,
    /// Those that may be meant to restrict or protect. They are errors if the request changes a definition.
    pub(crate) doubtful: Vec<String>,
}

impl Report {
    /// Notes an invalid field.
    pub fn error(&mut self, path: impl Into<String>, message: impl Into<String>) {
        if self.errors.len() < DETAILS_MAX {
            self.errors.push(FieldError { path: path.into(), message: message.into() });
        }
    }

    /// Notes an unknown field of the object at `path`. It is harmless if it is empty, is a comment, or is known to restrict nothing.
    pub fn unknown(&mut self, path: &str, name: &str, value: &Value) {
        let path = format!("{path}/{name}");
        let is_comment =
            COMMENTS.contains(&name) || ["x-", "_", "$"].iter().any(|it| name.starts_with(it));
        if !is_comment
            && !UNRESTRICTING.contains(&name)
            && !is_empty(value)
            && self.doubtful.len() < DETAILS_MAX
        {
            self.doubtful.push(path.clone());
        }
        if self.ignored.len() < DETAILS_MAX {
            self.ignored.push(path);
        }
    }

    /// Returns whether further errors would be dropped, so that reading more documents is useless.
    pub fn is_full(&self) -> bool {
        self.errors.len() >= DETAILS_MAX
    }

    /// Fails if any error was reported.
    pub fn check(&mut self) -> Result<(), Error> {
        if self.errors.is_empty() {
            Ok(())
        } else {
            Err(Error::Invalid(std::mem::take(&mut self.errors)))
        }
    }
}
