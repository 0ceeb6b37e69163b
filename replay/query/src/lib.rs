//! The read-only API behind the web UI and `mesolith replay --master`: paged tables of any retained
//! state, diffs, the audit log, task histories and offer explanations.
//!
//! [`Engine`] turns a [`Request`] into JSON. It blocks and knows nothing of HTTP.

// A new event must not compile until every `match` over events handles it; see `history::any_of`.
#![deny(clippy::wildcard_enum_match_arm)]

mod audit;
mod engine;
mod frame;
mod offer_reasons;
mod request;
mod resolve;
mod show;
mod store;
mod tables;
mod timeline;
mod why;
mod why_not;

pub use engine::Engine;
pub use request::{Error, Redactor, Request, Viewer};
pub use show::{Shown, ShownEvent, ShownRecord, show};
pub use store::Source;
pub use tables::tasks::Sandbox;
pub use why::{Before, DeclinedOffer, Step, TaskHistory, WhyError, why};
pub use why_not::{WhyNot, amounts, why_not};
