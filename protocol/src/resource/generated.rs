//! Generated resource visitors.
#![allow(clippy::all, clippy::pedantic, deprecated)]

use super::format::HoldsResources;
use crate::v1::Resource;

include!(concat!(env!("OUT_DIR"), "/resources.rs"));
