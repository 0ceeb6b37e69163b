//! The read-only API behind the web UI and `mesolith replay --master`: paged tables of any retained
//! state, diffs, the audit log, task histories and offer explanations.
//!
//! [`Engine`] turns a [`Request`] into JSON. It blocks and knows nothing of HTTP.

mod audit;
mod authors;
mod engine;
mod frame;
pub mod incidents;
mod members;
mod offer_reasons;
mod request;
mod resolve;
mod rollout;
mod show;
mod store;
mod tables;
mod timeline;
mod unhealthy;
mod why;
mod why_not;

pub use authors::add_role_authors;
pub use engine::Engine;
pub use offer_reasons::AllocatorInputs;
pub use request::{Error, Redactor, Request, Viewer};
pub use rollout::Rollout;
pub use show::{Shown, ShownEntry, ShownEvent, ShownRecord, show, show_entry};
pub use store::Source;
pub use tables::tasks::Sandbox;
pub use unhealthy::UnhealthyAgent;
pub use why::{Before, DeclinedOffer, Lack, Step, TaskHistory, WhyError, why};
pub use why_not::{WhyNot, amounts, why_not};
