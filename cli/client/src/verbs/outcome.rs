//! The `--wait` flag: waits until an agent has applied an operation.

use std::time::Duration;

use anyhow::bail;
use clap::Args;
use protocol::duration_text;
use protocol::v1::master::Call;

use crate::client::Leader;

/// Whether and how long to wait.
#[derive(Debug, Default, Args)]
pub(super) struct Waiting {
    /// Wait until the agent has applied the operation; the timeout defaults to 1mins
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true,
          default_missing_value = "1mins", value_parser = duration_text::parse)]
    wait: Option<Duration>,
}

impl Waiting {
    /// Sends an operation on an agent's resources. With `--wait`, fails unless the agent applies it in time.
    pub(super) async fn apply(&self, leader: &Leader, call: &Call) -> anyhow::Result<()> {
        let outcome = leader.convert(call, self.wait.unwrap_or_default()).await?;
        match (self.wait.map(duration_text::format), outcome.as_deref()) {
            (None, _) | (Some(_), Some("FINISHED")) => Ok(()),
            (Some(wait), Some("PENDING")) => {
                bail!("the operation is committed, but the agent did not apply it within {wait}")
            }
            (Some(_), outcome) => {
                let outcome = outcome.unwrap_or("not reported by this master").to_lowercase();
                bail!("the operation is committed, but its status on the agent is {outcome}")
            }
        }
    }
}
