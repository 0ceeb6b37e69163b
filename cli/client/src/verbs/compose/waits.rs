//! Waits for services whose change is not part of this command's deployment.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use compose::Workload;
use routes::types::{ServiceState, ServiceSummary, Services};

use super::project::Deployed;
use crate::client::Leader;
use crate::say::say;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) async fn wait_until_healthy(
    leader: &Leader,
    wanted: &[&Workload],
    timeout: Duration,
) -> anyhow::Result<()> {
    let started = Instant::now();
    loop {
        let Services { services } = leader.call(routes::SERVICES).await?;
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
        let mut notice = Some(format!("waiting for the removal of {id}"));
        let is_leaving = |it: &ServiceSummary| it.id == *id && it.state == ServiceState::Removing;
        while leader.call(routes::SERVICES).await?.services.iter().any(is_leaving) {
            if let Some(notice) = notice.take() {
                say(&notice);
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
