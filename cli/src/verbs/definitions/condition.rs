//! The flag that makes a change depend on the current version.

use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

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

    /// Adds the conditions to the query of a route.
    pub(crate) fn add_to(&self, route: &str) -> String {
        self.if_version.iter().fold(route.to_owned(), |route, it| {
            let separator = if route.contains('?') { '&' } else { '?' };
            format!("{route}{separator}ifVersion={}", utf8_percent_encode(it, NON_ALPHANUMERIC))
        })
    }
}
