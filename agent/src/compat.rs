//! Released paths and forms of public items. New code imports the re-exports from the crates under `agent/`.

pub use agent_config::isolation::{ContainerizerKind, IsolationFlags, Isolators, LauncherKind};
pub use agent_config::oversubscription::{ControllerKind, EstimatorKind, OversubscriptionFlags};
pub use agent_containers::isolators::registry::IsolationError;

use agent_config::{Config, Flags, Options};

use crate::run::check::validate;
use crate::run::error::RunError;
use crate::run::serve;

/// Calls [`serve`] with the default options.
pub async fn run(config: Config, shutdown: impl Future<Output = ()>) -> Result<(), RunError> {
    serve(config.into(), shutdown).await
}

/// Calls [`serve`].
pub async fn run_with(
    config: Config,
    options: Options,
    shutdown: impl Future<Output = ()>,
) -> Result<(), RunError> {
    serve(flags(config, options), shutdown).await
}

/// Calls [`validate`] with the default options.
pub fn check(config: &Config) -> Vec<RunError> {
    validate(&config.clone().into())
}

/// Calls [`validate`].
pub fn check_with(config: &Config, options: &Options) -> Vec<RunError> {
    validate(&flags(config.clone(), options.clone()))
}

fn flags(config: Config, options: Options) -> Flags {
    let mut flags = Flags::from(config);
    flags.options = options;
    flags
}
