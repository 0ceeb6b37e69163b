//! The flags that select the master's modules.

use modules::{LoadError, ManifestFlags};

/// The manifests and the allocator. `replay what-if` takes these flags too.
#[derive(Clone, Debug, clap::Args, serde::Serialize)]
pub struct AllocatorModuleFlags {
    #[command(flatten)]
    pub manifests: ManifestFlags,
    /// Allocator: the built-in one, or the name of a module
    #[arg(
        long,
        help_heading = "Modules",
        env = "MESOLITH_ALLOCATOR",
        value_name = "NAME",
        default_value = "HierarchicalDRF"
    )]
    pub allocator: String,
}

impl AllocatorModuleFlags {
    /// Returns the name of the allocator, unless it is the built-in one.
    pub fn module(&self) -> Option<&str> {
        Some(self.allocator.as_str())
            .filter(|name| !["HierarchicalDRF", "hierarchical"].contains(name))
    }
}

/// Module selection. Mesos's default names select the built-in implementations.
#[derive(Clone, Debug, clap::Args, serde::Serialize)]
pub struct ModuleFlags {
    #[command(flatten)]
    pub allocation: AllocatorModuleFlags,
    /// Comma-separated hook modules, called in this order
    #[arg(
        long,
        help_heading = "Modules",
        env = "MESOLITH_HOOKS",
        value_name = "NAMES",
        value_delimiter = ','
    )]
    pub hooks: Vec<String>,
    /// Authorizer: `local` applies --acls, and a module replaces them
    #[arg(
        long,
        help_heading = "Modules",
        env = "MESOLITH_AUTHORIZERS",
        value_name = "NAME",
        default_value = "local"
    )]
    pub authorizers: String,
    /// Comma-separated authenticators for operators, tried in order: `basic` or modules
    #[arg(
        long,
        help_heading = "Modules",
        alias = "http_authenticators",
        env = "MESOLITH_HTTP_AUTHENTICATORS",
        value_name = "NAMES",
        value_delimiter = ',',
        default_value = "basic"
    )]
    pub http_authenticators: Vec<String>,
    /// Comma-separated authenticators for v1 schedulers, tried in order: `basic` or modules
    #[arg(
        long,
        help_heading = "Modules",
        alias = "http_framework_authenticators",
        env = "MESOLITH_HTTP_FRAMEWORK_AUTHENTICATORS",
        value_name = "NAMES",
        value_delimiter = ',',
        default_value = "basic"
    )]
    pub http_framework_authenticators: Vec<String>,
    /// Authenticator for agents and v0 schedulers. Only the built-in one, which uses --credentials, is supported
    #[arg(long, help_heading = "Modules", env = "MESOLITH_AUTHENTICATORS", value_name = "NAME",
          default_value = "crammd5", value_parser = ["crammd5"])]
    pub authenticators: String,
}

impl ModuleFlags {
    /// Validates the manifests and the selected names.
    pub fn check(&self) -> Vec<LoadError> {
        let mut selected: Vec<_> =
            self.allocation.module().map(|name| ("allocator", name)).into_iter().collect();
        for (flag, names, built_in) in [
            ("hooks", self.hooks.as_slice(), ""),
            ("authorizers", std::slice::from_ref(&self.authorizers), "local"),
            ("http-authenticators", self.http_authenticators.as_slice(), "basic"),
            (
                "http-framework-authenticators",
                self.http_framework_authenticators.as_slice(),
                "basic",
            ),
        ] {
            selected.extend(
                names.iter().filter(|it| it.trim() != built_in).map(|it| (flag, it.as_str())),
            );
        }
        self.allocation.manifests.check(&selected)
    }
}
