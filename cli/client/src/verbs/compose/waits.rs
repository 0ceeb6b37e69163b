//! Waits for services whose change is not part of this command's deployment.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use compose::Workload;
use routes::types::{ServiceState, Services};

use super::project::Deployed;
use crate::client::{Leader, Watch, common_prefix};
use crate::say::say;

/// Watches at least the services with these ids.
fn watch(leader: &Leader, ids: &[&str]) -> Watch<Services> {
    leader.watch(routes::SERVICES.query("prefix", &common_prefix(ids)))
}

pub(super) async fn wait_until_healthy(
    leader: &Leader,
    wanted: &[&Workload],
    timeout: Duration,
) -> anyhow::Result<()> {
    let started = Instant::now();
    let ids: Vec<_> = wanted.iter().map(|it| it.id.as_str()).collect();
    let mut listing = watch(leader, &ids);
    loop {
        let services =
            listing.next_within(timeout.saturating_sub(started.elapsed())).await?.services;
        let mut own = services.iter().filter(|service| wanted.iter().any(|it| it.id == service.id));
        let Some(service) = own.find(|it| it.serving + it.completed < it.desired) else {
            return Ok(());
        };
        if started.elapsed() >= timeout {
            bail!("{} is {}; see `mesolith service show {0}`", service.id, service.state);
        }
    }
}

/// Waits for the services that are being removed by a release that has succeeded, or by an earlier command.
pub(super) async fn await_removal(
    leader: &Leader,
    ids: &[&str],
    timeout: Duration,
) -> anyhow::Result<()> {
    let started = Instant::now();
    let (mut listing, mut shown, mut leaving) = (watch(leader, ids), None, ids.to_vec());
    while !leaving.is_empty() {
        let services =
            listing.next_within(timeout.saturating_sub(started.elapsed())).await?.services;
        let removing: BTreeMap<_, _> = services
            .into_iter()
            .filter(|it| it.state == ServiceState::Removing)
            .map(|it| (it.id, it.reason))
            .collect();
        leaving.retain(|id| removing.contains_key(*id));
        let Some(&id) = leaving.first() else { break };
        let reason = removing[id].as_ref().map_or_default(|reason| format!(": {reason}"));
        let line = format!("waiting for the removal of {id}{reason}");
        if shown.replace(line.clone()).as_ref() != Some(&line) {
            say(&line);
        }
        ensure!(
            started.elapsed() < timeout,
            "{id} is still being removed; see `mesolith service show {id}`"
        );
    }
    Ok(())
}

pub(super) fn warn_of_missing_instances(deployed: &Deployed) {
    for it in deployed.services.iter().filter(|it| it.serving + it.completed < it.desired) {
        say(&format!("warning: {} is {}; see `mesolith service show {0}`", it.id, it.state));
    }
}
