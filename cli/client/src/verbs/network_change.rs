//! Changes the settings of the cluster network, and confirms that the hosts have applied them.

use std::time::Duration;

use anyhow::{Context, bail};
use network::explain::{Configuration, HostOverview, Overview};
use tokio::time::Instant;

use crate::client::Leader;
use crate::say::say;

/// How long the hosts may take to replace and test their tunnels.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(45);
/// The maximum number of hosts that are described.
const LISTED_MAX: usize = 10;

pub(super) async fn configure(leader: &Leader, settings: &Configuration) -> anyhow::Result<()> {
    leader.check_supported().await.context("cannot change the network")?;
    let before = leader.call(routes::NETWORK).await.context("cannot change the network")?;
    leader
        .call(routes::CONFIGURE_NETWORK.with(settings))
        .await
        .context("cannot change the network")?;
    let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
    let mut watch = leader.watch(routes::NETWORK);
    loop {
        let now = watch
            .next_until(deadline)
            .await
            .context("the settings have changed, but cannot be confirmed")?;
        let behind = now.hosts.iter().filter(|it| !it.is_current);
        let (awaited, outside): (Vec<_>, Vec<_>) =
            behind.partition(|it| is_awaited(it, &before, &now, settings));
        if awaited.is_empty() {
            for line in describe(&outside) {
                say(&format!("warning: the settings are not in effect on {line}"));
            }
            let count = now.hosts.len() - outside.len();
            if count == 0 && !outside.is_empty() {
                bail!("the settings have changed, but no host is on the network");
            }
            let range = now.range.map_or_default(|it| it.to_string());
            say(&format!(
                "the network {range} works with these settings on {count} of {} hosts",
                now.hosts.len()
            ));
            return Ok(());
        }
        if Instant::now() >= deadline {
            bail!(
                "the settings have changed, but do not work on {}. Fix that, or restore the previous settings",
                describe(&awaited).join(", and on ")
            );
        }
    }
}

/// Returns whether the change has failed unless a host applies it. That excludes hosts that were off the network and cannot
/// join, and disconnected ones, unless they could send plaintext.
fn is_awaited(
    host: &HostOverview,
    before: &Overview,
    now: &Overview,
    settings: &Configuration,
) -> bool {
    let earlier = before.hosts.iter().find(|it| it.name == host.name && it.subnet.is_some());
    if host.is_silent {
        let is_starting = before.range.is_none() && host.is_expected;
        let encrypts = settings.encryption == Some(true) && now.is_encryption_on == Some(true);
        is_starting || encrypts && host.subnet.is_some()
    } else {
        earlier.is_some() || host.subnet.is_some() || host.is_expected
    }
}

fn describe(hosts: &[&HostOverview]) -> Vec<String> {
    let line = |host: &&HostOverview| match &host.problems[..] {
        [] => format!("{}, which has not confirmed them", host.name),
        problems => format!("{}: {}", host.name, problems.join("; ")),
    };
    let rest = hosts.len().checked_sub(LISTED_MAX).filter(|rest| *rest > 0);
    hosts
        .iter()
        .take(LISTED_MAX)
        .map(line)
        .chain(rest.map(|rest| format!("{rest} more hosts")))
        .collect()
}
