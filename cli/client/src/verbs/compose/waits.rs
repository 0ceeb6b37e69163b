//! Waits for services whose change is not part of this command's deployment.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use compose::Workload;
use routes::types::{ServiceState, ServiceSummary, Services};

use super::project::Deployed;
use crate::client::{Leader, common_prefix};
use crate::say::say;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Lists at least the services whose id starts with `prefix`.
async fn starting_with(leader: &Leader, prefix: &str) -> anyhow::Result<Vec<ServiceSummary>> {
    let listing = routes::SERVICES.query("prefix", &prefix);
    let Services { services } = leader.call(listing).await?;
    Ok(services)
}

pub(super) async fn wait_until_healthy(
    leader: &Leader,
    wanted: &[&Workload],
    timeout: Duration,
) -> anyhow::Result<()> {
    let started = Instant::now();
    let ids: Vec<_> = wanted.iter().map(|it| it.id.as_str()).collect();
    loop {
        let services = starting_with(leader, common_prefix(&ids)).await?;
        let mut own = services.iter().filter(|service| wanted.iter().any(|it| it.id == service.id));
        let Some(service) = own.find(|it| it.serving + it.completed < it.desired) else {
            return Ok(());
        };
        if started.elapsed() >= timeout {
            bail!("{} is {}; see `mesolith service show {0}`", service.id, service.state);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits for the services that are being removed by a release that has succeeded, or by an earlier command.
pub(super) async fn await_removal(
    leader: &Leader,
    ids: &[&str],
    timeout: Duration,
) -> anyhow::Result<()> {
    let started = Instant::now();
    for id in ids {
        let mut shown = None;
        let is_leaving = |it: &ServiceSummary| it.id == *id && it.state == ServiceState::Removing;
        while let Some(service) = starting_with(leader, id).await?.into_iter().find(is_leaving) {
            let reason = service.reason.map_or_default(|reason| format!(": {reason}"));
            if shown.replace(reason.clone()).is_none_or(|earlier| earlier != reason) {
                say(&format!("waiting for the removal of {id}{reason}"));
            }
            ensure!(
                started.elapsed() < timeout,
                "{id} is still being removed; see `mesolith service show {id}`"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

pub(super) fn warn_of_missing_instances(deployed: &Deployed) {
    for it in deployed.services.iter().filter(|it| it.serving + it.completed < it.desired) {
        say(&format!("warning: {} is {}; see `mesolith service show {0}`", it.id, it.state));
    }
}
