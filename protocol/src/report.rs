//! Decoder context: the path to an invalid value, missing required fields and the memory budget.

use std::any::type_name;
use std::fmt::{Display, Write};

use crate::json::Ignored;

/// Maximum number of missing fields that an error names. The input could produce one per object.
const MAX_MISSING: usize = 32;
/// The base and the maximum of the memory budget for one input, in bytes. A few input bytes can decode to kilobytes.
const MEMORY: (usize, usize) = (32 << 20, 512 << 20);
/// Scheduler calls get a larger budget: an ACCEPT may hold 10,000 operations, and even a minimal
/// operation decodes to several kilobytes.
const SCHEDULER_CALL_FACTOR: usize = 8;

/// Paths are built from the inside out, so that decoding valid input costs nothing extra.
#[derive(Debug, Default)]
pub struct Report {
    /// Path to the invalid value, such as `.accept.operations[1].type`.
    path: String,
    /// Paths of the missing required fields.
    missing: Vec<String>,
    /// If set, collects the ignored keys and values instead of the missing fields.
    ignored: Option<Vec<Ignored>>,
    /// The remaining memory budget in bytes, or `None` if unlimited.
    left: Option<usize>,
}

impl Report {
    /// Creates the context for decoding `bytes` of untrusted input as `M`, with a memory budget of
    /// `times` the input size.
    pub(crate) fn of_input<M>(bytes: usize, times: usize) -> Self {
        let is_scheduler_call = type_name::<M>() == type_name::<crate::v1::scheduler::Call>();
        let times = if is_scheduler_call { times * SCHEDULER_CALL_FACTOR } else { times };
        let (base, maximum) = MEMORY;
        let left = base.saturating_add(bytes.saturating_mul(times)).min(maximum);
        Self { left: Some(left), ..Self::default() }
    }

    /// Charges a message to the budget. Returns false if the budget is exhausted.
    pub(crate) fn take(&mut self, bytes: usize) -> bool {
        match &mut self.left {
            None => true,
            Some(left) => left.checked_sub(bytes).inspect(|rest| *left = *rest).is_some(),
        }
    }

    /// Runs `read` for the value at `segment` (`.name` or `[3]`), and prefixes the paths that it reports.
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

    /// Returns a position for `prefix`.
    pub(crate) fn mark(&self) -> usize {
        self.ignored.as_ref().map_or(self.missing.len(), Vec::len)
    }

    /// Prefixes the paths of all fields reported missing since `mark`.
    pub(crate) fn prefix(&mut self, mark: usize, segment: impl Display) {
        let ignored = self.ignored.iter_mut().flatten().map(|it| &mut it.path);
        for path in self.missing.iter_mut().chain(ignored).skip(mark) {
            path.insert_str(0, &segment.to_string());
        }
    }

    /// Records a missing required field of the current message.
    pub(crate) fn miss(&mut self, name: &str) {
        if self.missing.len() < MAX_MISSING && self.ignored.is_none() {
            self.missing.push(format!(".{name}"));
        }
    }

    /// Returns the error message for missing required fields, if there are any.
    pub(crate) fn into_missing(self) -> Option<String> {
        if self.missing.is_empty() {
            return None;
        }
        let paths: Vec<&str> = self.missing.iter().map(|path| without_dot(path)).collect();
        Some(format!("Missing required fields: {}", paths.join(", ")))
    }

    /// Returns whether the error concerns the top-level value.
    pub(crate) fn is_at_top(&self) -> bool {
        self.path.is_empty()
    }

    /// Formats an error with the path of the invalid value.
    pub(crate) fn locate(&self, error: &impl Display) -> String {
        let mut text = String::new();
        if !self.path.is_empty() {
            // Writing to a String cannot fail.
            let _ = write!(text, "field '{}': ", without_dot(&self.path));
        }
        let _ = write!(text, "{error}");
        text
    }

    pub(crate) fn collecting_ignored(self) -> Self {
        Self { ignored: Some(Vec::new()), ..self }
    }

    /// Returns whether [`ignore`](Self::ignore) would record another entry.
    pub(crate) fn wants_ignored(&self) -> bool {
        self.ignored.as_ref().is_some_and(|it| it.len() < MAX_MISSING)
    }

    /// Records an ignored key or value, if those are being collected.
    pub(crate) fn ignore(&mut self, describe: impl FnOnce() -> Ignored) {
        if self.wants_ignored() {
            self.ignored.get_or_insert_default().push(describe());
        }
    }

    pub(crate) fn into_ignored(self) -> Vec<Ignored> {
        self.ignored.unwrap_or_default()
    }
}

fn without_dot(path: &str) -> &str {
    path.strip_prefix('.').unwrap_or(path)
}
