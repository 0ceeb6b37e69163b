//! Released paths and forms of public items.

use tokio::net::TcpListener;

use crate::config::{Config, Flags, Options};
use crate::run::{Error, RunError, run_valid, startup_problems};

/// The former location of the replica types.
#[deprecated(note = "use the types at the crate root")]
pub mod replica {
    pub use crate::{CommittedState as Frozen, Reader, Replica};
}

/// Runs a master like [`Flags::run`], with the default options.
pub async fn run(config: Config, shutdown: impl Future<Output = ()>) -> Result<(), RunError> {
    run_valid(config.into(), None, shutdown).await
}

/// Runs a master like [`Flags::run`], on a bound listener and with the default options.
pub async fn run_on(
    listener: TcpListener,
    config: Config,
    shutdown: impl Future<Output = ()>,
) -> Result<(), RunError> {
    run_valid(config.into(), Some(listener), shutdown).await
}

/// Calls [`Flags::run`].
pub async fn run_with(
    config: Config,
    options: Options,
    shutdown: impl Future<Output = ()>,
) -> Result<(), Error> {
    Flags { base: config, options }.run(None, shutdown).await
}

/// Calls [`Flags::run`] with a bound listener.
pub async fn run_on_with(
    listener: TcpListener,
    config: Config,
    options: Options,
    shutdown: impl Future<Output = ()>,
) -> Result<(), Error> {
    Flags { base: config, options }.run(Some(listener), shutdown).await
}

/// Validates a configuration like [`Flags::check`], with the default options.
pub fn check(config: &Config) -> Vec<RunError> {
    startup_problems(config)
}

/// Calls [`Flags::check`].
pub fn check_with(config: &Config, options: &Options) -> Vec<Error> {
    Flags { base: config.clone(), options: options.clone() }.check()
}
