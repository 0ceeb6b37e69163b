//! What a route declares.

use protocol::access::{Action, Rights};
use scheduler_admission::permissions::check_administrator;
use schemars::{Schema, SchemaGenerator};

/// The size limit of settings, and of everything that an unauthenticated client can send.
pub(crate) const SMALL: usize = 64 << 10;
/// The size limit of any body that a master buffers.
pub const LARGE: usize = 16 << 20;
/// Marks a body that is passed on while it arrives, so that its receiver limits it.
pub const STREAMED: usize = usize::MAX;

pub(crate) type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

/// A method on a path.
#[derive(Debug)]
pub struct Route {
    pub method: &'static str,
    /// Its parameters are in braces and adjacent. They are matched as one value, which may contain slashes.
    pub path: &'static str,
    pub permission: Permission,
    /// The maximum size of a request's body, before and after decompression.
    pub bytes_max: usize,
    pub retry: Retry,
    pub(crate) summary: &'static str,
    pub(crate) query: &'static [&'static str],
    pub(crate) request: SchemaOf,
    /// The body of a success, and then that of a dry run if it differs.
    pub(crate) responses: &'static [SchemaOf],
}

/// What a client needs to reach a route's handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// Nothing. The request itself may have to contain a secret.
    Public,
    /// Authentication.
    User,
    /// A membership of a namespace, or ACLs. The handler filters or authorizes each object.
    Member,
    Administrator,
    /// An ACL for an action that has no object.
    Acl(Action),
    /// An ACL for the action on some object. The handler checks the object.
    ObjectAcl(Action),
}

/// What a repeated request does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// It leads to the same state, so `Idempotency-Key` is ignored.
    Safe,
    /// With the same `Idempotency-Key`, it gets the first response.
    Replayed,
    /// With the same `Idempotency-Key`, it gets 409, because the first response had a secret that no master stores.
    Rejected,
    /// It takes effect again.
    Repeated,
}

impl Permission {
    /// Authorizes a principal that is authenticated and admitted. The error is the message for the client.
    pub fn check(self, rights: &Rights, parameter: &str) -> Result<(), String> {
        match self {
            Self::Public | Self::User | Self::Member => Ok(()),
            Self::Administrator => check_administrator(rights),
            Self::ObjectAcl(action) if rights.may_any(action) => Ok(()),
            Self::ObjectAcl(action) => rights.check(action, Some(parameter)),
            Self::Acl(action) => rights.check(action, None),
        }
    }
}

impl Route {
    /// Returns the parts of the path before and after its parameters, if it has any.
    pub(crate) fn around_parameter(&self) -> Option<(&'static str, &'static str)> {
        Some((self.path.split_once('{')?.0, self.path.rsplit_once('}')?.1))
    }

    /// Returns the value of the parameter, which is empty if there is none, if a path is this route's.
    pub(crate) fn parameter<'a>(&self, path: &'a str) -> Option<&'a str> {
        let Some((prefix, suffix)) = self.around_parameter() else {
            return (path == self.path).then_some("");
        };
        path.strip_prefix(prefix)?.strip_suffix(suffix).filter(|value| !value.is_empty())
    }
}

impl PartialEq for Route {
    fn eq(&self, other: &Self) -> bool {
        (self.method, self.path) == (other.method, other.path)
    }
}
