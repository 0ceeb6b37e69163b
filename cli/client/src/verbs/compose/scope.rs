//! The flags of `mesolith compose up` for pipelines and previews.

use std::path::PathBuf;

use anyhow::Context;
use clap::Args;
use compose::Names;
use routes::types::ChangeProject;

use crate::client::Leader;
use crate::say::say;

#[derive(Clone, Debug, Args)]
pub(super) struct ScopeFlags {
    /// Reject connections to and from other projects, until an `up --isolate=false`
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(super) isolate: Option<bool>,

    /// Delete these deployed files if the project now lacks them and no service has changed them, such as `html/*.html` or `dist/**`
    #[arg(long, value_name = "PATTERN")]
    delete_missing: Vec<String>,

    /// Accepted for Docker Compose's scripts; replaced instances get their `stop_grace_period`
    #[arg(long = "timeout", short = 't', value_name = "SECONDS", value_parser = crate::times::seconds)]
    stop_timeout: Option<u32>,
}

impl ScopeFlags {
    /// Returns the absolute patterns of `--delete-missing`.
    pub(super) fn deletions(&self, directory: &str) -> anyhow::Result<Vec<PathBuf>> {
        self.delete_missing
            .iter()
            .map(|pattern| super::deletions::resolve(directory, pattern))
            .collect()
    }

    /// Warns of the flags that have no effect.
    pub(super) fn warn(&self) {
        if self.stop_timeout.is_some() {
            say("warning: --timeout is ignored; replaced instances get their `stop_grace_period`");
        }
    }

    /// Changes the project's isolation without a release. It is called before one, so that no new instance starts outside it.
    pub(super) async fn apply(
        &self,
        leader: &Leader,
        names: &Names,
        is_dry_run: bool,
    ) -> anyhow::Result<()> {
        let Some(is_isolated) = self.isolate else { return Ok(()) };
        let group = names.group();
        if leader
            .call(routes::PROJECT.at(&group))
            .await
            .context("cannot read the project's isolation")?
            .isolated
            == is_isolated
        {
            return Ok(());
        }
        if !is_dry_run {
            let change = ChangeProject { isolated: self.isolate, ..ChangeProject::default() };
            leader
                .call(routes::CHANGE_PROJECT.at(&group).with(&change))
                .await
                .context("cannot change the project's isolation")?;
        }
        let state = if is_isolated {
            "isolated from other projects"
        } else {
            "isolated only if its namespace is"
        };
        say(&format!("{group} {} {state}", if is_dry_run { "would be" } else { "is" }));
        Ok(())
    }
}
