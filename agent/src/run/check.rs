//! Validates an agent's configuration without starting it.

use agent_config::{Config, Options};
use agent_containers::isolators::kernel_support;
use protocol::{attribute, resource};
use protocol_server::security::Security;

use super::RunError;
use super::startup::{security_sources, tokens};
use crate::runtime::info::InfoError;
use crate::runtime::oversubscribe::Oversubscription;

/// Returns every problem that can be found without changing the host.
pub fn check(config: &Config) -> Vec<RunError> {
    check_with(config, &Options::default())
}

/// Validates a configuration like [`check`], with further flags.
pub fn check_with(config: &Config, _options: &Options) -> Vec<RunError> {
    let mut problems = Security::check(&security_sources(config));
    let resources =
        resource::parse(&config.resources, &config.default_role).err().map(InfoError::from);
    let attributes = attribute::parse(&config.attributes).err().map(InfoError::from);
    problems.extend(resources.into_iter().chain(attributes).map(RunError::from));
    problems.extend(Oversubscription::new(&config.oversubscription).err().map(RunError::from));
    problems.extend(config.check_modules().into_iter().map(RunError::from));
    problems.extend(tokens(config).err());
    problems.extend(kernel_support::problems(config).into_iter().map(RunError::from));
    problems
}

/// Returns warnings about a valid configuration on this host.
pub fn notices(config: &Config) -> Vec<String> {
    kernel_support::notices(config)
}
