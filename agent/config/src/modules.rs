//! The flags that select the agent's modules.

use clap::Args;
use modules::{LoadError, ManifestFlags};
use serde::Serialize;

use crate::Flags;
use crate::oversubscription::{ControllerKind, EstimatorKind};

/// Module selection. Mesos's default names select the built-in implementations.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct ModuleFlags {
    #[command(flatten)]
    pub manifests: ManifestFlags,
    /// Comma-separated hook modules, called in this order
    #[arg(long, env = "MESOLITH_HOOKS", value_name = "NAMES", value_delimiter = ',')]
    pub hooks: Vec<String>,
    /// Module that receives a copy of each container's stdout and stderr
    #[arg(long, env = "MESOLITH_CONTAINER_LOGGER", value_name = "NAME")]
    pub container_logger: Option<String>,
    /// Authorizer: `local` applies --acls, and a module replaces them
    #[arg(long, env = "MESOLITH_AUTHORIZER", value_name = "NAME", default_value = "local")]
    pub authorizer: String,
    /// Comma-separated authenticators for operators, tried in order: `basic` or modules
    #[arg(
        long,
        env = "MESOLITH_HTTP_AUTHENTICATORS",
        value_name = "NAMES",
        value_delimiter = ',',
        default_value = "basic"
    )]
    pub http_authenticators: Vec<String>,
    /// Method of authenticating to the masters. Only the built-in one, which uses --credential, is supported
    #[arg(long, env = "MESOLITH_AUTHENTICATEE", value_name = "NAME", default_value = "crammd5", value_parser = ["crammd5"])]
    pub authenticatee: String,
}

impl Flags {
    /// Validates the manifests and the selected names.
    pub fn check_modules(&self) -> Vec<LoadError> {
        let (flags, mut selected) = (&self.modules, Vec::new());
        for (flag, names, built_in) in [
            ("hooks", flags.hooks.as_slice(), ""),
            ("isolation", self.isolation.modules(), ""),
            ("container-logger", flags.container_logger.as_slice(), ""),
            ("authorizer", std::slice::from_ref(&flags.authorizer), "local"),
            ("http-authenticators", flags.http_authenticators.as_slice(), "basic"),
        ] {
            selected.extend(
                names.iter().filter(|it| it.trim() != built_in).map(|it| (flag, it.as_str())),
            );
        }
        if let EstimatorKind::Module(name) = &self.oversubscription.resource_estimator {
            selected.push(("resource-estimator", name.as_str()));
        }
        if let ControllerKind::Module(name) = &self.oversubscription.qos_controller {
            selected.push(("qos-controller", name.as_str()));
        }
        flags.manifests.check(&selected)
    }
}
