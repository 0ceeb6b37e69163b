//! The bugs that the simulation plants to test its own checks.

#[cfg(feature = "simulation")]
thread_local! {
    /// The name of the bug that a mutation test has planted on this thread.
    pub static PLANTED: std::cell::Cell<Option<&'static str>> = const { std::cell::Cell::new(None) };
}

#[cfg(feature = "simulation")]
pub(crate) fn planted(bug: &str) -> bool {
    PLANTED.get() == Some(bug)
}

/// Returns whether a mutation test has planted this bug: never, so the compiler removes the bug's branch.
#[cfg(not(feature = "simulation"))]
pub(crate) const fn planted(_bug: &str) -> bool {
    false
}
