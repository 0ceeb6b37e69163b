//! The record of problems. A condition has an object, a code, a cause, a start and an end.

mod codes;
mod decide;
mod event;
mod model;

pub use self::codes::{Audience, Code, Notice, Source};
pub(crate) use self::decide::decide;
pub use self::decide::{Command, OPEN_MAX};
pub use self::event::Event;
pub use self::model::{Condition, ENDED_MAX, Link, Problem, Shortage, State};
