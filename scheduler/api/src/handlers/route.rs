//! Binds a handler to a route of the table, whose types it must have.

use routes::Endpoint;
use scheduler_admission::{Context, Error, Intent, Reader, Request, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use serde_path_to_error::Segment;

type Read = dyn Fn(Context<'_>, &Request, &str) -> Result<Response, Error> + Send + Sync;
type Change = dyn Fn(&mut Reader<'_>, &Request, &str) -> Result<Intent, Error> + Send + Sync;

/// A route with its handler.
pub(crate) struct Route {
    pub(crate) declared: &'static routes::Route,
    pub(crate) handler: Handler,
}

/// Serves a route. It receives the value of the path's parameter.
pub(crate) enum Handler {
    Read(Box<Read>),
    Change(Box<Change>),
}

impl Route {
    /// Binds a GET.
    pub(super) fn get<R: Serialize + 'static>(
        endpoint: Endpoint<(), R>,
        read: fn(Context<'_>, &str) -> Result<R, Error>,
    ) -> Self {
        Self::query(endpoint, move |context, _, parameter| read(context, parameter))
    }

    /// Binds a GET with query parameters.
    pub(super) fn query<R: Serialize>(
        Endpoint { request, .. }: Endpoint<(), R>,
        read: impl Fn(Context<'_>, &Request, &str) -> Result<R, Error> + Send + Sync + 'static,
    ) -> Self {
        let handler = Handler::Read(Box::new(move |context, request, parameter| {
            Ok(Response::json(200, &read(context, request, parameter)?))
        }));
        Self { declared: request.route, handler }
    }

    /// Binds a change without a typed body.
    pub(super) fn action<B, R>(
        Endpoint { request, .. }: Endpoint<B, R>,
        change: impl Fn(&mut Reader<'_>, &Request, &str) -> Result<Intent, Error>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        Self { declared: request.route, handler: Handler::Change(Box::new(change)) }
    }

    /// Binds a change with a typed body. No body is read as an empty object.
    pub(super) fn change<B: DeserializeOwned + 'static, R>(
        endpoint: Endpoint<B, R>,
        change: fn(&mut Reader<'_>, &Request, &str, B) -> Result<Intent, Error>,
    ) -> Self {
        Self::action(endpoint, move |reader, request, parameter| {
            change(reader, request, parameter, parse(&request.body)?)
        })
    }
}

fn parse<B: DeserializeOwned>(body: &Value) -> Result<B, Error> {
    if has_nul(body) {
        return Err(Error::invalid("/", "must not contain a NUL character"));
    }
    let empty = json!({});
    serde_path_to_error::deserialize(if body.is_null() { &empty } else { body }).map_err(|error| {
        let segment = |it: &Segment| match it {
            Segment::Seq { index } => format!("({index})"),
            other => format!("/{other}"),
        };
        let path: String = error.path().iter().map(segment).collect();
        // The message repeats a value of the wrong type.
        let message: String = in_json_terms(error.inner().to_string()).chars().take(500).collect();
        Error::invalid(if path.is_empty() { "/".into() } else { path }, message)
    })
}

/// Replaces the Rust type at the end of a message of serde's.
fn in_json_terms(message: String) -> String {
    let Some((found, expected)) = message.rsplit_once(", expected ") else { return message };
    let expected = match expected {
        "u8" => "a whole number from 0 to 255",
        "u16" => "a whole number from 0 to 65535",
        "u32" | "u64" | "usize" => "a whole number of at least 0",
        "i32" | "i64" => "a whole number",
        "f64" => "a number",
        "a sequence" => "a list",
        _ if expected.starts_with("struct ") => "an object",
        _ => return message,
    };
    format!("{found}, expected {expected}")
}

fn has_nul(value: &Value) -> bool {
    match value {
        Value::String(text) => text.contains('\0'),
        Value::Array(items) => items.iter().any(has_nul),
        Value::Object(fields) => fields.iter().any(|(key, it)| key.contains('\0') || has_nul(it)),
        _ => false,
    }
}
