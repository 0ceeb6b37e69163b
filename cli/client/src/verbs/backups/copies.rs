//! The commands for the copies of volumes that agents keep.

use anyhow::ensure;
use backup::kept::{KeptCopies, KeptCopy, Reinstatement};

use super::restore::conclude;
use crate::client::Leader;
use crate::say::say;
use crate::table::{self, Row};
use crate::verbs::details::time_ms;

impl Row for KeptCopy {
    const HEADINGS: &'static [&'static str] =
        &["COPY", "VOLUME", "HOST", "KIND", "KEPT", "SIZE", "EXPIRES"];

    fn cells(&self) -> Vec<String> {
        let doubt = if self.is_intact { "" } else { ", may be incomplete" };
        vec![
            self.id.chars().take(8).collect(),
            format!("{}{}", self.volume, self.path.as_ref().map_or_default(|it| format!(":{it}"))),
            self.host.clone(),
            format!("{}{doubt}", self.kind),
            time_ms(self.kept_ms),
            self.bytes.map_or("-".into(), |it| format!("{} MB", it.div_ceil(1 << 20))),
            match self.expires_ms {
                _ if self.is_deleting => "now".into(),
                Some(at) => time_ms(at),
                None => "never".into(),
            },
        ]
    }
}

async fn read(leader: &Leader, path: Option<&str>) -> anyhow::Result<KeptCopies> {
    leader
        .call(path.into_iter().fold(routes::KEPT_COPIES, |route, it| route.query("path", &it)))
        .await
}

pub(super) async fn list(leader: &Leader, path: Option<&str>, json: bool) -> anyhow::Result<()> {
    let KeptCopies { copies, unlisted_hosts } = read(leader, path).await?;
    if !unlisted_hosts.is_empty() {
        say(&format!(
            "warning: the copies on {} are not listed, because their agents are disconnected",
            unlisted_hosts.join(", ")
        ));
    }
    Ok(table::print(&copies, json)?)
}

/// Deletes copies, and waits until their agents have done so.
pub(super) async fn delete(leader: &Leader, ids: &[String]) -> anyhow::Result<()> {
    for id in ids {
        let before = read(leader, None).await?.copies;
        leader.call(routes::DELETE_KEPT_COPY.at(id)).await?;
        let Some(copy) = before.iter().find(|it| it.id.starts_with(id)) else {
            anyhow::bail!("the deletion of {id} has begun; see `mesolith backup copies`");
        };
        let mut watch = leader.watch(routes::KEPT_COPIES);
        loop {
            let KeptCopies { copies, unlisted_hosts } = watch.next().await?;
            ensure!(
                !unlisted_hosts.contains(&copy.host),
                "{} is disconnected, and deletes {id} when it returns",
                copy.host
            );
            if copies.iter().all(|it| it.id != copy.id) {
                break;
            }
        }
        say(&format!("deleted the copy of {} on {}", copy.volume, copy.host));
    }
    Ok(())
}

/// Puts copies in the place of their volumes, and waits for that.
pub(super) async fn reinstate(leader: &Leader, request: &Reinstatement) -> anyhow::Result<()> {
    let started = leader.call(routes::RESTORE_KEPT_COPIES.with(request)).await?;
    let result = "restored; `mesolith backup copies` lists the data that this has replaced";
    conclude(leader, &started, (!request.dry_run).then_some(result)).await
}
