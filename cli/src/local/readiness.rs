//! Waits until a leader is elected and all agents are registered.

use std::time::Duration;

use cli_client::client::{Address, Leader};
use protocol::v1::master::call::Type;
use tokio::time::{Instant, sleep};

const READY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, thiserror::Error)]
#[error("the cluster is not ready after {READY_TIMEOUT:?}: {0}")]
pub(crate) struct NotReady(String);

/// Waits until `agents` agents are active.
pub(super) async fn wait(masters: &[Address], agents: usize) -> Result<(), NotReady> {
    let deadline = Instant::now() + READY_TIMEOUT;
    let leader = Leader::among(masters);
    loop {
        let obstacle = match leader.operate(Type::GetAgents).await {
            Ok(response) => {
                let known = response.get_agents.unwrap_or_default().agents;
                let active = known.iter().filter(|agent| agent.active).count();
                if active >= agents {
                    return Ok(());
                }
                format!("{active} of {agents} agents are registered")
            }
            Err(error) => format!("{:#}", anyhow::Error::from(error)),
        };
        if Instant::now() >= deadline {
            return Err(NotReady(obstacle));
        }
        sleep(POLL_INTERVAL).await;
    }
}
