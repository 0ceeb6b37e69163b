//! Decoder context: the path to an invalid value, missing required fields and the memory budget.

use std::any::type_name;
use std::fmt::{Display, Write};

/// Missing fields that are named; there may be as many as the input has objects.
const MAX_MISSING: usize = 32;
/// Memory that the messages of one input may take, in bytes: so much whatever its size, and no more than this. A few bytes
/// can stand for a message of kilobytes.
const MEMORY: (usize, usize) = (32 << 20, 512 << 20);
/// Scheduler calls get a larger budget: an ACCEPT may hold 10,000 operations, and even a minimal
/// operation decodes to several kilobytes.
const SCHEDULER_CALL_FACTOR: usize = 8;

/// Paths are gathered from the inside out, so that reading without errors costs nothing.
#[derive(Debug, Default)]
pub struct Report {
    /// Path to the value that did not fit, such as `.accept.operations[1].type`.
    path: String,
    /// Paths of required fields that were not there.
    missing: Vec<String>,
    /// Bytes of memory that messages may still take; as much as they like when unset.
    left: Option<usize>,
}

impl Report {
    /// Creates the context for decoding `bytes` of untrusted input as `M`, with a memory budget of
    /// `times` the input size.
    pub(crate) fn of_input<M>(bytes: usize, times: usize) -> Self {
        let is_scheduler_call = type_name::<M>() == type_name::<crate::v1::scheduler::Call>();
        let times = if is_scheduler_call { times * SCHEDULER_CALL_FACTOR } else { times };
        let (least, most) = MEMORY;
        let left = least.saturating_add(bytes.saturating_mul(times)).min(most);
        Self { left: Some(left), ..Self::default() }
    }

    /// Takes room for a message; false if there is none left.
    pub(crate) fn take(&mut self, bytes: usize) -> bool {
        match &mut self.left {
            None => true,
            Some(left) => left.checked_sub(bytes).inspect(|rest| *left = *rest).is_some(),
        }
    }

    /// Runs a reader for the value at `segment` (`.name` or `[3]`), and puts the segment before
    /// what it reports.
    pub(crate) fn within<T, E>(
        &mut self,
        segment: impl Display,
        read: impl FnOnce(&mut Self) -> Result<T, E>,
    ) -> Result<T, E> {
        let mark = self.mark();
        let result = read(self);
        self.prefix(mark, &segment);
        if result.is_err() {
            self.path.insert_str(0, &segment.to_string());
        }
        result
    }

    /// A point in time, for `prefix`.
    pub(crate) fn mark(&self) -> usize {
        self.missing.len()
    }

    /// Puts a segment before all that was missed since the mark.
    pub(crate) fn prefix(&mut self, mark: usize, segment: impl Display) {
        for path in self.missing.iter_mut().skip(mark) {
            path.insert_str(0, &segment.to_string());
        }
    }

    /// Notes that a required field of the current message was not there.
    pub(crate) fn miss(&mut self, name: &str) {
        if self.missing.len() < MAX_MISSING {
            self.missing.push(format!(".{name}"));
        }
    }

    /// The text for a message that lacks required fields; `None` if nothing is
    /// missing.
    pub(crate) fn into_missing(self) -> Option<String> {
        if self.missing.is_empty() {
            return None;
        }
        let paths: Vec<&str> = self.missing.iter().map(|path| without_dot(path)).collect();
        Some(format!("Missing required fields: {}", paths.join(", ")))
    }

    /// Whether what did not fit is the whole text, not something in it.
    pub(crate) fn is_at_top(&self) -> bool {
        self.path.is_empty()
    }

    /// The text for a value that does not fit.
    pub(crate) fn locate(&self, error: &impl Display) -> String {
        let mut text = String::new();
        if !self.path.is_empty() {
            // Writing to a String cannot fail.
            let _ = write!(text, "field '{}': ", without_dot(&self.path));
        }
        let _ = write!(text, "{error}");
        text
    }
}

fn without_dot(path: &str) -> &str {
    path.strip_prefix('.').unwrap_or(path)
}
