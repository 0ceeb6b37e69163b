//! `mesolith backup confirm-restore`: lists the access that restored masters would accept, and confirms the restore.

use backup::api::Grant;
use clap::Args;

use crate::client::ServiceError;
use crate::say::say;
use crate::table::{self, Row};
use crate::verbs::Masters;

/// Accept all users again, and allow new volumes, after a restore of the masters or the cluster. Start all hosts first
///
/// Restored masters cannot know what was revoked after their backup, nor the hosts that joined since. Until this command,
/// they accept no token or permission from the backup, and create no empty volume. In a managed cluster, run it after
/// `sudo mesolith node login` on a master's host. Afterwards, an instance whose data is on such a host
/// starts empty if that host is still absent.
#[derive(Debug, Args)]
pub(in crate::verbs) struct Confirm {
    /// Only list the tokens, permissions and nodes that the masters would accept, each with the command that revokes it
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    masters: Masters,
}

impl Row for Grant {
    const HEADINGS: &'static [&'static str] = &["HOLDER", "ACCESS", "TO REVOKE IT"];

    fn cells(&self) -> Vec<String> {
        vec![self.holder.clone(), self.access.clone(), self.revocation.clone()]
    }
}

impl Confirm {
    pub(super) async fn run(self, json: bool) -> anyhow::Result<()> {
        let leader = self.masters.leader();
        let (grants, is_unconfirmed) = match leader.call(routes::RESTORED_ACCESS).await {
            Ok(access) => (access.grants, access.is_unconfirmed),
            // The masters of the previous release lack the route, and suspend no access.
            Err(error) if !self.dry_run && ServiceError::is_unknown_route(&error) => {
                (Vec::new(), false)
            }
            Err(error) => return Err(error),
        };
        if json || !grants.is_empty() {
            table::print(&grants, json)?;
        }
        if !grants.is_empty() {
            say("this access is as of the backup; revoke again whatever was revoked since then");
        }
        if !self.dry_run {
            leader.call(routes::CONFIRM_RESTORE).await?;
            say(
                "no restore awaits confirmation now, so all users are accepted and new volumes can be created",
            );
        } else if !is_unconfirmed {
            say("no restore awaits confirmation");
        }
        Ok(())
    }
}
