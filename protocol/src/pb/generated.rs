//! Generated protobuf validation tables.
#![allow(clippy::all, clippy::pedantic, deprecated, unused_variables)]

use super::check::{Checked, Content, Field, Table};

include!(concat!(env!("OUT_DIR"), "/tables.rs"));
