//! `mesolith node drain`: moves a host's volumes to others, and then drains its agent.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};
use backup::api::Move;
use clap::Args;
use routes::types::{ServiceState, Services};
use tokio::time::{Instant, sleep};

use super::POLL_INTERVAL;
use super::transfers::follow;
use super::unkept::check_host;
use crate::client::Leader;
use crate::say::say;
use crate::verbs::{Masters, agent_change, block_on};

/// How long the services of a moved volume may take to serve again.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(600);

/// Move a host's volumes to other hosts, one service at a time, and then drain its agent
///
/// Each service is down only for the copy of its latest changes. To use the host again, run `mesolith agent reactivate`.
#[derive(Debug, Args)]
pub(in crate::verbs) struct Drain {
    /// The node's name, which is its agent's hostname
    name: String,

    /// Also wait until its other tasks have left. The moves are always awaited
    #[arg(long)]
    wait: bool,

    #[command(flatten)]
    masters: Masters,
}

impl Drain {
    pub(in crate::verbs) fn run(self) -> anyhow::Result<ExitCode> {
        let agent = block_on(self.move_volumes(&self.masters.leader()))
            .with_context(|| format!("cannot drain node '{}'", self.name))?;
        agent_change::Drain::new(self.masters, agent, self.wait).run()
    }

    /// Returns the id of the agent.
    async fn move_volumes(&self, leader: &Leader) -> anyhow::Result<String> {
        let agent = leader.agent_id(&self.name).await?;
        // An id in place of the name would find no volumes.
        anyhow::ensure!(
            leader.call(routes::NODES).await?.nodes.iter().any(|it| it.name == self.name),
            "`mesolith node list` has no such node"
        );
        Box::pin(check_host(leader, &self.name)).await?;
        let healthy = healthy_services(leader).await?;
        loop {
            let started = leader
                .call(routes::MOVE_VOLUMES_AWAY.with(&Move { host: self.name.clone() }))
                .await?;
            if started.transfers.is_empty() && !started.skipped.is_empty() {
                bail!(
                    "{}. Its tasks keep running; `mesolith agent drain` stops them without their volumes",
                    started.skipped.join("; ")
                );
            } else if started.transfers.is_empty() {
                return Ok(agent);
            }
            follow(leader, &started.transfers).await?;
            await_recovery(leader, &healthy).await?;
        }
    }
}

async fn healthy_services(leader: &Leader) -> anyhow::Result<Vec<String>> {
    let Services { services } = leader.call(routes::SERVICES).await?;
    Ok(services
        .into_iter()
        .filter(|it| it.serving + it.completed >= it.desired)
        .map(|it| it.id)
        .collect())
}

/// The next move must not stop another member of a database before this one is back.
async fn await_recovery(leader: &Leader, healthy: &[String]) -> anyhow::Result<()> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    let mut named = None;
    loop {
        let Services { services } = leader.call(routes::SERVICES).await?;
        let mut own = services
            .into_iter()
            .filter(|it| healthy.contains(&it.id) && it.state != ServiceState::Removing);
        let Some(service) = own.find(|it| it.serving + it.completed < it.desired) else {
            return Ok(());
        };
        if Instant::now() > deadline {
            bail!(
                "{} has not recovered; see `mesolith service show {0}`, and run this again",
                service.id
            );
        } else if named.replace(service.id.clone()).as_ref() != Some(&service.id) {
            say(&format!("waiting for {} to serve again", service.id));
        }
        sleep(POLL_INTERVAL).await;
    }
}
