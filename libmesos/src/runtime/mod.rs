//! Process-wide services. All network I/O runs on one thread, which never calls Java.

pub(crate) mod exit;
pub(crate) mod lifecycle;

use std::io;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};

use anyhow::{Result, anyhow};
use mesolith_framework::env;
use tokio::runtime::{Builder, Runtime};
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

/// Runs `task` on the I/O thread, which starts on first use.
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) -> Result<()> {
    static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
        Builder::new_multi_thread().worker_threads(1).thread_name("mesos-io").enable_all().build()
    });
    RUNTIME.as_ref().map_err(|error| anyhow!("cannot start the I/O thread: {error}"))?.spawn(task);
    Ok(())
}

/// Logs to stderr at the level in `MESOS_LOGGING_LEVEL`.
pub(crate) fn init_logging() {
    let level = match env::text("MESOS_LOGGING_LEVEL") {
        _ if env::flag("MESOS_QUIET").unwrap_or(false) => Level::ERROR,
        Some(level) if level.eq_ignore_ascii_case("warning") => Level::WARN,
        level => level.and_then(|level| level.parse().ok()).unwrap_or(Level::INFO),
    };
    let targets = Targets::new()
        .with_targets(["mesos", "mesolith_framework", "zookeeper::"].map(|it| (it, level)));
    let layer = tracing_subscriber::fmt::layer().with_writer(io::stderr).with_ansi(false);
    // This fails only if the library is loaded again, and then logging already works.
    let _ = tracing_subscriber::registry().with(layer.with_filter(targets)).try_init();
}

/// Locks a mutex even after a panic, which has already been reported as a Java exception.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
