//! Read-only access to a master's journal, stopped or live: the event log, the state at any index or
//! time, and the index that finds a task's entries.
//!
//! The master serves `/events` and `/explain` with this crate. The `replay` crate builds the analysis
//! tools on it.

pub mod batches;
pub mod class;
pub mod decoded;
pub mod describer;
pub mod exclusions;
pub mod explanation;
mod extent;
mod fact_builder;
pub mod facts;
mod follow;
pub mod hex;
pub mod item;
pub mod journal;
pub mod log;
pub mod messages;
pub mod moment;
pub mod names;
pub mod notes;
mod offer_state;
mod offered;
pub mod past;
mod place;
pub mod placements;
pub mod renderer;
pub mod resolve;
mod scheduler_state;
pub mod services;
pub mod slots;
pub mod snapshot;
pub mod states;
pub mod subjects;
mod task_state;
pub mod tenancy;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod timeline;
pub mod topics;
pub mod workloads;

pub use event_log::{filter, line, suggest};
pub use explanation::{AskError, OfferQuery, explain};
pub use extent::Extent;
pub use facts::{Fact, Facts};
pub use filter::{Field, Filter};
pub use follow::{Follow, Newer};
pub use item::{Change, Kind, changes, rows};
pub use journal::{Journal, JournalError};
pub use line::{Line, cause_names, decision_names, escape, event_names, steers};
pub use log::{Bookmark, Log, last, log, offer_number, search, unknown};
pub use messages::EmbeddedMessage;
pub use moment::{Moment, NoMoment, text as moment_text};
pub use past::{Past, PastError};
pub use place::Place;
pub use renderer::LineRenderer;
pub use subjects::{IndexKey, SUBJECTS};
pub use suggest::{Unknown, near};
pub use timeline::{Gap, Sample, Timeline};
