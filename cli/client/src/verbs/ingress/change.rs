//! Changes the settings of the ingress, and confirms that the running proxies have opened new ports.

use std::time::Duration;

use anyhow::{Context, ensure};
use ingress::api::{Proxy, Settings};
use tokio::time::Instant;

use crate::client::Leader;

const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum number of hosts that are described.
const LISTED_MAX: usize = 10;

pub(super) async fn configure(leader: &Leader, settings: &Settings) -> anyhow::Result<()> {
    let failed = "cannot configure the ingress";
    let ports: Vec<u16> = [settings.http_port, settings.https_port].into_iter().flatten().collect();
    let mut running = if ports.is_empty() {
        Vec::new()
    } else {
        leader.call(routes::INGRESS).await.context(failed)?.proxies
    };
    running.retain(|proxy| !proxy.ports.is_empty());
    leader.call(routes::CONFIGURE_INGRESS.with(settings)).await.context(failed)?;
    if running.is_empty() {
        return Ok(());
    }
    let is_behind = |proxy: &&Proxy| {
        running.iter().any(|it| it.hostname == proxy.hostname)
            && !ports.iter().all(|port| proxy.ports.contains(port))
    };
    let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
    let mut watch = leader.watch(routes::INGRESS);
    loop {
        let now = watch
            .next_until(deadline)
            .await
            .context("the settings have changed, but cannot be confirmed")?;
        let behind = now.proxies.iter().filter(is_behind).take(LISTED_MAX);
        let behind: Vec<_> =
            behind.map(|it| format!("{} ({})", it.hostname, it.problems.join("; "))).collect();
        if behind.is_empty() {
            return Ok(());
        }
        ensure!(
            Instant::now() < deadline,
            "the settings have changed, but the ports are not open on {}",
            behind.join(", ")
        );
    }
}
