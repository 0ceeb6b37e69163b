//! The keys of a Compose file, and the passes that the table of them drives: each document is brought into the long
//! syntax, the documents are merged, and the result is completed.

mod canonical;
mod complete;
mod merge;
mod schema;
mod shape;
mod short;

pub(crate) use canonical::{Canonicalizer, RELATIVE};
pub(crate) use complete::{complete, render};
pub(crate) use merge::merge;
pub(crate) use schema::{PROJECT, SERVICE};
