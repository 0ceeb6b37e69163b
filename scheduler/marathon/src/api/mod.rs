//! The routes under `/v2`. Reads use the committed state. A write is converted and decided in one step on the leader's
//! working state, so concurrent partial updates cannot lose each other.

mod access;
mod adopt;
mod groups;
mod kill;
mod read;
mod route;
mod selector;
mod services;
mod write;

use scheduler_core::model::Uuid;
use scheduler_core::services::{Command, Rejection, Reply};
use serde_json::Value;

pub use self::access::{authorize_definition, authorize_use};
pub use self::read::read;
pub use self::write::write;
use crate::error::Error;
use crate::views::Context;

/// Bounds the memory of a parsed body to about 200 MB. A typical definition has 20 objects and lists.
const CONTAINERS_MAX: usize = 150_000;

/// An HTTP request.
#[derive(Clone, Debug, Default)]
pub struct Request {
    pub method: String,
    /// The decoded path after `/v2`.
    pub path: String,
    /// The decoded query parameters.
    pub query: Vec<(String, String)>,
    /// Null if the body is empty.
    pub body: Value,
}

/// An HTTP response with a JSON body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    /// The value of `Marathon-Deployment-Id`.
    pub deployment: Option<Uuid>,
    pub body: Vec<u8>,
}

/// The leader's working state. Decisions commit together, before the response is sent.
pub trait Transaction {
    /// Returns the states, including the results of earlier decisions.
    fn context(&self) -> Context<'_>;

    /// Decides a command.
    fn decide(&mut self, command: &Command) -> Result<Reply, Rejection>;
}

impl Request {
    /// Parses a request body, which may start with a byte order mark.
    pub fn parse_body(bytes: &[u8]) -> Result<Value, Error> {
        let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes).trim_ascii();
        if bytes.is_empty() {
            return Ok(Value::Null);
        }
        let count = |wanted: &[u8]| bytes.iter().filter(|it| wanted.contains(it)).count();
        if count(b"{[") > CONTAINERS_MAX || count(b",") > 10 * CONTAINERS_MAX {
            return Err(Error::BadRequest("The request has too many values; split it".into()));
        }
        serde_json::from_slice(bytes)
            .map_err(|error| Error::BadRequest(format!("Invalid JSON: {error}")))
    }

    /// Iterates over the values of a query parameter.
    pub fn parameters<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Reads a boolean parameter. A wrong value is an error, because `dryRun=yes` must not deploy.
    pub fn flag(&self, name: &str, default: bool) -> Result<bool, Error> {
        match self.parameters(name).last().map(str::to_ascii_lowercase).as_deref() {
            None => Ok(default),
            Some("true" | "") => Ok(true),
            Some("false") => Ok(false),
            Some(_) => Err(Error::BadRequest(format!(
                "Invalid parameter '{name}': expected true or false"
            ))),
        }
    }
}

impl Response {
    /// Builds a response without a deployment.
    pub fn json(status: u16, body: &Value) -> Self {
        Self { status, deployment: None, body: body.to_string().into_bytes() }
    }

    fn empty(status: u16) -> Self {
        Self { status, deployment: None, body: Vec::new() }
    }
}

impl From<Error> for Response {
    fn from(error: Error) -> Self {
        Self::json(error.status(), &error.body())
    }
}
