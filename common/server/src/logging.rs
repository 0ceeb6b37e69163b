//! Temporary log verbosity, for `SET_LOGGING_LEVEL` and `/logging/toggle`.

use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use protocol::duration_text;
use tokio::task::JoinHandle;

use crate::http::query::parameter;

struct Verbosity {
    level: u32,
    /// The task that restores the default.
    revert: Option<JoinHandle<()>>,
}

static VERBOSITY: Mutex<Verbosity> =
    Mutex::new(Verbosity { level: protocol::LOGGING_LEVEL, revert: None });
static LISTENER: OnceLock<Box<dyn Fn(u32) + Send + Sync>> = OnceLock::new();

impl Verbosity {
    fn lock() -> MutexGuard<'static, Self> {
        VERBOSITY.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn apply(&mut self, level: u32) {
        self.level = level;
        if let Some(listener) = LISTENER.get() {
            listener(level);
        }
        tracing::info!(level, "log verbosity changed");
    }
}

/// Registers the function that applies a verbosity to the logger. Only the first call counts.
pub fn on_change(listener: impl Fn(u32) + Send + Sync + 'static) {
    let _ = LISTENER.set(Box::new(listener));
}

/// Returns the current verbosity.
pub fn level() -> u32 {
    Verbosity::lock().level
}

/// Sets the verbosity for `nanoseconds`, replacing any earlier request. Requires a tokio runtime.
pub fn set_level(level: u32, nanoseconds: i64) -> Result<(), String> {
    let nanoseconds = u64::try_from(nanoseconds).map_err(|_| "'duration' must not be negative")?;
    let mut verbosity = Verbosity::lock();
    verbosity.apply(level);
    let revert = tokio::spawn(async move {
        tokio::time::sleep(Duration::from_nanos(nanoseconds)).await;
        let mut verbosity = Verbosity::lock();
        if verbosity.revert.as_ref().is_some_and(|latest| latest.id() == tokio::task::id()) {
            verbosity.apply(protocol::LOGGING_LEVEL);
        }
    });
    if let Some(previous) = verbosity.revert.replace(revert) {
        previous.abort();
    }
    Ok(())
}

/// Handles the query of `/logging/toggle` and returns the response body.
pub fn toggle(query: &str) -> Result<String, String> {
    match (parameter(query, "level"), parameter(query, "duration")) {
        (None, None) => Ok(format!("{}\n", level())),
        (Some(_), None) => Err("Expecting 'duration=value' in query.".to_owned()),
        (None, Some(_)) => Err("Expecting 'level=value' in query.".to_owned()),
        (Some(level), Some(duration)) => {
            let level = level.parse().map_err(|_| format!("Invalid level '{level}'"))?;
            let duration = duration_text::parse(&duration).map_err(|error| error.to_string())?;
            set_level(level, duration.as_nanos().try_into().unwrap_or(i64::MAX))?;
            Ok(String::new())
        }
    }
}
