//! One route: its handler, and the schemas that the handler's types have.

use scheduler_admission::{Context, Error, Intent, Reader, Request, Response};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use serde_path_to_error::Segment;

type SchemaOf = fn(&mut SchemaGenerator) -> Schema;
type Read = dyn Fn(Context<'_>, &Request, &str) -> Result<Response, Error> + Send + Sync;
type Change = dyn Fn(&mut Reader<'_>, &Request, &str) -> Result<Intent, Error> + Send + Sync;

/// A method on a path.
pub(crate) struct Route {
    pub(crate) method: &'static str,
    /// It has at most one parameter, in braces, whose value may contain slashes.
    pub(crate) path: &'static str,
    pub(crate) summary: &'static str,
    /// The names of the query parameters, apart from `dryRun`.
    pub(crate) query: &'static [&'static str],
    pub(crate) request: Option<SchemaOf>,
    /// The status of a success, and the bodies that it can have.
    pub(crate) response: (u16, Vec<SchemaOf>),
    pub(crate) handler: Handler,
}

/// Serves a route. It receives the value of the path's parameter.
pub(crate) enum Handler {
    Read(Box<Read>),
    Change(Box<Change>),
}

impl Route {
    /// Declares a GET.
    pub(super) fn get<R: Serialize + JsonSchema + 'static>(
        path: &'static str,
        summary: &'static str,
        read: fn(Context<'_>, &str) -> Result<R, Error>,
    ) -> Self {
        let handler = Handler::Read(Box::new(move |context, _, it| {
            Ok(Response::json(200, &read(context, it)?))
        }));
        Self::new(("GET", path), summary, handler).responds::<R>()
    }

    /// Declares a GET with query parameters.
    pub(super) fn query<R: Serialize + JsonSchema + 'static>(
        path: &'static str,
        summary: &'static str,
        read: fn(Context<'_>, &Request, &str) -> Result<R, Error>,
    ) -> Self {
        let handler = Handler::Read(Box::new(move |context, request, it| {
            Ok(Response::json(200, &read(context, request, it)?))
        }));
        Self::new(("GET", path), summary, handler).responds::<R>()
    }

    /// Declares a change without a body.
    pub(super) fn action(
        line: (&'static str, &'static str),
        summary: &'static str,
        change: fn(&mut Reader<'_>, &Request, &str) -> Result<Intent, Error>,
    ) -> Self {
        Self::new(line, summary, Handler::Change(Box::new(change)))
    }

    /// Declares a change with a typed body. No body is read as an empty object.
    pub(super) fn change<B: DeserializeOwned + JsonSchema + 'static>(
        line: (&'static str, &'static str),
        summary: &'static str,
        change: fn(&mut Reader<'_>, &Request, &str, B) -> Result<Intent, Error>,
    ) -> Self {
        let handler = Handler::Change(Box::new(move |reader, request, parameter| {
            change(reader, request, parameter, parse(&request.body)?)
        }));
        Self::new(line, summary, handler).takes::<B>()
    }

    fn new(
        (method, path): (&'static str, &'static str),
        summary: &'static str,
        handler: Handler,
    ) -> Self {
        Self {
            method,
            path,
            summary,
            query: &[],
            request: None,
            response: (204, Vec::new()),
            handler,
        }
    }

    pub(super) fn takes<B: JsonSchema>(self) -> Self {
        Self { request: Some(SchemaGenerator::subschema_for::<B>), ..self }
    }

    /// Adds a body that a success can have.
    pub(super) fn responds<R: JsonSchema>(mut self) -> Self {
        self.response.0 = 200;
        self.response.1.push(SchemaGenerator::subschema_for::<R>);
        self
    }

    pub(super) fn with_query(self, query: &'static [&'static str]) -> Self {
        Self { query, ..self }
    }

    /// Returns the value of the parameter, which is empty if there is none, if a path is this route's.
    pub(super) fn parameter<'a>(&self, path: &'a str) -> Option<&'a str> {
        let Some((prefix, rest)) = self.path.split_once('{') else {
            return (path == self.path).then_some("");
        };
        let value = path.strip_prefix(prefix)?.strip_suffix(rest.split_once('}')?.1)?;
        (!value.is_empty()).then_some(value)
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
        let message: String = error.inner().to_string().chars().take(500).collect();
        Error::invalid(if path.is_empty() { "/".into() } else { path }, message)
    })
}

fn has_nul(value: &Value) -> bool {
    match value {
        Value::String(text) => text.contains('\0'),
        Value::Array(items) => items.iter().any(has_nul),
        Value::Object(fields) => fields.iter().any(|(key, it)| key.contains('\0') || has_nul(it)),
        _ => false,
    }
}
