//! Analysis tools for a master's journal: verification, comparison, task histories, allocation
//! explanations, what-if simulation and a step debugger. None of them writes to the journal.
//!
//! The event log and past states come from the `history` crate, whose main items are re-exported.

mod compare;
mod priority;
mod step;
#[cfg(test)]
mod tests;
mod verify;
mod what_if;

pub use compare::{Comparison, Divergence, JournalBounds, Side, compare};
pub use history::{
    AskError, Bookmark, Change, EmbeddedMessage, Extent, Fact, Facts, Field, Filter, Follow, Gap,
    IndexKey, Journal, JournalError, Kind, Line, LineRenderer, Log, Moment, Newer, NoMoment, Past,
    PastError, Place, SUBJECTS, Sample, Timeline, Unknown, cause_names, changes, decision_names,
    escape, event_names, explain, last, log, moment_text, near, offer_number, rows, search, steers,
    unknown,
};
pub use priority::stand_back;
pub use query::{
    Before, DeclinedOffer, Shown, ShownEvent, ShownRecord, Step, TaskHistory, WhyError, WhyNot,
    show, why, why_not,
};
pub use statemachine::Time;
pub use statemachine::quota::Amounts;
pub use step::{Action, Debugger, Listed, Question, Stride, View, Watched, Way};
pub use verify::{Found, VerifyError, VerifyReport, verify};
pub use what_if::{
    Changes, Forecast, Measures, Outlook, Policy, RoleShare, Scenario, Use, Waits, WhatIfError,
    WorkloadWaits, what_if, what_if_with_policy,
};
