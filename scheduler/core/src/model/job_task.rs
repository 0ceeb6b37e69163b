//! The ids of the tasks of jobs.

use std::ops::Range;

use statemachine::{TaskId, Time};

/// Separates the parts of an id. It occurs in no name, and unlike Chronos's colon it does not split `PATH`.
pub(super) const SEPARATOR: char = '~';
/// The separator of Chronos, and of runs without an input.
pub(super) const CHRONOS_SEPARATOR: char = ':';

/// The parts of a task id, such as `ct~1800000000000~0~backup~7.0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobTask<'a> {
    pub due: Time,
    pub attempt: u32,
    pub job: &'a str,
    pub run: u64,
    pub index: u32,
}

impl<'a> JobTask<'a> {
    /// Parses an id with either separator.
    pub fn parse(id: &'a str) -> Option<Self> {
        let mut parts = id.split([SEPARATOR, CHRONOS_SEPARATOR]);
        parts.next().filter(|it| *it == "ct")?;
        let (due, attempt) = (Time(parts.next()?.parse().ok()?), parts.next()?.parse().ok()?);
        let (job, (run, index)) = (parts.next()?, parts.next()?.split_once('.')?);
        let task = Self { due, attempt, job, run: run.parse().ok()?, index: index.parse().ok()? };
        parts.next().is_none().then_some(task)
    }

    /// Returns the ranges of the ids of runs that were due before a time with the same number of digits.
    pub(crate) fn ids_due_before(Time(at): Time) -> [Range<TaskId>; 2] {
        [SEPARATOR, CHRONOS_SEPARATOR].map(|s| format!("ct{s}").into()..format!("ct{s}{at}").into())
    }

    /// Returns the ranges of the ids of runs that were due at a time.
    pub(crate) fn ids_due_at(Time(at): Time) -> [Range<TaskId>; 2] {
        // An attempt's number follows, and `~` sorts after all digits.
        [SEPARATOR, CHRONOS_SEPARATOR]
            .map(|s| format!("ct{s}{at}{s}").into()..format!("ct{s}{at}{s}~").into())
    }

    /// Returns the id in Chronos's form.
    pub fn chronos_id(self) -> TaskId {
        self.id(CHRONOS_SEPARATOR)
    }

    /// Chronos's ids end with the run's arguments instead, which need not be a valid file name.
    pub(super) fn id(self, s: char) -> TaskId {
        let Self { due: Time(due), attempt, job, run, index } = self;
        format!("ct{s}{due}{s}{attempt}{s}{job}{s}{run}.{index}").into()
    }
}
