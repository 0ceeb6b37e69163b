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

/// How a command changes the isolation of its project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Isolation {
    /// It is a dry run.
    Planned,
    /// The request for its release has the setting.
    Released,
    /// It sends a request before the release, so that no new instance starts outside the isolation.
    Separate,
}

impl ScopeFlags {
    /// Returns the absolute patterns of `--delete-missing`.
    pub(super) fn deletions(&self, directory: &str) -> anyhow::Result<Vec<PathBuf>> {
        self.delete_missing
            .iter()
            .map(|pattern| super::deletions::resolve(directory, pattern))
            .collect()
    }

    /// Reports a change of the project's isolation, and makes a separate one.
    pub(super) async fn apply(
        &self,
        leader: &Leader,
        names: &Names,
        how: Isolation,
    ) -> anyhow::Result<()> {
        if self.stop_timeout.is_some() {
            say("warning: --timeout is ignored; replaced instances get their `stop_grace_period`");
        }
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
        if how == Isolation::Separate {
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
        say(&format!(
            "{group} {} {state}",
            if how == Isolation::Planned { "would be" } else { "is" }
        ));
        Ok(())
    }
}
