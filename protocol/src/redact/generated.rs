//! Generated `Redact` implementations.

#![allow(clippy::all, clippy::pedantic, deprecated)]

use super::{MASK, Redact};

include!(concat!(env!("OUT_DIR"), "/redact.rs"));
