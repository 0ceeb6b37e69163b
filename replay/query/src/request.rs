//! A query's parameters, its client's permissions, and its errors.

use std::fmt::Display;
use std::str::FromStr;

use history::{Field, Filter, JournalError, Moment, PastError};
use protocol::access::{Action, Rights};
use serde::Serialize;
use statemachine::State;

use crate::why::WhyError;

const LIMIT_DEFAULT: usize = 50;
const LIMIT_MAX: usize = 10_000;

/// One query.
#[derive(Debug)]
pub struct Request {
    pub endpoint: String,
    pub parameters: Vec<(String, String)>,
    pub viewer: Viewer,
}

/// Removes from a state what the view ACLs hide.
pub type Redactor = fn(&Rights, &State) -> State;

/// The permissions of a client. The default is unrestricted.
#[derive(Debug, Default)]
pub struct Viewer {
    pub rights: Rights,
    /// Equal only for clients with the same permissions.
    pub cache_key: String,
    /// Set if the client may not view everything.
    pub redactor: Option<Redactor>,
    /// Set if the client could not read all definitions through the built-in scheduler's API.
    pub hides_definitions: bool,
}

/// Why a query failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Forbidden(String),
    #[error("{0}")]
    NotFound(String),
    #[error("cannot read the history: {0}")]
    Journal(#[from] JournalError),
}

impl From<PastError> for Error {
    fn from(error: PastError) -> Self {
        match error {
            PastError::Journal(error) => Self::Journal(error),
            PastError::Outside { .. } => Self::NotFound(error.to_string()),
            PastError::Reversed { .. } => Self::Invalid(error.to_string()),
        }
    }
}

impl From<WhyError> for Error {
    fn from(error: WhyError) -> Self {
        match error {
            WhyError::Past(error) => error.into(),
            WhyError::Unknown(_) | WhyError::Ask(_) => Self::NotFound(error.to_string()),
            WhyError::Ambiguous { .. } => Self::Invalid(error.to_string()),
        }
    }
}

impl Request {
    /// Returns the first non-empty value of a parameter.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    pub(crate) fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        let matching = self.parameters.iter().filter(move |it| it.0 == name && !it.1.is_empty());
        matching.map(|it| it.1.as_str())
    }

    /// Returns a parameter, or fails if it is missing.
    pub fn required(&self, name: &str) -> Result<&str, Error> {
        self.get(name).ok_or_else(|| Error::Invalid(format!("missing parameter '{name}'")))
    }

    /// Returns whether the query may read the journal, which can take seconds.
    pub fn is_historical(&self) -> bool {
        self.get("at").is_some_and(|at| at != "now")
            || self.get("history").is_some()
            || self.is_audit()
    }

    pub(crate) fn authorize(&self) -> Result<(), Error> {
        let is_filtered = self.viewer.rights.namespaces().next().is_some()
            && ["state", "diff", "log", "resolve", "why", "incidents"]
                .contains(&self.endpoint.as_str());
        if self.is_audit() && self.viewer.redactor.is_some() && !is_filtered {
            let text =
                "This view requires permission to view all frameworks, tasks, executors and roles";
            return Err(Error::Forbidden(text.into()));
        }
        if self.endpoint == "entry" {
            // An entry includes task commands, which the view ACLs alone do not reveal.
            self.viewer.rights.check_all(Action::AccessSandboxes).map_err(Error::Forbidden)?;
        }
        Ok(())
    }

    /// Returns whether the response is one that the view ACLs cannot filter.
    fn is_audit(&self) -> bool {
        ["state", "get-state", "diff", "log", "resolve", "entry", "why", "why-not", "incidents"]
            .contains(&self.endpoint.as_str())
    }

    pub(crate) fn parse<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Option<T>, Error> {
        self.get(name).map(str::parse).transpose().map_err(|error| invalid(name, &error))
    }

    pub(crate) fn moment(&self, name: &str) -> Result<Moment, Error> {
        Ok(self.parse(name)?.unwrap_or(Moment::Now))
    }

    pub(crate) fn limit(&self) -> Result<usize, Error> {
        match self.parse("limit")?.unwrap_or(LIMIT_DEFAULT) {
            limit @ 1..=LIMIT_MAX => Ok(limit),
            _ => Err(invalid("limit", &format!("expected 1 to {LIMIT_MAX}"))),
        }
    }

    /// Returns the positions of the requested page among `total` items.
    pub(crate) fn window(&self, total: usize) -> Result<std::ops::Range<usize>, Error> {
        let start: usize = self.parse("offset")?.unwrap_or(0).min(total);
        Ok(start..total.min(start.saturating_add(self.limit()?)))
    }

    /// Returns whether the client asks for the scheduler's items and definitions.
    pub(crate) fn wants_workloads(&self) -> bool {
        self.get("workloads") == Some("true")
    }

    pub(crate) fn filter(&self) -> Filter {
        Field::ALL.into_iter().fold(Filter::default(), |filter, field| {
            filter.with(field, self.all(field.name()).map(str::to_owned))
        })
    }
}

pub(crate) fn invalid(name: &str, cause: &dyn Display) -> Error {
    Error::Invalid(format!("invalid parameter '{name}': {cause}"))
}

pub(crate) fn encode(response: &impl Serialize) -> Result<String, Error> {
    serde_json::to_string(response)
        .map_err(|error| Error::Invalid(format!("cannot encode the response: {error}")))
}
