//! The flag that makes a change depend on the current version.

use clap::Args;

#[derive(Debug, Default, Args)]
pub(crate) struct IfVersion {
    /// Fail unless the current version is this one, as `show` and --dry-run print it; `none` only creates. With
    /// several definitions, repeat it as NAME@VERSION
    #[arg(long, value_name = "VERSION")]
    if_version: Vec<String>,
}

impl IfVersion {
    pub(crate) fn is_set(&self) -> bool {
        !self.if_version.is_empty()
    }

    /// Adds the conditions to the query of a request.
    pub(crate) fn add_to(&self, request: &mut routes::Request) {
        for version in &self.if_version {
            request.add_query("ifVersion", version);
        }
    }
}
