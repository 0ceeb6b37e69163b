//! Validates v1 messages and converts between them and state machine types.

pub(crate) mod builtin;
pub(crate) mod convert;
pub(crate) mod hooks;
pub(crate) mod tenant;
pub(crate) mod validate;
