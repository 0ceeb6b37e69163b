//! Delays the removal of an agent until other agents have its pushed images.

use std::time::Duration;

use statemachine::agent::Agent;
use tokio::time::{Instant, sleep};

use super::images::{agents, wanted};
use super::master::Master;

/// How long one request waits for the copies, and how often it checks.
const COPY_WAIT: Duration = Duration::from_secs(10);
const COPY_POLL: Duration = Duration::from_millis(250);

/// Why an agent cannot be removed without the loss of an image.
#[derive(Debug)]
pub(crate) enum Obstacle {
    /// The cause and its remedy.
    Lasting(String),
    /// The request should be repeated.
    Copying(String),
}

/// Waits until agents that stay have the pushed images of `agent`.
pub(crate) async fn keep_images(master: &Master, agent: &Agent) -> Result<(), Obstacle> {
    let (wanted, deadline) = (wanted(master), Instant::now() + COPY_WAIT);
    if wanted.is_empty() {
        return Ok(());
    }
    let name = &agent.description.hostname;
    let reject = |cause: String| {
        master.nodes.set_leaving(agent.id, false);
        Err(Obstacle::Lasting(cause))
    };
    master.nodes.set_leaving(agent.id, true);
    loop {
        let connected = agents(master);
        let has_successor = connected.iter().any(|it| !it.is_leaving);
        master.images.catch_up(connected).await;
        if !agent.connection.is_connected() && master.images.status(&wanted).1 == 0 {
            return reject(format!(
                "a pushed image has no copy on a connected agent, and '{name}' may have one; start its agent"
            ));
        }
        match master.images.only_on(agent.id.0, &wanted) {
            0 => return Ok(()),
            _ if !has_successor => {
                return reject(format!(
                    "no other agent can take the pushed images of '{name}'; add one"
                ));
            }
            count if Instant::now() >= deadline => {
                return Err(Obstacle::Copying(format!(
                    "{count} layers of pushed images are being copied from '{name}'; retry"
                )));
            }
            _ => sleep(COPY_POLL).await,
        }
    }
}
