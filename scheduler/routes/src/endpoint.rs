//! The typed handle of a route. A master binds a handler to it, and a client builds a request from it.

use std::fmt::{Display, Write};
use std::marker::PhantomData;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;

use crate::route::Route;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b':');

/// A route that takes the body `B` and returns `R`. `()` stands for no body.
#[derive(Debug)]
#[must_use]
pub struct Endpoint<B, R> {
    pub request: Request,
    bodies: PhantomData<fn(B) -> R>,
}

/// Bytes that are not JSON.
#[derive(Debug, schemars::JsonSchema)]
#[schemars(inline, extend("type" = "string", "format" = "binary"))]
pub struct Raw;

/// A request without its types, so that the code that sends it is compiled once.
#[derive(Clone, Debug)]
pub struct Request {
    pub route: &'static Route,
    pub body: Vec<u8>,
    parameter: String,
    query: String,
}

impl Request {
    /// Adds a query parameter.
    pub fn add_query(&mut self, name: &str, value: &dyn Display) {
        let (separator, value) = (if self.query.is_empty() { '?' } else { '&' }, value.to_string());
        let _ = write!(self.query, "{separator}{name}={}", utf8_percent_encode(&value, ESCAPED));
    }

    /// Returns the encoded path and query.
    pub fn target(&self) -> String {
        let (prefix, suffix) = self.route.around_parameter().unwrap_or((self.route.path, ""));
        let parameter = utf8_percent_encode(self.parameter.trim_start_matches('/'), ESCAPED);
        format!("{prefix}{parameter}{suffix}{}", self.query)
    }
}

impl<B, R> Endpoint<B, R> {
    pub(crate) const fn new(route: &'static Route) -> Self {
        let request =
            Request { route, body: Vec::new(), parameter: String::new(), query: String::new() };
        Self { request, bodies: PhantomData }
    }

    /// Returns the declaration.
    pub fn route(&self) -> &'static Route {
        self.request.route
    }

    /// Sets the parameter of the path.
    pub fn at(mut self, parameter: &str) -> Self {
        parameter.clone_into(&mut self.request.parameter);
        self
    }

    /// Adds a query parameter.
    pub fn query(mut self, name: &str, value: &dyn Display) -> Self {
        self.request.add_query(name, value);
        self
    }

    /// Sets a body that is raw, or already encoded.
    pub fn with_bytes(self, body: Vec<u8>) -> Endpoint<(), R> {
        Endpoint { request: Request { body, ..self.request }, bodies: PhantomData }
    }
}

impl<B: Serialize, R> Endpoint<B, R> {
    /// Sets the body.
    pub fn with(self, body: &B) -> Endpoint<(), R> {
        self.with_bytes(serde_json::to_vec(body).unwrap_or_default())
    }
}
